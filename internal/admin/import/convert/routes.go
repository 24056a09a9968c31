package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/iproute"
)

// routing is a line of virtual_routes or virtual_rules, in the syntax of the spec.
type routing struct {
	line        *statement
	text        string
	route       *iproute.Route // exactly one of route and rule is set
	rule        *iproute.Rule
	differences []string

	service string     // set when the line is assigned to an address
	vip     netip.Addr // that address
}

// firstRulePriority is what keepalived gives the first rule without a priority. Each further rule of the family gets one less.
const firstRulePriority = 16384

var routingAliases = map[string]string{"gw": "via", "lookup": "table", "pref": "priority", "preference": "priority", "order": "priority"}

// routingBlock reads virtual_routes or virtual_rules.
func (n *node) routingBlock(i *instance, b *statement) {
	for _, s := range b.Block {
		if len(i.routing) == cluster.MaxRoutes {
			n.tell(s.At, Missing, s.String(), tooManyRoutes)
			continue
		}
		r, read := &routing{line: s}, n.route
		if b.Name() == "virtual_rules" {
			read = n.rule
		}
		if err := read(i, r); err != nil {
			n.tell(s.At, Missing, s.String(), printable(err.Error())+`. If the spec cannot express it, add it in a hook with at = "after-announce"`)
			continue
		}
		i.routing = append(i.routing, r)
	}
}

var tooManyRoutes = fmt.Sprintf("a service can have at most %d routes and rules", cluster.MaxRoutes)

// common handles the options that routes and rules share, and returns how many words it has used.
func (r *routing) common(words []string, v6 *bool) int {
	switch words[0] {
	case "inet", "inet6":
		*v6 = words[0] == "inet6"
		return 1
	case "no_track":
		r.differences = append(r.differences, "hanode restores it if it is deleted")
		return 1
	case "proto", "protocol":
		r.differences = append(r.differences, "Its protocol is 104, which marks it as hanode's")
		return 2
	case "track_group":
		return 2
	}
	return 0
}

// route translates a line of virtual_routes. keepalived accepts the destination anywhere in the line.
func (n *node) route(i *instance, r *routing) error {
	var kind, to string
	var options []string
	v6 := false
	for w := 0; w < len(r.line.Words); w++ {
		word, value := r.line.Words[w], r.line.Arg(w+1)
		if used := r.common(r.line.Words[w:], &v6); used > 0 {
			w += used - 1
			continue
		}
		switch word = cmp.Or(routingAliases[word], word); word {
		case "to", "unicast":
		case "blackhole", "unreachable", "prohibit", "throw":
			kind = word
		case "onlink":
			options = append(options, word)
		case "scope":
			if w++; !slices.Contains([]string{"link", "global", "universe"}, value) {
				return fmt.Errorf("scope %s is not supported", value)
			}
		case "dev", "oif":
			options, w = append(options, "dev", placed{address: &address{dev: value}, in: i}.device()), w+1
		case "via", "src", "table", "metric", "mtu":
			if word == "via" && (value == "inet" || value == "inet6") {
				w, value = w+1, r.line.Arg(w+2)
			}
			options, w = append(options, word, value), w+1
		default:
			if to != "" {
				return fmt.Errorf("%q is not supported", word)
			}
			to = word
		}
	}
	if to == "default6" || to == "default" && v6 {
		to = "::/0"
	}
	r.text = strings.Join(strings.Fields(kind+" "+to+" "+strings.Join(options, " ")), " ")
	route, err := iproute.ParseRoute(r.text)
	r.route = &route
	return err
}

// rule translates a line of virtual_rules.
func (n *node) rule(i *instance, r *routing) error {
	var words []string
	v6 := false
	for w := 0; w < len(r.line.Words); w++ {
		if used := r.common(r.line.Words[w:], &v6); used > 0 {
			w += used - 1
			continue
		}
		word := cmp.Or(routingAliases[r.line.Words[w]], r.line.Words[w])
		if word == "dev" {
			word = "iif"
		}
		if dev := r.line.Arg(w + 1); (word == "iif" || word == "oif") && dev != "" && (placed{address: &address{dev: dev}, in: i}).device() != dev {
			return fmt.Errorf("%s is keepalived's own interface; select the packets by address instead", dev)
		}
		words = append(words, word)
	}
	hasAddress := slices.ContainsFunc(words, func(w string) bool { return strings.Contains(w, ":") })
	if v6 && !hasAddress {
		if at := slices.Index(words, "all"); at >= 0 {
			words[at] = "::/0"
		} else {
			words = append([]string{"from", "::/0"}, words...)
		}
	}
	if !slices.Contains(words, "priority") {
		family := v6 || hasAddress
		priority := strconv.Itoa(firstRulePriority - n.unnumbered[family])
		n.unnumbered[family]++
		words = append([]string{"priority", priority}, words...)
		r.differences = append(r.differences, "The line has no priority, so the spec states the one that keepalived assigns")
	}
	r.text = strings.Join(words, " ")
	rule, err := iproute.ParseRule(r.text)
	r.rule = &rule
	return err
}

