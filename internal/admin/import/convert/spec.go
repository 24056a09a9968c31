package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Result is the spec, and what became of each line.
type Result struct {
	Spec string
	Told []Told
}

// writer writes the spec.
type writer struct {
	nodes     []*node
	text      strings.Builder
	told      []Told
	services  []string
	addresses map[netip.Addr]bool          // of all services: an address is in one of them
	macs      map[string]map[string]string // the service that has a MAC address, by that address and the interface
	mailed    map[*node]bool
	usedUsers map[*statement]bool
	badMail   map[string]bool

	allRouting []*routing // of all services
}

// service is one that is being written.
type service struct {
	*writer
	name    string
	body    strings.Builder
	used    map[string]bool // names of its blocks
	order   []int           // its nodes, from the preferred one on
	devices map[string]bool // the interfaces that its addresses name
	follows string          // the service whose further addresses it has
	vips    int

	routing     []*routing
	routingFrom int // the node whose routes and rules are used
}

var notInName = lazyregexp.New(`[^a-z0-9-]+`)

// nameFor makes a name that the spec takes, and that none of the used ones is.
func nameFor(s, otherwise string, used func(string) bool) string {
	s = strings.Trim(notInName.ReplaceAllString(strings.ToLower(s), "-"), "-")
	if s = strings.Trim(s[:min(len(s), 26)], "-"); s == "" {
		s = otherwise
	}
	if !used(s) {
		return s
	}
	numbered := func(i int) string { return fmt.Sprintf("%s-%d", s, i+2) }
	limit := 1
	for used(numbered(limit)) {
		limit *= 2
	}
	return numbered(sort.Search(limit, func(i int) bool { return !used(numbered(i)) }))
}

func quote(s string) string { return string(hclwrite.TokensForValue(cty.StringVal(s)).Bytes()) }

func quoteList(list []string) string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = quote(s)
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func (w *writer) tell(at place, kind Kind, what, how string) {
	w.told = append(w.told, Told{at, kind, printable(what), how})
}

// maxSpec is what is written at most: somewhat less than a spec may have, for it is laid out afterwards.
const maxSpec = 160 << 10

const specFull = "the spec would exceed its size limit. Move this to another cluster"

// full says, and tells, that the spec cannot take another block.
func (s *service) full(at place, what string) bool {
	if s.text.Len()+s.body.Len() < maxSpec {
		return false
	}
	s.tell(at, Missing, what, specFull)
	return true
}

// add writes a block into the service if the spec takes it, and tells what became of its line.
func (s *service) add(at place, kind Kind, what, how, block string) bool {
	if _, wrong := spec.Parse("", []byte("service \"x\" {\nnodes = [\"a\"]\n"+block+"\n}\n")); len(wrong) > 0 {
		s.tell(at, Missing, what, printable(wrong[0].What+": "+wrong[0].Remedy))
		return false
	}
	fmt.Fprintf(&s.body, "\n# %s\n%s\n", printable(at.String()), block)
	s.tell(at, kind, what, how)
	return true
}

// label is a name for a block of the service.
func (s *service) label(kind, name string) string {
	name = nameFor(name, kind, func(n string) bool { return s.used[kind+" "+n] })
	s.used[kind+" "+name] = true
	return name
}

func (w *writer) begin(name string) *service {
	name = nameFor(name, "service", func(n string) bool { return slices.Contains(w.services, n) })
	w.services = append(w.services, name)
	return &service{writer: w, name: name, used: map[string]bool{}, devices: map[string]bool{}}
}

// end puts the service into the spec. head are its keys.
func (s *service) end(comment, head string) {
	fmt.Fprintf(&s.text, "\n# %s\nservice %s {\n%s%s}\n", printable(comment), quote(s.name), head, s.body.String())
}

// Keepalived writes the spec for the nodes of a set-up of keepalived, in the order of their names.
func Keepalived(in []Node, m Machine) *Result {
	w := &writer{nodes: models(in, m), addresses: map[netip.Addr]bool{}, macs: map[string]map[string]string{}, mailed: map[*node]bool{}, usedUsers: map[*statement]bool{}, badMail: map[string]bool{}}
	for _, n := range w.nodes {
		w.told = append(w.told, n.told...)
	}
	w.timing()
	for _, u := range units(w.nodes) {
		if len(w.services) >= cluster.MaxServices-1 || w.text.Len() >= maxSpec {
			for _, i := range u.all() {
				w.tell(i.at, Missing, "vrrp_instance "+i.name, tooMany+" and a spec has a size limit")
			}
			continue
		}
		w.unit(u)
	}
	w.balancer()
	w.idle()
	return &Result{Spec: string(spec.Format([]byte(w.text.String()))), Told: inOrder(w.told)}
}

