package pacemaker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// relation is an order or colocation constraint between two resources. The resource then depends on first.
type relation struct {
	*element
	first, then *resource
	order       bool
	score       int    // of an order: infinity if it is mandatory
	promoted    bool   // it refers to the promoted role or the promote action of first
	standby     bool   // it refers to the unpromoted role of first
	stopsOnly   bool   // an order that says nothing about the start
	unsupported string // why it cannot be converted
}

// operand is a resource in a constraint, with its role or action.
type operand struct {
	*resource
	role string
}

// merges reports whether the relation puts both resources into one service.
func (rel *relation) merges() bool {
	single := func(r *resource) bool { return !slices.ContainsFunc(r.leaves, (*resource).everywhere) }
	return rel.binds() && single(rel.first) && single(rel.then)
}

// binds reports whether then can run only on a node that runs first.
func (rel *relation) binds() bool {
	return !rel.order && rel.score == infinity && rel.unsupported == "" && !rel.standby
}

// resolve returns the resources that an ID in a constraint stands for. It can name a resource, a tag or a template.
func (c *converter) resolve(constraint *element, id string) (out []*resource) {
	ids := []string{id}
	if tag := c.ids[id]; tag != nil && tag.Name == "tag" {
		ids = nil
		for _, ref := range tag.All("obj_ref") {
			ids = append(ids, ref.Get("id"))
		}
	}
	for _, id := range ids {
		switch t := c.ids[id]; {
		case c.resources[id] != nil:
			out = append(out, c.resources[id])
		case t != nil && t.Name == "template" && c.spend(len(c.primitives)):
			out = append(out, slices.DeleteFunc(slices.Clone(c.primitives), func(r *resource) bool { return r.template != t })...)
		case t != nil && t.Name == "primitive": // in a bundle
			c.tellAll(constraint, convert.Missing, "it refers to "+id+", which is not converted")
		default:
			c.dangling(constraint, id)
		}
		if !c.spend(len(out)) {
			return nil
		}
	}
	return out
}

// setMembers returns the resources of a resource_set.
func (c *converter) setMembers(constraint, set *element) (out []*resource) {
	c.handled[set] = true
	for _, ref := range set.All("resource_ref") {
		c.handled[ref] = true
		out = append(out, c.resolve(constraint, ref.Get("id"))...)
	}
	return out
}

// subjects returns the resources of a location or ticket constraint.
func (c *converter) subjects(e *element) (out []*resource) {
	for _, set := range e.All("resource_set") {
		out = append(out, c.setMembers(e, set)...)
	}
	if id := e.Get("rsc"); id != "" {
		out = append(out, c.resolve(e, id)...)
	}
	return out
}

func (c *converter) readConstraints() {
	for _, e := range c.config.Child("constraints").All("rsc_colocation", "rsc_order") {
		order, before := e.Name == "rsc_order", len(c.relations)
		operands := func(list []*resource, role string) (out []operand) {
			for _, r := range list {
				out = append(out, operand{r, strings.ToLower(role)})
			}
			return out
		}
		var previous []operand // of the previous set: those that the next set is tied to
		for _, set := range e.All("resource_set") {
			role := set.Get("role")
			if order {
				role = set.Get("action")
			}
			all := operands(c.setMembers(e, set), role)
			head, tail := all, all
			if !isFalse(set.Get("sequential")) && len(all) > 0 {
				apart, _ := score(cmp.Or(set.Get("score"), e.Get("score")))
				for i := 1; i < len(all) && c.work <= maxWork; i++ {
					from := i - 1
					if !order && apart < 0 { // Pacemaker separates all pairs, not only neighbors
						from = 0
					}
					c.addRelations(e, set, all[from:i], all[i:i+1])
				}
				head, tail = all[:1], all[len(all)-1:]
			}
			if order {
				c.addRelations(e, set, previous, head)
				previous = tail
			} else { // a colocated set depends on the set that follows it
				c.addRelations(e, set, tail, previous)
				previous = head
			}
		}
		switch {
		case e.Child("resource_set") != nil:
		case order:
			action := e.Get("first-action")
			c.addRelations(e, nil, operands(c.resolve(e, e.Get("first")), action), operands(c.resolve(e, e.Get("then")), cmp.Or(e.Get("then-action"), action)))
		default:
			c.addRelations(e, nil, operands(c.resolve(e, e.Get("with-rsc")), e.Get("with-rsc-role")), operands(c.resolve(e, e.Get("rsc")), e.Get("rsc-role")))
		}
		if len(c.relations) == before && !c.handled[e] {
			c.tellAll(e, convert.NotNeeded, "it does not relate any two resources")
		}
	}
}