func (r *routing) collides(other *routing, sameService bool) bool {
	return r.route != nil && other.route != nil && r.route.Collides(*other.route, sameService) ||
		r.rule != nil && other.rule != nil && r.rule.Collides(*other.rule, sameService)
}

// assignRouting gives each route and rule of the most preferred node that has any to one of the service's addresses.
func (s *service) assignRouting(u *unit, all [][]placed) {
	var usable []placed
	for _, lines := range all {
		if ip := lines[0].prefix.Addr(); ip.IsGlobalUnicast() && !s.addresses[ip] && len(usable) < cluster.MaxAddresses {
			usable = append(usable, lines[0])
		}
	}
	for _, k := range s.order {
		for _, i := range u.per[k] {
			for _, r := range i.routing {
				s.assign(r, i, usable)
			}
		}
		if s.routingFrom = k; slices.ContainsFunc(u.per[k], func(i *instance) bool { return len(i.routing) > 0 }) {
			return
		}
	}
}

func (s *service) assign(r *routing, in *instance, usable []placed) {
	earlier := slices.IndexFunc(s.allRouting, func(o *routing) bool { return r.collides(o, o.service == s.name) })
	switch {
	case len(usable) == 0:
		s.tell(r.line.At, Missing, r.line.String(), "routes and rules move with a virtual IP, and this service has none")
	case len(s.routing) == cluster.MaxRoutes:
		s.tell(r.line.At, Missing, r.line.String(), tooManyRoutes)
	case earlier >= 0:
		s.tell(r.line.At, Missing, r.line.String(), "it conflicts with "+printable(s.allRouting[earlier].line.At.String())+". Give each route its own metric above 0, and each rule its own priority")
	case s.full(r.line.At, r.line.String()):
	default:
		// The address in the gateway's network, else the first of the same instance, else the first.
		at := slices.IndexFunc(usable, func(p placed) bool { return r.route != nil && p.prefix.Contains(r.route.Via) })
		if at < 0 {
			at = max(0, slices.IndexFunc(usable, func(p placed) bool { return p.in == in }))
		}
		r.service, r.vip = s.name, usable[at].prefix.Addr()
		s.routing, s.allRouting = append(s.routing, r), append(s.allRouting, r)
	}
}

// routingKeys are the keys of the vip block of an address.
func (s *service) routingKeys(ip netip.Addr) (keys []string) {
	var routes, rules []string
	for _, r := range s.routing {
		if r.vip == ip && r.route != nil {
			routes = append(routes, r.text)
		} else if r.vip == ip {
			rules = append(rules, r.text)
		}
	}
	list := func(key string, items []string) {
		if len(items) == 1 {
			keys = append(keys, key+" = "+quoteList(items))
		} else if len(items) > 1 {
			var b strings.Builder
			for _, item := range items {
				b.WriteString(quote(item) + ",\n")
			}
			keys = append(keys, key+" = [\n"+b.String()+"]")
		}
	}
	list("routes", routes)
	list("rules", rules)
	return keys
}

// reportRouting reports the lines that assign has not refused, after the addresses have been written.
func (s *service) reportRouting(u *unit) {
	for _, k := range s.order {
		for _, i := range u.per[k] {
			for _, r := range i.routing {
				at := slices.IndexFunc(s.routing, func(o *routing) bool { return o == r || k != s.routingFrom && o.text == r.text })
				switch {
				case at < 0 && k == s.routingFrom:
				case at < 0:
					s.tell(r.line.At, Missing, r.line.String(), "all nodes get the same routes and rules, and this one was not converted from the file of "+s.nodes[s.routingFrom].name)
				case !s.addresses[s.routing[at].vip]:
					s.tell(r.line.At, Missing, r.line.String(), "the vip block that it belongs to could not be written")
				default:
					s.reportCarried(u, r, s.routing[at].vip)
				}
			}
		}
	}
}

func (s *service) reportCarried(u *unit, r *routing, vip netip.Addr) {
	differences := r.differences
	for _, k := range s.order {
		has := func(i *instance) bool {
			return slices.ContainsFunc(i.routing, func(o *routing) bool { return o.text == r.text })
		}
		if s.nodes[k].known && !slices.ContainsFunc(u.per[k], has) {
			differences = append(slices.Clone(differences), "The file of "+s.nodes[k].name+" does not have it, but that node now gets it too")
		}
	}
	kind, key := Carried, "routes"
	if len(differences) > 0 {
		kind = Otherwise
	}
	if r.rule != nil {
		key = "rules"
	}
	s.tell(r.line.At, kind, r.line.String(), strings.Join(append([]string{fmt.Sprintf("%s in %s of the virtual IP %v", quote(r.text), key, vip)}, differences...), ". "))
}
