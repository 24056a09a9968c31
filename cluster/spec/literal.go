package spec

import (
	"fmt"
	"math/big"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// literal is a value that stands in the file as such.
type literal struct {
	kind  literalKind // "a string", "a number", "true or false", "a list", "a map"
	s     string
	n     *big.Float
	b     bool
	items []literal // of a list or map
	names []string  // of a map
	keyAt []hcl.Range
	at    hcl.Range
}

// literalKind is the type of a literal. Its value names the type in messages.
type literalKind string

const (
	aString literalKind = "a string"
	aNumber literalKind = "a number"
	aBool   literalKind = "a boolean"
	aList   literalKind = "a list"
	aMap    literalKind = "a map"
)

// literal reads e, or says why it is not a literal.
func (d *decoder) literal(e hclsyntax.Expression, where string) (literal, bool) {
	l := literal{at: e.Range()}
	refuse := func(at hcl.Range, what, remedy string) (literal, bool) {
		d.add(at, where, what, remedy)
		return l, false
	}
	switch e := e.(type) {
	case *hclsyntax.LiteralValueExpr:
		return d.scalar(l, e.Val, where)
	case *hclsyntax.UnaryOpExpr:
		if v, ok := e.Val.(*hclsyntax.LiteralValueExpr); ok && e.Op == hclsyntax.OpNegate && v.Val.Type() == cty.Number {
			l, ok := d.scalar(l, v.Val, where)
			if ok {
				l.n = new(big.Float).Neg(l.n)
			}
			return l, ok
		}
	case *hclsyntax.TemplateExpr:
		return d.text(l, e, where)
	case *hclsyntax.TemplateWrapExpr:
		return refuse(l.at, "expressions are not supported", "use a literal value; hanode has no variables (write $${ for a literal ${)")
	case *hclsyntax.TupleConsExpr:
		l.kind = aList
		good := true
		for _, x := range e.Exprs {
			item, ok := d.literal(x, where)
			good = good && ok
			l.items = append(l.items, item)
		}
		return l, good
	case *hclsyntax.ObjectConsExpr:
		return d.object(l, e, where)
	case *hclsyntax.ScopeTraversalExpr:
		word := d.source(l.at)
		if hclsyntax.ValidIdentifier(word) {
			return refuse(l.at, fmt.Sprintf("%s must be in quotes", short(word)), fmt.Sprintf("write %s", quote(word)))
		}
		return refuse(l.at, fmt.Sprintf("cannot use %s: variables are not supported", short(word)), "use a literal value, in quotes")
	case *hclsyntax.FunctionCallExpr:
		return refuse(l.at, fmt.Sprintf("cannot use %s(...): functions are not supported", short(e.Name)), "use a literal value")
	}
	return refuse(l.at, "expressions are not supported", "use a literal value: a quoted string, a number, true, false, or a list of strings")
}

// scalar is a number, true, false or null.
func (d *decoder) scalar(l literal, v cty.Value, where string) (literal, bool) {
	switch {
	case !v.IsKnown(): // a number of a broken line
		d.add(l.at, where, "invalid number", "use only digits")
		return l, false
	case v.IsNull():
		d.add(l.at, where, "null is not allowed", "remove the line to use the default")
		return l, false
	case v.Type() == cty.Number:
		l.kind, l.n = aNumber, v.AsBigFloat()
	case v.Type() == cty.Bool:
		l.kind, l.b = aBool, v.True()
	case v.Type() == cty.String:
		l.kind, l.s = aString, v.AsString()
	}
	return l, l.kind != ""
}

// text is a string in quotes.
func (d *decoder) text(l literal, e *hclsyntax.TemplateExpr, where string) (literal, bool) {
	if strings.HasPrefix(d.source(l.at), "<<") {
		d.add(l.at, where, "multi-line strings (heredocs) are not supported", `use a quoted string on one line, with \n for line breaks`)
		return l, false
	}
	var b strings.Builder
	for _, p := range e.Parts {
		lit, ok := p.(*hclsyntax.LiteralValueExpr)
		if !ok || !lit.Val.IsKnown() || lit.Val.IsNull() || lit.Val.Type() != cty.String {
			d.add(l.at, where, "string interpolation is not supported", "use a literal string; hanode has no variables (write $${ for a literal ${, and %%{ for %{)")
			return l, false
		}
		b.WriteString(lit.Val.AsString())
	}
	l.kind, l.s = aString, cty.StringVal(b.String()).AsString()
	if strings.ContainsRune(l.s, 0) {
		d.add(l.at, where, "the string contains a NUL character", "remove \\u0000; it cannot be passed to a program")
		return l, false
	}
	return l, true
}

// object is a map: names to strings.
func (d *decoder) object(l literal, e *hclsyntax.ObjectConsExpr, where string) (literal, bool) {
	l.kind = aMap
	good := true
	for _, it := range e.Items {
		k, at := it.KeyExpr, it.KeyExpr.Range()
		name := hcl.ExprAsKeyword(k)
		if name == "" {
			if w, ok := k.(*hclsyntax.ObjectConsKeyExpr); ok {
				k = w.Wrapped
			}
			t, ok := k.(*hclsyntax.TemplateExpr)
			var lit literal
			if ok {
				lit, ok = d.text(literal{at: at}, t, where)
			} else {
				d.add(at, where, "this is not a valid name", `write NAME = "value"`)
			}
			good = good && ok
			name = lit.s
		}
		v, ok := d.literal(it.ValueExpr, where)
		good = good && ok
		l.names, l.keyAt, l.items = append(l.names, name), append(l.keyAt, at), append(l.items, v)
	}
	return l, good
}

// whole returns the literal as a whole number.
func (l *literal) whole() (int64, bool) {
	if l.kind != aNumber || !l.n.IsInt() {
		return 0, false
	}
	n, acc := l.n.Int64()
	return n, acc == big.Exact
}