func (c *converter) addRelations(e, set *element, firsts, thens []operand) {
	for _, first := range firsts {
		for _, then := range thens {
			if !c.spend(10 + len(first.leaves) + len(then.leaves)) {
				return
			}
			rel := &relation{element: e, first: first.resource, then: then.resource, order: e.Name == "rsc_order", promoted: isPromoted(first.role) || first.role == "promote"}
			if rel.order {
				rel.readOrder(set, first.role, then.role)
				if set == nil && first.clone() == nil && first.id == e.Get("first") && e.Get("require-all") != "" {
					c.add(c.at(e), convert.NotNeeded, "attribute require-all of "+describe(e), "it applies only to clones and sets")
				}
			} else {
				rel.readColocation(set, first.role, then.role)
			}
			c.relations = append(c.relations, rel)
		}
	}
}

func (rel *relation) readOrder(set *element, firstAction, thenAction string) {
	kind := strings.ToLower(cmp.Or(set.Get("kind"), rel.Get("kind")))
	if n, ok := score(cmp.Or(set.Get("score"), rel.Get("score"))); kind == "mandatory" || kind == "" && (!ok || n != 0) {
		rel.score = infinity
	}
	starts := func(action string) bool { return action == "" || action == "start" || action == "promote" }
	stops := func(action string) bool { return action == "stop" || action == "demote" }
	asymmetric := isFalse(rel.Get("symmetrical"))
	switch {
	case kind == "serialize":
		rel.unsupported = "hanode cannot serialize the actions of different services"
	case stops(firstAction) && stops(thenAction):
		rel.first, rel.then, rel.promoted = rel.then, rel.first, thenAction == "demote"
		rel.stopsOnly = asymmetric
	case !starts(firstAction) || !starts(thenAction):
		rel.unsupported = "hanode cannot order the start of one resource and the stop of another"
	}
}

func (rel *relation) readColocation(set *element, firstRole, thenRole string) {
	rel.score, _ = score(cmp.Or(set.Get("score"), rel.Get("score")))
	attribute := rel.Get("node-attribute")
	switch {
	case attribute != "" && attribute != "#uname":
		rel.unsupported = "hanode has no node attributes to colocate by"
	case oneOf(firstRole, "slave unpromoted") && rel.score > 0 && len(ofKind(rel.first.leaves, kindDatabase)) > 0:
		rel.standby = true
	case oneOf(firstRole, "slave unpromoted stopped") || oneOf(thenRole, "slave unpromoted stopped"):
		rel.unsupported = "hanode cannot place a service relative to a standby"
	case rel.score != infinity && rel.score != -infinity:
		rel.unsupported = "hanode has only mandatory colocation. Add requires or apart if this one should be mandatory"
	}
}

// relate reports the order, colocation and ticket constraints, and records the dependencies between services.
func (c *converter) relate() {
	for _, order := range []bool{false, true} { // an order between services needs their colocation
		for _, rel := range c.relations {
			if rel.order == order {
				f := c.relateOne(rel)
				c.tell(rel.element, f.kind, f.how)
			}
		}
	}
	for _, e := range c.config.Child("constraints").All("rsc_ticket") {
		for _, r := range c.subjects(e) {
			for _, p := range r.members() {
				p.service.block(e, "without its ticket, it could run at two sites at once")
			}
		}
		c.tellAll(e, convert.Missing, "booth tickets are not converted. See the guide on two sites")
	}
}

