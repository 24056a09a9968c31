package api

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the API reference")

const referencePage = "../../docs/reference/http-api.md"

func TestTheAPIReferenceIsCurrent(t *testing.T) {
	intro, err := os.ReadFile("testdata/http-api-intro.txt")
	if err != nil {
		t.Fatal(err)
	}
	common := fieldTable(reflect.TypeFor[Order](), nil)
	want := strings.NewReplacer("@COMMON@", common, "@ERRORS@", errorTable()).Replace(string(intro)) + operationIndex()
	for _, op := range table {
		want += describe(op)
	}
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(referencePage); err != nil || string(got) != want {
		t.Errorf("%s is stale (%v): run make docs", referencePage, err)
	}
}

func errorTable() string {
	out := "| Code | HTTP status | Exit status | Meaning |\n| --- | --- | --- | --- |\n"
	for _, c := range []struct {
		Code
		meaning string
	}{
		{CodeFailed, "The operation failed."},
		{CodeUsage, "The request is malformed."},
		{CodeInvalid, "The spec is invalid."},
		{CodeNotFound, "The route, service, member, decision or version does not exist."},
		{CodeRefused, "The operation is not safe in the current state."},
		{CodeMoved, "The state has changed since the plan was made."},
		{CodeDenied, "The caller does not have the required role."},
		{CodeNoQuorum, "The cluster has no quorum."},
		{CodeUnreachable, "A node that the operation needs is unreachable."},
		{CodeTimeout, "The operation timed out and may still complete."},
	} {
		out += fmt.Sprintf("| `%s` | %d | %d | %s |\n", c.Code, c.row().http, c.row().exit, c.meaning)
	}
	return out
}

func operationIndex() string {
	out := "| Operation | Route | Role |\n| --- | --- | --- |\n"
	for _, op := range table {
		out += fmt.Sprintf("| [%s](#%s) | `%s` | `%s` |\n", op.Name, strings.ReplaceAll(op.Name, " ", "-"), op.Route, op.Role)
	}
	return out
}

func describe(op *Operation) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n### %s\n\n%s\n\n- Route: `%s`\n- Role: `%s`", op.Name, op.Summary, op.Route, op.Role)
	if op.Strict {
		b.WriteString(", or `admin` with `apply_needs_admin`")
	}
	hasActions := op.Method() == http.MethodPost && len(op.Actions) > 0
	if hasActions {
		b.WriteString("\n- Confirmation: depends on the action")
	} else {
		fmt.Fprintf(&b, "\n- Confirmation: %s", op.Confirm)
	}
	for _, key := range slices.Sorted(maps.Keys(op.Raise)) {
		fmt.Fprintf(&b, ", or %s with `%s`", op.Raise[key], key)
	}
	if reflect.PointerTo(op.Request).Implements(reflect.TypeFor[ordered]()) && op.Method() == http.MethodPost {
		b.WriteString("\n- Accepts the [common fields](#common-fields)")
	}
	if op.Response == reflect.TypeFor[[]byte]() {
		b.WriteString("\n- Returns a gzipped tar archive")
	}
	b.WriteString("\n")
	if hasActions {
		b.WriteString("\n| Action | Confirmation | Description |\n| --- | --- | --- |\n")
		for _, a := range op.Actions {
			if a.Strict {
				a.Summary += " Requires `admin` with `apply_needs_admin`."
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", a.Name, max(op.Confirm, a.Confirm), a.Summary)
		}
	}
	if op.Request.Kind() != reflect.Struct {
		fmt.Fprintf(&b, "\nThe query parameter `%s` is an optional %s.\n", op.Query[0], typeName(op.Request))
	} else if fields := fieldTable(op.Request, op.Query); fields != "" {
		b.WriteString("\n" + fields)
	}
	return b.String()
}

// quotedName matches a name in a doc tag, which cannot contain backticks.
var quotedName = regexp.MustCompile(`\B'([^']+)'\B`)

// fieldTable lists the fields of a request without the embedded ones. If query is not empty, it lists only those.
func fieldTable(request reflect.Type, query []string) (rows string) {
	for f := range request.Fields() {
		if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" && (query == nil || slices.Contains(query, key)) {
			rows += fmt.Sprintf("| `%s` | %s | %s |\n", key, typeName(f.Type), quotedName.ReplaceAllString(f.Tag.Get("doc"), "`$1`"))
		}
	}
	switch {
	case rows == "":
		return ""
	case query != nil:
		return "| Query parameter | Type | Description |\n| --- | --- | --- |\n" + rows
	}
	return "| Field | Type | Description |\n| --- | --- | --- |\n" + rows
}

func typeName(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[Millis]():
		return "duration"
	case reflect.TypeFor[Time]():
		return "time"
	case reflect.TypeFor[[]byte]():
		return "base64 string"
	}
	switch t.Kind() {
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "boolean"
	case reflect.Slice:
		return "list of " + typeName(t.Elem()) + "s"
	case reflect.Struct, reflect.Pointer, reflect.Map:
		return "object"
	}
	return "integer"
}
