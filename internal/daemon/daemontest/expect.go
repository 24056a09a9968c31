package daemontest

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/hanode/hanode/internal/api"
)

// Cases returns a function that runs one case as a subtest in fake time. It creates a fixture, lets the case
// prepare it (if prepare is not nil), and passes the result of run to Expect.
func Cases[F any](t *testing.T, create func(*testing.T) F, run func(F) string) func(name string, prepare func(F), want ...string) {
	return func(name string, prepare func(F), want ...string) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := create(t)
				if prepare != nil {
					prepare(f)
				}
				Expect(t, run(f), want...)
			})
		})
	}
}

// Expect requires each phrase in a text, or its absence if it starts with "!". A phrase must start at the start of a word.
// An error from Result fails the test unless a phrase names its code.
func Expect(t testing.TB, text string, phrases ...string) {
	t.Helper()
	if !slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(p, "error(") }) {
		phrases = append(slices.Clip(phrases), "!error(")
	}
	var unmet []string
	for _, p := range phrases {
		phrase, absent := strings.CutPrefix(p, "!")
		if containsPhrase(text, phrase) == absent {
			unmet = append(unmet, p)
		}
	}
	if len(unmet) > 0 {
		t.Errorf("want %q in: %s", unmet, text)
	}
}

func containsPhrase(text, phrase string) bool {
	inWord := func(i int) bool { return i >= 0 && unicode.In(rune(text[i]), unicode.Letter, unicode.Digit) }
	for i := range text {
		if strings.HasPrefix(text[i:], phrase) && (!inWord(i) || !inWord(i-1)) {
			return true
		}
	}
	return phrase == ""
}

// Result is Show for the results of a call. An error appears as "error(CODE) text".
func Result(value any, err error) string {
	if err != nil {
		return fmt.Sprintf("error(%s) %v", api.AsError(err).Code, err)
	}
	return Show(value)
}

// Show formats values like %+v, but follows pointers, and omits fields that are zero or empty. Times are in UTC.
func Show(values ...any) string {
	var parts []string
	for _, v := range values {
		parts = append(parts, show(reflect.ValueOf(v)))
	}
	return strings.Join(parts, " ")
}

func show(v reflect.Value) string {
	if !v.IsValid() {
		return "nil"
	}
	switch x := v.Interface().(type) {
	case api.Time:
		return x.UTC().Format(time.DateTime)
	case api.Millis:
		return x.D().String()
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return show(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && !v.Field(i).IsZero() {
				if text := show(v.Field(i)); text != "[]" && text != "{}" {
					parts = append(parts, f.Name+":"+text)
				}
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, show(v.Index(i)))
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			parts = append(parts, show(key)+":"+show(v.MapIndex(key)))
		}
		slices.Sort(parts)
	default:
		return fmt.Sprint(v)
	}
	return "[" + strings.Join(parts, " ") + "]"
}

// Service returns the spec of a service on the nodes a and b, with further lines in its block.
func Service(name string, lines ...string) string {
	return fmt.Sprintf("service %q {\nnodes = [\"a\", \"b\"]\n%s\n}\n", name, strings.Join(lines, "\n"))
}

// FencedDB is a spec in which db requires fencing, with a device for each of a and b.
const FencedDB = `
fence_device "pdu" {
  agent = "fence_dummy"
  nodes = ["a", "b"]
  plugs = ["1", "2"]
}
service "db" {
  nodes = ["a", "b"]
  fence = "required"
}
`
