package state

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/base/pbwire"
)

var update = flag.Bool("update", false, "write the golden bytes of the version under development anew; never for a released one")

// developed is the version whose bytes may still change. With its release it gets a successor here, and its file stays for ever.
const developed = "0.2.0"

// fill gives every field of a message a value that depends on its place only.
func fill(v reflect.Value, n int) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if tag := f.Tag.Get("pb"); f.IsExported() && tag != "unknown" && (tag != "" || f.Anonymous) {
				fill(v.Field(i), n+i+1)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte{byte(n), 0, 255})
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), n)
		fill(v.Index(1), n+40)
	case reflect.Array:
		for i := range v.Len() {
			v.Index(i).SetUint(uint64(n + i))
		}
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"k": fmt.Sprint(n), "a": "b"}))
	case reflect.String:
		v.SetString(fmt.Sprintf("text %d", n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(n))
	default:
		v.SetUint(uint64(n))
	}
}

// messages are one command of each kind and a snapshot, with every field set, as this version writes them.
func messages() (names []string, bytes map[string][]byte) {
	bytes = map[string][]byte{}
	add := func(name string, m any) {
		names, bytes[name] = append(names, name), pbwire.Marshal(m)
	}
	t := reflect.TypeFor[Command]()
	for i := range t.NumField() {
		if f := t.Field(i); f.Type.Kind() == reflect.Pointer {
			c := &Command{At: 1, Who: "who", Reason: "why"}
			fill(reflect.ValueOf(c).Elem().Field(i), i)
			add(f.Name, c)
		}
	}
	s := new(State)
	fill(reflect.ValueOf(s).Elem(), 0)
	s.Spec.Compiled = nil // JSON: the language has tests of its own
	add("snapshot", s)
	return names, bytes
}

func readGolden(t *testing.T, file string) map[string][]byte {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string][]byte{}
	for _, l := range strings.Split(strings.TrimSpace(string(b)), "\n") {
		name, text, _ := strings.Cut(l, " ")
		if out[name], err = hex.DecodeString(text); err != nil {
			t.Fatalf("%s, %s: %v", file, name, err)
		}
	}
	return out
}

// The log and the snapshots of each released version can be read, and mean the same, for ever.
func TestTheLogOfEveryReleasedVersionIsReadAsItWasWritten(t *testing.T) {
	names, now := messages()
	present := filepath.Join("testdata", "log-"+developed+".txt")
	if *update {
		var out strings.Builder
		for _, n := range names {
			fmt.Fprintf(&out, "%s %x\n", n, now[n])
		}
		if err := os.WriteFile(present, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range names {
		if want := readGolden(t, present)[n]; !bytes.Equal(want, now[n]) {
			t.Errorf("%s is written as %x, and %s has %x: a number or type of a field was changed, or one was added (go test ./cluster/state -run Released -update)", n, now[n], present, want)
		}
	}
	files, err := filepath.Glob("testdata/log-*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no golden bytes", err)
	}
	for _, file := range files {
		for name, b := range readGolden(t, file) {
			if name == "snapshot" {
				s, err := Restore(b)
				if err != nil && !strings.Contains(err.Error(), "feature level") || err == nil && !bytes.Equal(s.Snapshot(), b) {
					t.Errorf("%s, %s: it is read as something else: %v", file, name, err)
				}
				continue
			}
			c, err := Decode(b)
			if err != nil || len(c.Unknown) > 0 || !bytes.Equal(c.Encode(), b) {
				t.Errorf("%s, %s: it is read as something else: %v", file, name, err)
			}
			if c != nil && reflect.ValueOf(c).Elem().FieldByName(name).IsNil() {
				t.Errorf("%s, %s: it is read as another command", file, name)
			}
		}
	}
}
