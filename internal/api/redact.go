package api

import (
	"context"
	"reflect"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Program output and the names of files in volumes can contain personal data or secrets, so the role read sees neither. A field that has
// nothing else is tagged role:"operate". Within a message, they are recognized by the words that introduce them, because messages are stored
// in the log and also come from members of earlier versions. A new message must use one of these forms, or quote a file name with %q.

// Hidden replaces what the role read may not see.
const Hidden = "(hidden from the role read)"

var (
	// outputREs match the words before output or an unquoted file name. Its end cannot be recognized, so the rest of the message is hidden.
	outputREs = []lazyregexp.Regexp{
		lazyregexp.New(`last output: `),
		lazyregexp.New(`(exit|exited with) status -?\d+: `),
		lazyregexp.New(`(failed with a signal|ended with signal: [^:]+): `),
		lazyregexp.New(`\bcheck [^ "]+( is \w+( on \S+)?)?: `),
		lazyregexp.New(`\bcheck \S+ on \S+ (reports a warning|was not run): `),
		lazyregexp.New(`\S:\S+ (start|stop|monitor|validate-all|meta-data) (returned|timed out|was|could not)[^:]*: `),
		lazyregexp.New(`\be2fsck [^:]*: `),
		lazyregexp.New(`\b(mke2fs failed|list failed|the operation failed|sandbox exited|rejects its configuration): `),
		lazyregexp.New(` returned [1-5]\d\d `), // the response to a webhook
		lazyregexp.New(`/tree/`),               // in a backing directory
		lazyregexp.New(`\. The first is `),
		lazyregexp.New(` is not empty \(`),
		lazyregexp.New(`running old code on \S+ because `),
	}
	// quotedRE matches a quoted string. If it is a label or a value of the spec, the first group has what precedes it.
	quotedRE = lazyregexp.New(`(= (?:\[(?:"[^"]*", )*)?|\b(?:service|process|check|hook|volume|memory|disk|vip|route|node|remote|alert|backup|verify|fence_device) )?"(?:[^"\\]|\\.)*"?`)
	// restoredRE matches the record of a file that was restored from a divergent set.
	restoredRE = lazyregexp.New(`(?s)^.* from .* is restored to .*`)
)

func redactText(s string) string {
	if !strings.Contains(s, " ") {
		return s // a name or a code
	}
	s = restoredRE.ReplaceAllString(s, "a file from a divergent set is restored to "+Hidden)
	for _, re := range outputREs {
		if at := re.FindStringIndex(s); at != nil {
			s = s[:at[1]] + Hidden
		}
	}
	if !strings.Contains(s, `"`) {
		return s
	}
	return quotedRE.ReplaceAllStringFunc(s, func(match string) string {
		if match[0] == '"' {
			return Hidden
		}
		return match
	})
}

// Redact returns a copy of v without what the role read may not see. Fields that are tagged role:"read" are kept as they are.
func Redact[T any](v T) T {
	redact(reflect.ValueOf(&v).Elem(), false)
	return v
}

// ForCaller is Redact if the request of ctx was made with the role read. The server applies it to all responses, so a handler needs it only
// for what it encodes itself.
func ForCaller[T any](ctx context.Context, v T) T {
	if p, ok := ctx.Value(peerKey{}).(peer); ok && p.member == "" && p.role == mayRead {
		return Redact(v)
	}
	return v
}

// errorFor is ForCaller for an error. One about the request quotes only that request.
func errorFor(ctx context.Context, err error) error {
	if err == nil || hasCode(err, CodeUsage) || hasCode(err, CodeNotFound) || len(AsError(err).Problems) > 0 {
		return err
	}
	return ForCaller(ctx, AsError(err))
}

// redact changes v, but copies everything that v refers to. With all, it hides every string.
func redact(v reflect.Value, all bool) {
	if v.IsZero() {
		return
	}
	copyOf := func(from reflect.Value) reflect.Value {
		to := reflect.New(from.Type()).Elem()
		to.Set(from)
		redact(to, all)
		return to
	}
	switch v.Kind() {
	case reflect.String:
		if all {
			v.SetString(Hidden)
		} else {
			v.SetString(redactText(v.String()))
		}
	case reflect.Pointer:
		v.Set(copyOf(v.Elem()).Addr())
	case reflect.Interface:
		v.Set(copyOf(v.Elem()))
	case reflect.Struct:
		for i := range v.NumField() {
			if role := Role(v.Type().Field(i).Tag.Get("role")); v.Field(i).CanSet() && role != RoleRead {
				redact(v.Field(i), all || role != "")
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		n := v.Len()
		if all {
			n = min(n, 1)
		}
		list := reflect.MakeSlice(v.Type(), n, n)
		for i := range reflect.Copy(list, v) {
			redact(list.Index(i), all)
		}
		v.Set(list)
	case reflect.Map:
		m := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			m.SetMapIndex(key, copyOf(value))
		}
		v.Set(m)
	}
}
