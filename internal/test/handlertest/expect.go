package handlertest

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

type field struct{ path, value string }

// Note makes the fields of v available to the expectations, below path.
func (e *Env) Note(path string, v any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fields = flatten(e.fields, path, reflect.ValueOf(v))
}

// flatten appends the values in v that are not zero. A value without a path is called "value".
func flatten(all []field, path string, v reflect.Value) []field {
	if !v.IsValid() || v.IsZero() {
		return all
	}
	leaf := func(x any) []field {
		return append(all, field{cmp.Or(strings.TrimPrefix(path, "."), "value"), fmt.Sprint(x)})
	}
	switch x := v.Interface().(type) {
	case api.Millis:
		if x < 0 {
			return leaf("unknown")
		}
		return leaf(x.D())
	case time.Time:
		return leaf(x.UTC().Format(time.RFC3339))
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return flatten(all, path, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Anonymous {
				all = flatten(all, path, v.Field(i))
			} else if f.IsExported() {
				all = flatten(all, path+"."+f.Name, v.Field(i))
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			all = flatten(all, fmt.Sprint(path, ".", key), value)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return leaf(string(v.Bytes()))
		}
		for i := range v.Len() {
			if element := v.Index(i); element.Kind() == reflect.String && element.IsZero() {
				all = leaf("") // an empty line is visible to the operator
			} else {
				all = flatten(all, path, element)
			}
		}
	default:
		return leaf(v.Interface())
	}
	return all
}

func (f field) matches(term string) bool {
	rest, ok := strings.CutPrefix(term, f.path+"~")
	if !ok {
		return term == f.path+"="+f.value || strings.HasPrefix(f.path+".", term+".")
	}
	value := f.value
	for part := range strings.SplitSeq(rest, "*") {
		if _, value, ok = strings.Cut(value, part); !ok {
			return false
		}
	}
	return true
}

func holds(expectation string, fields []field) bool {
	terms, negated := strings.CutPrefix(expectation, "!")
	for term := range strings.SplitSeq(terms, " > ") {
		at := slices.IndexFunc(fields, func(f field) bool { return f.matches(term) })
		if at < 0 {
			return negated
		}
		fields = fields[at+1:]
	}
	return !negated
}

func (e *Env) check(answer any, err error, want string) {
	var expectations []string
	for line := range strings.SplitSeq(strings.ReplaceAll(e.Expand(want), " | ", "\n"), "\n") {
		expectations = append(expectations, strings.TrimSpace(line))
	}
	forbidUnlessExpected := func(path string) {
		if !slices.ContainsFunc(expectations, func(x string) bool { return strings.HasPrefix(x, path) }) {
			expectations = append(expectations, "!"+path)
		}
	}
	if failure := api.AsError(err); failure != nil {
		e.Note(string(failure.Code), failure.Error())
		e.Note("error", api.Error{Decision: failure.Decision, Problems: failure.Problems})
		forbidUnlessExpected(string(failure.Code))
	} else {
		e.Note("", answer)
	}
	e.Note("log", e.Commands())
	forbidUnlessExpected("log")

	open := int(e.open.Load())
	for _, m := range e.State().Members {
		open += e.Node(m.Name).OpenConnections()
	}
	if open > 0 {
		e.T.Errorf("%d connections are still open", open)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, expectation := range expectations {
		if !holds(expectation, e.fields) {
			e.T.Errorf("want %s", expectation)
		}
	}
	if e.T.Failed() {
		var got strings.Builder
		for _, f := range slices.Compact(e.fields) {
			fmt.Fprintf(&got, "\n%s=%.400q", f.path, f.value)
		}
		e.T.Log("got", got.String())
	}
}