// inOrder sorts by file and line. One file may have been read for several nodes, which say the same then.
func inOrder(told []Told) (out []Told) {
	said := map[Told]bool{}
	for _, t := range told {
		if !said[t] {
			said[t], out = true, append(out, t)
		}
	}
	slices.SortStableFunc(out, func(a, b Told) int {
		return cmp.Or(cmp.Compare(a.At.File, b.At.File), cmp.Compare(a.At.Line, b.At.Line))
	})
	return out
}

// names are those of the nodes, from the preferred one on.
func (w *writer) names(order []int) (out []string) {
	for _, k := range order {
		out = append(out, w.nodes[k].name)
	}
	return out
}

// unit writes the service of an instance or group.
func (w *writer) unit(u *unit) {
	k, first := u.first(w.nodes)
	s := w.begin(u.name)
	s.order = u.order(w.nodes)
	what, at := "vrrp_instance "+u.name, first[0].at
	if u.groups[k] != nil {
		what, at = "vrrp_sync_group "+u.name, u.groups[k].at
	}
	// A node whose file lacks the instance never had its addresses. It is kept only if there would be no standby without it.
	if have := slices.DeleteFunc(slices.Clone(s.order), func(k int) bool { return w.nodes[k].known && len(u.per[k]) == 0 }); len(have) > 1 {
		s.order = have
	} else if len(s.order) > 1 {
		w.tell(at, Otherwise, what, "only one node's file has it, but the service can fail over to the other nodes")
	}
	for _, g := range u.groups {
		if g != nil {
			w.tell(g.at, Carried, "vrrp_sync_group "+g.name, "service "+quote(s.name)+", which combines all instances of the group")
		}
	}
	for _, i := range u.all() {
		w.tell(i.at, Carried, "vrrp_instance "+i.name, "service "+quote(s.name))
	}
	head := "nodes = " + quoteList(w.names(s.order)) + "\n" + s.failback(u)
	addresses := s.addressesOf(u)
	s.assignRouting(u, addresses)
	rest := s.fill(addresses)
	s.reportRouting(u)
	s.checks(u)
	s.hooks(u)
	s.alerts(u)
	s.end(what+", "+at.String(), head)
	s.overflow(rest)
	for _, i := range u.all() {
		s.network(i)
	}
}

// failback reports which node is preferred, and returns the keys that say whether the service moves back to it.
func (s *service) failback(u *unit) (keys string) {
	preferred := u.per[s.order[0]]
	if len(preferred) == 0 { // nobody gave its file
		preferred = u.all()
	}
	best := preferred[0]
	tied := len(s.order) > 1 && len(u.per[s.order[0]]) > 0 && len(u.per[s.order[1]]) > 0 && u.per[s.order[1]][0].priority == best.priority
	stays := slices.ContainsFunc(preferred, func(i *instance) bool { return i.stays() != nil })
	delay := best.lines["preempt_delay"]
	var result string
	switch {
	case stays:
		result = `failback = "manual" (the default), because the preferred node has nopreempt`
	case tied:
		result = `failback = "manual" (the default), because the first two nodes have the same priority`
		s.tell(best.at, Otherwise, "preemption", result)
	case delay != nil:
		keys = "failback = \"automatic\"\nfailback_after = " + duration(seconds(delay)) + "\n"
		result = `failback = "automatic" with failback_after = ` + duration(seconds(delay)) + ", as configured on the preferred node"
	default:
		keys = "failback = \"automatic\"\n"
		result = `failback = "automatic": the service returns to the preferred node after that node has been healthy for 10 minutes, not immediately. Set failback_after to change this`
		s.tell(best.at, Otherwise, "preemption", result)
	}
	for _, i := range u.all() {
		for _, keyword := range []string{"state", "priority", "preempt", "preempt_delay"} {
			l := i.lines[keyword]
			if l == nil {
				continue
			}
			kind, how := Otherwise, result
			inForce := l == i.stays() && stays || l == delay && keys != ""
			switch {
			case keyword == "state" || keyword == "priority":
				how = "nodes = " + quoteList(s.names(s.order)) + ", in order of preference"
			case inForce && (i.master || i.priority == 255):
				how += ". keepalived ignored this line because of state MASTER or priority 255, and took the addresses back immediately"
			case inForce:
				kind = Carried
			}
			s.tell(l.At, kind, l.String(), how)
		}
	}
	return keys
}
