package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

var release = flag.Bool("release", false, "add what this version has to the list of what was released; nothing is ever taken out")

// releasedFile lists what scripts, spec files, dashboards and remote tools may rely on, a line each.
const releasedFile = "testdata/released.txt"

// TestWhatWasReleasedIsStillThere compares today's commands, flags, keys of JSON and spec, paths of HTTP, metrics and variables with those of every released version.
func TestWhatWasReleasedIsStillThere(t *testing.T) {
	now := promises(t)
	b, err := os.ReadFile(releasedFile)
	if err != nil && !*release {
		t.Fatal(err)
	}
	released := strings.FieldsFunc(string(b), func(r rune) bool { return r == '\n' })
	if *release {
		all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(released, now))))
		if err := os.WriteFile(releasedFile, []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range released {
		if _, there := slices.BinarySearch(now, line); !there {
			t.Errorf("this was released, and is gone or has another type: %s", line)
		}
	}
}

// promises lists what this version has, sorted.
func promises(t *testing.T) []string {
	out := map[string]bool{}
	add := func(format string, args ...any) { out[fmt.Sprintf(format, args...)] = true }
	commandLines(commands(newWorld(t).env(strings.NewReader(""), io.Discard, io.Discard)), add)
	specKeys("", spec.Root(), add)
	for _, op := range api.Operations() {
		if op == opDummy.Operation {
			continue
		}
		add("http %s", op.Path())
		jsonOf(op.Request, add)
		jsonOf(op.Response, add)
	}
	jsonOf(reflect.TypeFor[api.Error](), add)
	jsonOf(reflect.TypeFor[api.Event](), add)
	for _, dir := range []string{"../../internal/daemon/node", "../../internal/daemon/witness"} {
		labels := map[string]string{}
		inSources(t, dir, regexp.MustCompile(`(\w+) += (\[\]string\{"[^}]*\})`), func(m []string) { labels[m[1]] = m[2] })
		inSources(t, dir, regexp.MustCompile(`NewDesc\("(\w+)", "[^"]*", (\w+|\[\]string\{[^}]*\}), nil\)`), func(m []string) {
			add("metric %s", m[1])
			for _, l := range regexp.MustCompile(`"(\w+)"`).FindAllStringSubmatch(m[2]+labels[m[2]], -1) {
				add("metric %s{%s}", m[1], l[1])
			}
		})
		inSources(t, dir, regexp.MustCompile(`Name: "(hanode_\w+)"`), func(m []string) { add("metric %s", m[1]) })
	}
	for _, dir := range []string{".", "../../internal/daemon/node", "../../failover/supervise", "../../failover/agent", "../../failover/notify", "../../failover/service", "../../replication/memory/region"} {
		inSources(t, dir, regexp.MustCompile(`"(HANODE_[A-Z_]+)`), func(m []string) { add("variable %s", m[1]) })
	}
	return slices.Sorted(func(yield func(string) bool) {
		for l := range out {
			if !yield(l) {
				return
			}
		}
	})
}

func commandLines(c *cobra.Command, add func(string, ...any)) {
	add("command %s", c.CommandPath())
	for _, a := range c.Aliases {
		add("command %s, or %s", c.CommandPath(), a)
	}
	flags := func(f *pflag.Flag) {
		add("command %s --%s %s", c.CommandPath(), f.Name, f.Value.Type())
		if f.Shorthand != "" {
			add("command %s -%s is --%s", c.CommandPath(), f.Shorthand, f.Name)
		}
	}
	c.Flags().VisitAll(flags)
	c.PersistentFlags().VisitAll(flags)
	for _, sub := range c.Commands() {
		commandLines(sub, add)
	}
}

func specKeys(in string, b *spec.Block, add func(string, ...any)) {
	for _, k := range b.Keys {
		add("spec %s%s %s", in, k.Name, k.Type)
		for _, v := range k.Values {
			add("spec %s%s = %q", in, k.Name, v)
		}
	}
	for _, sub := range b.Blocks {
		add("spec %s%s {} %s", in, sub.Name, sub.Label)
		specKeys(in+sub.Name+".", sub, add)
	}
}

// jsonOf lists the keys of what a request or an answer is, or is a list of.
func jsonOf(t reflect.Type, add func(string, ...any)) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct {
		jsonKeys(t.Name(), t, nil, add)
	}
}

// jsonKeys lists the keys of a type as JSON has them. within: the types round it, which may contain themselves.
func jsonKeys(path string, t reflect.Type, within []reflect.Type, add func(string, ...any)) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t.Kind() == reflect.Slice:
		jsonKeys(path+"[]", t.Elem(), within, add)
		return
	case t.Kind() == reflect.Map:
		jsonKeys(path+"{}", t.Elem(), within, add)
		return
	case t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Kind() != reflect.Struct:
		add("json %s %s", path, strings.TrimRight(t.Kind().String(), "0123456789"))
		return
	case slices.Contains(within, t):
		return
	}
	within = append(slices.Clone(within), t)
	for i := range t.NumField() {
		f := t.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			jsonKeys(path, f.Type, within, add)
		case f.IsExported() && name != "-" && name != "":
			jsonKeys(path+"."+name, f.Type, within, add)
		}
	}
}

// inSources calls found for each match in the program's sources of a directory.
func inSources(t *testing.T, dir string, what *regexp.Regexp, found func([]string)) {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no sources in %s: %v", dir, err)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range what.FindAllStringSubmatch(string(b), -1) {
			found(m)
		}
	}
}