func (c *converter) relateOne(rel *relation) fate {
	firsts, thens := rel.first.members(), rel.then.members()
	if len(rel.first.leaves) == 0 || len(rel.then.leaves) == 0 {
		return missing("it refers to a group or a clone that contains no primitive")
	} else if len(firsts) == 0 || len(thens) == 0 {
		return notNeeded("it refers to a fence device, a connectivity check or a clone that the spec does not need")
	}
	first, then := firsts[len(firsts)-1], thens[0]
	a, b := first.service, then.service
	if a != b && (rel.score == infinity && !rel.stopsOnly || rel.standby) {
		a.dependents = append(a.dependents, dependent{b, rel.element})
	}
	if rel.unsupported != "" {
		return missing(rel.unsupported)
	}
	name := convert.Quote(b.name)
	switch {
	case rel.standby && a != b:
		b.reads = a
		return fate{convert.Otherwise, "readers in service " + name + ", which runs on the primary's node while no standby is current"}
	case rel.standby:
		return missing("other constraints require these resources to run on one node")
	case rel.stopsOnly && a == b:
		return fate{convert.Otherwise, "service " + name + " always stops in the reverse order of its start"}
	case rel.order && a == b:
		asymmetric := isFalse(rel.Get("symmetrical"))
		if then.kind == kindAddress || first.kind == kindAddress && then.kind != kindProcess || first.kind == kindProcess && then.replica != nil {
			return fate{convert.Otherwise, "service " + name + " always starts its volumes, disks and virtual IPs before its processes"}
		}
		if asymmetric || rel.score != infinity {
			return fate{convert.Otherwise, "the start order in service " + name + ", which is always mandatory and is reversed for a stop"}
		}
		return fate{convert.Carried, "the start order in service " + name}
	case rel.order && slices.Contains(b.requires, a):
		return fate{convert.Otherwise, "service " + name + " requires " + convert.Quote(a.name) + ", but it is not restarted with it"}
	case rel.order && b.reads == a:
		return fate{convert.Carried, "readers in service " + name}
	case rel.order && (rel.score != infinity || rel.stopsOnly):
		return missing("the only order between services is a mandatory start order. Add after to service " + name + " if it should wait")
	case rel.order && then.everywhere():
		return missing("a service that runs everywhere cannot wait for another with after")
	case rel.order && first.everywhere():
		b.requires = append(b.requires, a)
		return fate{convert.Otherwise, "service " + name + " requires " + convert.Quote(a.name) + " on its own node, and is not restarted with it"}
	case rel.order:
		if !slices.Contains(b.after, a) {
			b.after = append(b.after, a)
		}
		return fate{convert.Otherwise, "service " + name + " starts after " + convert.Quote(a.name) + ", but it is not restarted with it"}
	case a == b && rel.score == infinity:
		return fate{convert.Carried, "both resources are in service " + name}
	case a == b:
		return missing("other constraints require these resources to run on one node")
	case rel.score == infinity && (first.everywhere() || !then.everywhere()):
		if !slices.Contains(b.requires, a) {
			b.requires = append(b.requires, a)
		}
		return fate{convert.Carried, "requires in service " + name}
	case rel.score == infinity:
		if !then.promotable() { // which is a comment anyway, and of which the constraint may bind only one role
			b.block(rel.element, "it is a clone that may run only next to "+a.name)
		}
		return missing("a service that runs everywhere cannot follow one that runs on one node")
	case first.everywhere() || then.everywhere():
		return missing("a service that runs everywhere cannot be kept apart from another. List different nodes for them")
	}
	if !slices.Contains(b.apart, a) {
		b.apart = append(b.apart, a)
	}
	return fate{convert.Carried, "apart in service " + name}
}
