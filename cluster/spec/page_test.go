package spec

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/reference/spec-keys.md")

const (
	keysPage   = "../../docs/reference/spec-keys.md"
	regenerate = "go test ./cluster/spec -run TestTheManualHasEveryKeyOfTheSpec -update"
)

func TestTheManualHasEveryKeyOfTheSpec(t *testing.T) {
	want := pageOfKeys()
	if *update {
		if err := os.WriteFile(keysPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(keysPage)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != want {
		t.Errorf("docs/reference/spec-keys.md is stale. Run: %s", regenerate)
	}
	mustParse(t, keysExample)
}

func TestTheRangeOfMaxLossStartsAtItsMinimum(t *testing.T) {
	b := serviceBlock()
	if got := b.describe(b.key("max_loss")); !strings.Contains(got, "Range: 5s to 720h.") {
		t.Error(got)
	}
}

const keysExample = `service "web" {
  nodes = ["a", "b"] # in order of preference

  vip "10.0.0.50/24" {}

  process "nginx" {
    start        = ["/usr/sbin/nginx", "-g", "daemon off;"]
    stop_timeout = "10s"
  }
}
`

// keysIntroduction uses ´ for backticks.
const keysIntroduction = `<!-- Generated. To regenerate: %s -->
# Spec reference

The spec describes the services of a cluster. This page lists all of its blocks and keys. ´hanode spec keys [BLOCK]´ prints the same descriptions.
To edit and apply a spec, see [Changing the spec](../guides/changing-the-spec.md).

## Syntax

A spec is written in HCL. It consists of blocks, which contain one ´key = value´ per line and other blocks. Comments start with ´#´.
All values are literals: there are no variables, functions or expressions.

%s
| type | example | notes |
| --- | --- | --- |
| string, or one of a list of keywords | ´"sync"´ | Always in double quotes. Write ´$${´ for a literal ´${´ |
| whole number | ´100´ | Without quotes |
| true or false | ´true´ | Without quotes. The default is false unless stated otherwise |
| duration | ´"250ms"´, ´"10m"´ | The units are ms, s, m and h |
| size | ´"64MiB"´ | The units are B, KiB, MiB, GiB and TiB |
| list | ´["a", "b"]´ | A list of strings |
| argv | ´["/usr/bin/app", "-v"]´ | A command: the absolute path of a program, then its arguments. No shell is involved |
| map | ´{ LANG = "C" }´ | Names with string values |

The name of a block has 1 to 32 characters from a-z, 0-9 and ´-´. ´hanode apply´ rejects keys that this version does not support (see [Limits](limits.md)).

## When a change takes effect

The last column of each table says what happens when you change the key of a running service. ´hanode apply --plan´ shows the same words.

| takes effect | in JSON | meaning |
| --- | --- | --- |
| %s | ´%s´ | The change is applied without interrupting the service |
| %s | ´%s´ | The service keeps the old value until its next switchover or failover, or until you stop and start it |
| %s | ´%s´ | The processes are stopped gracefully and started again on the same node, so clients see an outage. This does not count as a failover |
| %s | ´%s´ | ´hanode apply´ rejects the change. Remove the service and add it again |
`

func pageOfKeys() string {
	var b, example strings.Builder
	for line := range strings.Lines(keysExample) {
		example.WriteString(strings.TrimRight("    "+line, " \n") + "\n")
	}
	args := []any{regenerate, example.String()}
	for _, c := range []Class{Live, NextGrant, NeedsStop, Refused} {
		args = append(args, c.Effect(), c)
	}
	fmt.Fprintf(&b, strings.ReplaceAll(keysIntroduction, "´", "`"), args...)
	cell := strings.NewReplacer("|", `\|`)
	var section func(blk *Block, path []string)
	section = func(blk *Block, path []string) {
		fmt.Fprintf(&b, "\n## %s\n\n`%s`\n\n%s\n", strings.Join(path, " > "), blk.header(), blk.Doc)
		if kinds := blk.kinds(); kinds != nil {
			fmt.Fprintf(&b, "Set exactly one of `%s`.\n", strings.Join(kinds, "`, `"))
		}
		b.WriteString("\n| key | value | description | takes effect |\n| --- | --- | --- | --- |\n")
		for i := range blk.Keys {
			k := &blk.Keys[i]
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.Name, cell.Replace(k.accepts()), cell.Replace(blk.explain(k)), k.Class.Effect())
		}
		for _, c := range blk.Blocks {
			section(c, append(slices.Clip(path), c.Name))
		}
	}
	for _, blk := range Root().Blocks {
		section(blk, []string{blk.Name})
	}
	return b.String()
}
