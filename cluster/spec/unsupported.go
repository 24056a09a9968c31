package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// Limit is something of the language that this version reads but cannot run.
type Limit struct {
	Block string // as in "volume", "check"
	Key   string // "": the block itself
	Value string // "": any value but the default; of a list, one of its words
	Why   string // one sentence for the operator, with what to do instead
	Idle  bool   // the rest runs without it: the released version has taken it, so it is a warning, and no refusal
}

// NotYet is what this version reads in a spec and cannot run. Refusals, warnings and the description of the language all follow it.
func NotYet() []Limit {
	l := []Limit{{Block: "remote", Key: "mode", Why: "remove the key; replication to another site is always asynchronous"}}
	for _, block := range []string{"node", "witness"} {
		l = append(l, Limit{Block: block, Key: "site", Idle: true, Why: "remove the key; the site of a member is set with --site in hanode init or hanode join"})
	}
	l = append(l, Limit{Block: "volume", Key: "passthrough", Idle: true, Why: "remove the key; all reads use the kernel's cache of the volume"})
	return append(l, Limit{Block: "check", Key: "from", Value: "witness", Idle: true, Why: `write from = ["active"] or ["active", "standby"]; witnesses do not run checks`})
}

// Problem is something that stands in the way of running a correct spec.
type Problem struct {
	Node    string `json:"node,omitempty"`    // empty: everywhere
	Service string `json:"service,omitempty"` // empty: the cluster
	Where   string `json:"where"`             // the block and key within the service, as in: check "sql" postgres
	What    string `json:"what"`
	Remedy  string `json:"remedy"`
	InUse   bool   `json:"in_use,omitempty"` // another host answers for the virtual IP
}

// String is the problem in one line.
func (p Problem) String() string {
	s := ""
	if p.Node != "" {
		s = "on " + p.Node + ": "
	}
	if p.Service != "" {
		s += "service " + quote(p.Service) + ", "
	}
	return fmt.Sprintf("%s%s: %s; %s", s, p.Where, p.What, p.Remedy)
}

// Unsupported lists what of s this version cannot run, by the caller's table of limits, so that it can be refused before
// anything is touched. A limit of a block or key that the language does not have is a bug of the caller and is told as a
// problem too.
func Unsupported(s *cluster.Spec, limits []Limit) []Problem {
	var out []Problem
	for _, l := range limits {
		if !known(Root(), l) {
			out = append(out, Problem{Where: l.Block + " " + l.Key, What: "the list of unsupported features refers to an unknown key", Remedy: "report this as a bug"})
		}
	}
	walk(Root(), s, "", "", func(b *Block, v any, service, where string) {
		for _, l := range limits {
			if l.Block != b.Name {
				continue
			}
			if l.Key == "" {
				out = append(out, Problem{Service: service, Where: where, What: "this version does not support this block", Remedy: l.Why})
				continue
			}
			k := b.key(l.Key)
			if k == nil || !b.given(k, v) {
				continue
			}
			text := literalOf(k, k.field(v))
			if l.Value == "" || text == l.Value || text == quote(l.Value) || k.Type == List && strings.Contains(text, quote(l.Value)) {
				what := fmt.Sprintf("this version does not support %s = %s", k.Name, short(text))
				if l.Idle && l.Value == "" {
					what = fmt.Sprintf("%s = %s has no effect", k.Name, short(text))
				}
				out = append(out, Problem{Service: service, Where: where + " " + k.Name, What: what, Remedy: l.Why})
			}
		}
	})
	return out
}

// notYet says in the description of a key that this version cannot run it, or a value of it; "": it can.
func (b *Block) notYet(k *Key) string {
	i := slices.IndexFunc(NotYet(), func(l Limit) bool { return l.Block == b.Name && l.Key == k.Name })
	switch {
	case i < 0:
		return ""
	case NotYet()[i].Value != "":
		return "The value " + NotYet()[i].Value + " is not supported in this version."
	case NotYet()[i].Idle:
		return "It has no effect, and `hanode apply` prints a warning."
	}
	return "Not supported in this version."
}

func known(b *Block, l Limit) bool {
	if b.Name == l.Block && (l.Key == "" || b.key(l.Key) != nil) {
		return true
	}
	for _, c := range b.Blocks {
		if known(c, l) {
			return true
		}
	}
	return false
}

// walk visits every block of a compiled spec. Blocks that exist always are visited too.
func walk(parent *Block, v any, service, prefix string, f func(b *Block, v any, service, where string)) {
	for _, b := range parent.Blocks {
		b.each(v, func(x any) {
			s, where := service, prefix+b.Name
			if b.label != nil {
				where += " " + quote(b.label(x))
			}
			inner := where + ", "
			if b.Name == "service" {
				s, where, inner = b.label(x), "service", ""
			}
			f(b, x, s, where)
			walk(b, x, s, inner, f)
		})
	}
}
