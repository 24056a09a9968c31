package pacemaker

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// locations turns location constraints into the nodes of each service.
func (c *converter) locations() {
	allowed := map[*resource]map[*node]bool{} // for an opt-in cluster
	banned := map[*resource]map[*node]bool{}  // in any role
	for _, e := range c.config.Child("constraints").All("rsc_location") {
		subjects := append(c.subjects(e), c.matching(e)...)
		var services []*service
		var members []*resource
		for _, r := range subjects {
			if !c.spend(len(r.leaves) * len(c.nodes)) {
				return
			}
			if m := r.members(); len(m) > 0 {
				services, members = append(services, m[0].service), append(members, m...)
			}
		}
		switch {
		case c.covered[e] && len(services) == 0:
			continue
		case strings.HasPrefix(e.Get("id"), "drbd-fence-by-handler"):
			c.tellAll(e, convert.NotNeeded, "DRBD added it temporarily to protect an outdated replica. Copy the data only from a node that is UpToDate")
			continue
		case len(services) == 0:
			c.tellAll(e, convert.NotNeeded, "it places no service. Any other node can run a fence agent, and a check runs with its service")
			continue
		}
		// The promoted role is where the service runs. A ban of that role alone leaves the replica.
		promoted := isPromoted(e.Get("role")) || slices.ContainsFunc(e.All("rule", "resource_set"), func(x *element) bool { return isPromoted(x.Get("role")) })
		if oneOf(e.Get("resource-discovery"), "never exclusive") {
			c.add(c.at(e), convert.NotNeeded, "resource-discovery of "+describe(e), "hanode probes only the nodes of a service")
		}
		for n, points := range c.nodeScores(e, services) {
			for _, s := range services {
				s.scores[n] = addScores(s.scores[n], points)
				if id := e.Get("id"); points < 0 && strings.HasPrefix(id, "cli-") {
					s.keys.WriteString("# Review nodes: " + n.name + " is excluded by " + oneLine(id) + ", which is left over from a manual ban.\n")
				}
			}
			for _, r := range members {
				if allowed[r] == nil {
					allowed[r], banned[r] = map[*node]bool{}, map[*node]bool{}
				}
				allowed[r][n], banned[r][n] = true, banned[r][n] || points < 0 && !promoted
			}
		}
	}
	for _, r := range c.primitives {
		f := missing("no ping check replaces it, because no rule bans exactly the nodes without connectivity in a form that the import converts. Add a check with ping")
		if len(strings.Fields(r.params.value("host_list"))) > 1 {
			f = missing("no ping check replaces it, because it has several hosts. Add a check with ping")
		} else if r.checked {
			f = fate{convert.Otherwise, "a ping check in each service whose rule uses it. It has for = " + convert.Duration(c.pingDelay(r)) +
				", which covers the monitor interval, attempts, timeout and dampen"}
		}
		if r.kind == kindPing {
			c.tellAll(r.outermost().element, f.kind, f.how)
		} else if r.kind == kindRedundant && !r.placed() {
			c.tellAll(r.outermost().element, r.instead.kind, r.instead.how)
			if k := r.clone(); len(k.members()) == 0 && len(k.leaves) > 1 {
				c.tellAll(k.element, convert.NotNeeded, "the spec needs none of its resources")
			}
		}
	}
	symmetric := c.properties.get("symmetric-cluster")
	for _, s := range c.services {
		c.tell(symmetric, convert.Carried, "nodes lists where each service may run")
		for _, n := range c.nodes {
			optedOut := isFalse(symmetric.Get("value")) && slices.ContainsFunc(s.members, func(r *resource) bool { return !allowed[r][n] })
			if s.scores[n] >= 0 && !optedOut && !slices.Contains(s.withoutReplica, n) {
				s.nodes = append(s.nodes, n)
			}
		}
		slices.SortStableFunc(s.nodes, func(a, b *node) int { return cmp.Compare(s.scores[b], s.scores[a]) })
		if len(s.nodes) == 0 && !(s.unknownHost && s.blocked != "") {
			s.block(s.origin.element, "no node is allowed to run it")
		}
		for _, r := range s.members {
			if r.replicates() {
				c.accountReplicas(r, func(n *node) bool { return !banned[r][n] && (allowed[r][n] || !isFalse(symmetric.Get("value"))) })
			}
		}
	}
}

// matching returns the top-level resources that rsc-pattern selects.
func (c *converter) matching(e *element) (out []*resource) {
	pattern := e.Get("rsc-pattern")
	if pattern == "" || !c.spend(len(c.resources)*(1+len(pattern)/16)) {
		return nil
	}
	pattern, inverted := strings.CutPrefix(pattern, "!")
	re, err := regexp.CompilePOSIX(pattern)
	if err != nil {
		c.tellAll(e, convert.Missing, "rsc-pattern is not a valid regular expression")
		return nil
	}
	for _, id := range keys(c.resources) {
		if r := c.resources[id]; r.parent == nil && re.MatchString(id) != inverted {
			out = append(out, r)
		}
	}
	return out
}

