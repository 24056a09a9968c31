package operations

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var printAnswers = flag.Bool("answers", false, "print every answer that is checked")

// want lists expectations on the JSON form of an answer:
//
//	services[db].active=a   a field has this value
//	services.active=a       the same in any element of the list
//	text~now runs           a field contains this text
//	!alarms.code=down       no field matches
//
// An element of a list is identified by the first of listKeys that it has. The fields of an error are below "error".
type want []string

var listKeys = []string{"code", "name", "member", "node", "service", "site"}

var brackets = regexp.MustCompile(`\[[^]]*]`)

type field struct{ path, value string }

func fieldsOf(answer any, err error) (all []field) {
	if err != nil {
		e := api.AsError(err)
		answer = map[string]any{"error": map[string]any{"code": e.Code, "text": e.Error(), "problems": e.Problems}}
	}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case nil:
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(v)) {
				walk(path+"."+key, v[key])
			}
		case []any:
			for _, element := range v {
				walk(path+keyOf(element), element)
			}
		default:
			all = append(all, field{path, fmt.Sprint(v)})
		}
	}
	var decoded any
	d := json.NewDecoder(strings.NewReader(encode(answer)))
	d.UseNumber()
	if err := d.Decode(&decoded); err != nil {
		panic(err)
	}
	walk("", decoded)
	return all
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

func keyOf(element any) string {
	object, _ := element.(map[string]any)
	for _, key := range listKeys {
		if name, _ := object[key].(string); name != "" {
			return "[" + name + "]"
		}
	}
	return ""
}

// unmet describes the expectations that an answer does not meet. An error is acceptable only if one is expected.
func (w want) unmet(fields []field) (problems []string) {
	if !w.isError() {
		w = append(want{"!error.text~", "!error.problems.text~"}, w...)
	}
	for _, expectation := range w {
		text, negated := strings.CutPrefix(expectation, "!")
		at := strings.IndexAny(text, "=~")
		path, value := text[:at], text[at+1:]
		var found []string
		for _, f := range fields {
			if !strings.Contains(path, "[") {
				f.path = brackets.ReplaceAllString(f.path, "")
			}
			if strings.TrimPrefix(f.path, ".") == path {
				found = append(found, f.value)
			}
		}
		matches := func(v string) bool { return v == value || text[at] == '~' && strings.Contains(v, value) }
		if slices.ContainsFunc(found, matches) == negated {
			problems = append(problems, fmt.Sprintf("want %s, got %q", expectation, found))
		}
	}
	return problems
}

func (w want) isError() bool { return len(w) > 0 && strings.HasPrefix(w[0], "error.code=") }

// fails expects an error with a code, whose message contains the texts.
func fails(code api.Code, texts ...string) want {
	w := want{"error.code=" + string(code)}
	for _, text := range texts {
		w = append(w, "error.text~"+text)
	}
	return w
}

func refused(texts ...string) want  { return fails(api.CodeRefused, texts...) }
func notFound(texts ...string) want { return fails(api.CodeNotFound, texts...) }
func misuse(texts ...string) want   { return fails(api.CodeUsage, texts...) }

var needsQuorum = fails(api.CodeNoQuorum, "1 of 3 voters")

func (e *env) check(what string, answer any, err error, w want) {
	e.Helper()
	fields := fieldsOf(answer, err)
	if *printAnswers {
		var lines []string
		for _, f := range fields {
			lines = append(lines, strings.TrimPrefix(f.path, ".")+"="+f.value)
		}
		e.Logf("answer to %s:\n%s", what, strings.Join(lines, "\n"))
	}
	if problems := w.unmet(fields); len(problems) > 0 {
		e.Errorf("%s: %s", what, strings.Join(problems, "; "))
	}
}

// expect runs an operation on a node, and checks the answer.
func expect[R, A any](e *env, m *bubble.Machine, op api.Op[R, A], request R, w ...string) A {
	e.Helper()
	answer, err := bubble.Try(m, op, request)
	e.check(op.Name+" on "+m.Name, answer, err, w)
	if err != nil && !want(w).isError() {
		e.FailNow()
	}
	return answer
}

// await repeats a query until its answer meets the expectations.
func await[R, A any](e *env, m *bubble.Machine, op api.Op[R, A], request R, w ...string) (answer A) {
	e.Helper()
	var err error
	defer func() { e.Helper(); e.check(op.Name+" on "+m.Name, answer, err, w) }()
	e.Until("the answer is as expected", func() bool {
		answer, err = bubble.Try(m, op, request)
		return len(want(w).unmet(fieldsOf(answer, err))) == 0
	})
	return answer
}

func (e *env) awaitStatus(m *bubble.Machine, w ...string) *api.Status {
	e.Helper()
	return await(e, m, api.OpStatus, api.StatusQuery{}, w...)
}

func TestExpectationsDetectWrongAnswers(t *testing.T) {
	fields := fieldsOf(api.Status{Services: []api.Service{{Name: "db", Active: "ab"}, {Name: "web", Active: "c"}}}, nil)
	for expectation, met := range map[string]bool{
		"services[db].active=ab": true, "services[db].active=a": false, "services[db].active~a": true,
		"services[db].active=c": false, "services.active=c": true, "!services.active=c": false,
		"services.unknown~": false, "error.code=refused": false,
	} {
		if problems := (want{expectation}).unmet(fields); (problems == nil) != met {
			t.Errorf("%s: met is not %v: %v", expectation, met, problems)
		}
	}
	if (want{}).unmet(fieldsOf(nil, io.EOF)) == nil {
		t.Error("an unexpected error was accepted")
	}
}
