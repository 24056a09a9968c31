package pacemaker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// migrationSteps describes how to hand each service over, and how to copy the data of its volumes.
func (c *converter) migrationSteps() {
	// Pacemaker stops what depends on a disabled resource.
	stranded, prerequisites := map[*resource][]*service{}, map[*service][]*relation{}
	for _, rel := range c.relations {
		thens := rel.then.members()
		if rel.score != infinity || rel.stopsOnly || len(thens) == 0 {
			continue
		}
		s := thens[0].service
		for _, r := range rel.first.leaves {
			stranded[r] = append(stranded[r], s)
		}
		if len(ofKind(thens, kindDRBD)) > 0 && len(ofKind(rel.first.leaves, kindDRBD)) < len(rel.first.leaves) {
			prerequisites[s] = append(prerequisites[s], rel)
		}
	}
	alsoStops := func(resources ...*resource) string {
		names, seen := map[string]bool{}, map[*service]bool{resources[0].service: true}
		for queue := slices.Clone(resources); len(queue) > 0; queue = queue[1:] {
			for _, s := range stranded[queue[0]] {
				if !seen[s] {
					if seen[s], queue = true, append(queue, s.members...); s.blocked != "" {
						names[oneLine(s.origin.id)] = true
					}
				}
			}
		}
		if len(names) == 0 {
			return ""
		}
		return " This also stops what was not converted and depends on it: " + strings.Join(keys(names), ", ") + ". Convert that first."
	}
	apply := []string{"hanode apply FILE"}
	for _, s := range c.services {
		if s.inSpec() {
			steps := s.handover(prerequisites[s])
			steps[0].What += alsoStops(s.members...)
			c.steps = slices.Concat(s.preflight, c.steps, steps, s.initScriptSteps(), s.setup)
			if len(s.volumes)+len(ofKind(s.members, kindDatabase)) > 0 {
				apply = append(apply, "hanode wait "+s.name+" --for protected")
			}
		} else if s.blocked != "" && len(s.nodes) > 0 && slices.ContainsFunc(s.members, func(r *resource) bool { return r.why == "" && r.kind != kindDRBD && r.kind != kindRedundant }) {
			steps := s.handover(prerequisites[s])
			if slices.ContainsFunc(s.members, func(r *resource) bool { return r.why != "" }) {
				steps[0].What += " The steps neither copy nor set up the resources that were not converted."
			}
			c.later = slices.Concat(s.preflight, c.later, steps, s.initScriptSteps(), s.setup)
		}
	}
	if !slices.ContainsFunc(c.services, (*service).inSpec) {
		return
	}
	for _, r := range c.primitives {
		if r.everywhere() && (r.instead == ganeshaSuffices || r.instead == ganeshaHasARoot || r.instead == tgtdSuffices) {
			for _, user := range c.primitives { // they need the server even without a constraint
				if oneOf(user.agent, map[fate]string{ganeshaSuffices: "exportfs", tgtdSuffices: "iSCSITarget"}[r.instead]) && user.service != nil && c.spend(1) {
					stranded[r] = append(stranded[r], user.service)
				}
			}
			c.steps = append(c.steps, Step{"Stop " + oneLine(r.id) + ", which the new server replaces." + alsoStops(r), []string{disable(shellWord(r.clone().id))}})
		}
	}
	c.steps = append(c.steps, Step{"Apply the spec.", apply})
}

func disable(ids ...string) string { return "pcs resource disable --wait " + strings.Join(ids, " ") }

// handover stops a service in Pacemaker, and copies its data. DRBD must stay Primary meanwhile, even if it has prerequisites among the applications.
func (s *service) handover(prerequisites []*relation) []Step {
	var applications, storage, groups []string
	isStorage := func(r *resource) bool { return r.kind == kindDRBD || r.kind == kindVolumeGroup && r.replica != nil }
	for _, r := range s.members {
		id := shellWord(cmp.Or(r.clone(), r).id)
		list := &applications
		if r.kind == kindVolumeGroup && isStorage(r) && slices.ContainsFunc(r.earlier(), func(p *resource) bool { return !isStorage(p) }) {
			groups = append(groups, shellWord(r.params.value("volgrpname", "vgname"))) // it stops with what precedes it
		} else if isStorage(r) {
			list = &storage
		}
		if !slices.Contains(*list, id) {
			*list = append(*list, id)
		}
	}
	if len(s.volumes) == 0 {
		what := "Stop " + s.name + " in Pacemaker."
		if len(ofKind(s.members, kindDatabase)) > 0 {
			what = fmt.Sprintf("Make sure that %s is the primary, because hanode starts %s from its data. Then stop it in Pacemaker.", s.nodes[0].name, s.name)
		}
		return []Step{{what, []string{disable(applications...)}}}
	}
	var before, after []string
	if len(prerequisites) > 0 {
		before, after = []string{"pcs resource unmanage " + strings.Join(storage, " ")}, []string{"pcs resource manage " + strings.Join(storage, " ")}
	}
	for _, rel := range prerequisites { // an unmanaged resource would keep those that are ordered before it from stopping
		if command := "pcs constraint delete " + shellWord(rel.Get("id")); rel.order && !slices.Contains(before, command) {
			before = append(before, command)
		}
	}
	commands := slices.Concat(s.checks, before, []string{disable(applications...)})
	if len(groups) > 0 {
		commands, after = append(commands, "vgchange -ay "+strings.Join(groups, " ")), append([]string{"vgchange -an " + strings.Join(groups, " ")}, after...)
	}
	var adoptions []string
	for _, v := range s.volumes {
		commands, adoptions = append(commands, v.copying...), append(adoptions, "hanode volume adopt "+s.name+"/"+v.name+" --from "+shellWord(v.dir))
	}
	steps := []Step{{fmt.Sprintf("Stop %s in Pacemaker, and copy its data once. Run this on %s, where DRBD must be Primary and UpToDate. Each node needs space for the data outside DRBD.",
		s.name, s.nodes[0].name), slices.Concat(commands, after, []string{disable(storage...)})}}
	for _, edit := range s.edits {
		steps = append(steps, Step{"On " + s.nodes[0].name + ", " + edit.What, edit.Commands})
	}
	last := &steps[len(steps)-1]
	last.Commands = append(last.Commands, adoptions...)
	return steps
}

// initScriptSteps makes systemd track the daemons of init scripts. A package that ships its own unit needs no override.
func (s *service) initScriptSteps() []Step {
	var commands []string
	for _, r := range s.members {
		if s.processes[r] && r.kind == kindProcess && oneOf(r.class, "lsb service upstart") {
			unit, dir := shellWord(r.unit()), shellWord("/etc/systemd/system/"+r.unit()+".d")
			commands = append(commands, "if systemctl -q is-enabled "+unit+"; then systemctl disable "+unit+"; fi", fmt.Sprintf(
				`if systemctl show -p SourcePath %s | grep -q init.d/; then mkdir -p %s && printf '[Service]\nRemainAfterExit=no\nGuessMainPID=yes\n' > %[2]s/init-script.conf; fi`, unit, dir))
		}
	}
	if commands == nil {
		return nil
	}
	return []Step{{"On every node of " + s.name + ", prepare the units of its init scripts. The guide on systemd units covers scripts that use su.",
		append(commands, "systemctl daemon-reload")}}
}