// nodeScores reports a location constraint, and returns the score that it gives each node that it applies to.
func (c *converter) nodeScores(e *element, services []*service) map[*node]int {
	scores := map[*node]int{}
	how := "nodes of service " + convert.Quote(services[0].name) + ", in order of preference"
	if len(services) > 1 {
		how = "nodes of each service that it names, in order of preference"
	}
	if e.Child("rule") == nil {
		n := c.node(e.Get("node"))
		points, ok := score(e.Get("score"))
		switch {
		case n == nil:
			c.tellAll(e, convert.Missing, e.Get("node")+" is not a cluster node")
		case !ok:
			c.tellAll(e, convert.Missing, "its score is not a number")
			for _, s := range services {
				s.block(e, "the score of a location constraint is not a number, and it may be a ban")
			}
		default:
			scores[n] = points
			c.tell(e, convert.Carried, how)
		}
		return scores
	}
	for _, rule := range e.All("rule") {
		if rule = c.follow(rule); rule == nil {
			continue
		}
		rule.Get("role")
		points, ok := score(rule.Get("score"))
		if ok && points == -infinity && c.pingCheck(rule, services) || c.followsStandby(rule, services) {
			continue
		}
		var matches []*node
		for _, n := range c.nodes {
			holds, known := c.evaluate(rule, n)
			if ok = ok && known; holds {
				matches = append(matches, n)
			}
		}
		if !ok {
			c.tellAll(rule, convert.Missing, "the rule depends on the time or on a changing attribute, and the spec has no rules. Review nodes, or add a check")
			continue
		}
		for _, n := range matches {
			scores[n] = addScores(scores[n], points)
		}
		c.tell(rule, convert.Carried, how)
		for _, x := range rule.Children {
			c.handled[x] = true
			for _, n := range c.nodes {
				c.tell(n.attributes[x.Get("attribute")], convert.Otherwise, "rules were evaluated once with this value, to choose the nodes of services")
			}
		}
	}
	c.handled[e] = true
	return scores
}

// evaluate decides a rule that compares only node names and permanent node attributes.
func (c *converter) evaluate(rule *element, n *node) (holds, known bool) {
	or := strings.EqualFold(rule.Get("boolean-op"), "or")
	holds = !or
	for _, x := range rule.Children {
		attribute, want := x.Get("attribute"), x.Get("value")
		value, defined := n.attributes.value(attribute), n.attributes[attribute] != nil
		switch {
		case !c.spend(len(c.nodes)), x.Name != "expression", !oneOf(cmp.Or(x.Get("type"), "string"), "string"), cmp.Or(x.Get("value-source"), "literal") != "literal":
			return false, false
		case attribute == "#uname":
			value, defined = n.uname, true
		case attribute == "#kind":
			value, defined = "cluster", true
		case !slices.ContainsFunc(c.nodes, func(o *node) bool { return o.attributes[attribute] != nil }):
			return false, false
		}
		equal := defined && strings.EqualFold(value, want)
		result, ok := map[string]bool{"eq": equal, "ne": !equal, "defined": defined, "not_defined": !defined}[x.Get("operation")]
		if !ok {
			return false, false
		}
		if result == or {
			holds = or
		}
	}
	return holds, len(rule.Children) > 0
}

// pingCheck converts a rule that bans nodes from which the single host of a ping resource is unreachable.
func (c *converter) pingCheck(rule *element, services []*service) bool {
	if len(rule.Children) == 0 || !c.spend(len(c.primitives)) {
		return false
	}
	attribute := rule.Children[0].Get("attribute")
	i := slices.IndexFunc(c.primitives, func(r *resource) bool {
		return r.kind == kindPing && cmp.Or(r.params.value("name"), "pingd") == attribute
	})
	if i < 0 {
		return false
	}
	ping, unreachable, filler := c.primitives[i], false, "defined"
	reachable, _ := strconv.Atoi(cmp.Or(ping.params.value("multiplier"), "1")) // the attribute while one host replies
	if strings.EqualFold(rule.Get("boolean-op"), "or") {
		filler = "not_defined"
	}
	for _, x := range rule.Children {
		test := x.Get("operation")
		n, err := strconv.Atoi(x.Get("value"))
		zero := err == nil && (n <= 1 || x.Get("type") != "string") && (test == "eq" && n == 0 || test == "lte" && 0 <= n && n < reachable || test == "lt" && 0 < n && n <= reachable)
		if x.Name != "expression" || x.Get("attribute") != attribute || !zero && test != filler {
			return false
		}
		unreachable = unreachable || zero
	}
	hosts := strings.Fields(ping.params.value("host_list"))
	if !unreachable || len(hosts) != 1 {
		return false
	}
	for _, s := range services {
		if !slices.Contains(s.pings, ping) {
			s.pings = append(s.pings, ping)
		}
	}
	ping.checked = true
	c.tellAll(rule, convert.Otherwise, "a ping check of "+hosts[0]+", whose failure moves the service")
	return true
}
