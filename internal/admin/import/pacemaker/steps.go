package pacemaker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// migrationSteps describes how to hand each service over, and how to copy the data of its volumes.
func (c *converter) migrationSteps() {
	var wait []string
	for _, s := range c.services {
		if s.blocked != "" {
			continue
		}
		c.steps = slices.Concat(c.steps, []Step{s.handover()}, s.initScriptSteps(), s.setup)
		if len(s.volumes)+len(ofKind(s.members, kindDatabase)) > 0 {
			wait = append(wait, "hanode wait "+s.name+" --for protected")
		}
	}
	if slices.ContainsFunc(c.services, func(s *service) bool { return s.blocked == "" }) {
		for _, r := range c.primitives {
			if r.everywhere() && (r.instead == ganeshaSuffices || r.instead == tgtdSuffices) {
				c.steps = append(c.steps, Step{"Stop " + oneLine(r.id) + ", whose port the new server needs.", []string{"pcs resource disable --wait " + shellWord(r.clone().id)}})
			}
		}
		c.steps = append(c.steps, Step{"Apply the spec.", append([]string{"hanode apply FILE"}, wait...)})
	}
}

// handover stops a service in Pacemaker, and copies its data.
func (s *service) handover() Step {
	var applications, storage []string
	for _, r := range s.members {
		switch id := shellWord(cmp.Or(r.clone(), r).id); {
		case r.kind == kindDRBD || r.kind == kindVolumeGroup && r.replica != nil:
			storage = append(storage, id)
		case !slices.Contains(applications, id):
			applications = append(applications, id)
		}
	}
	disable := func(ids []string) string { return "pcs resource disable --wait " + strings.Join(ids, " ") }
	commands := []string{disable(applications)}
	if len(s.volumes) == 0 {
		if len(ofKind(s.members, kindDatabase)) > 0 {
			return Step{fmt.Sprintf("Make sure that %s is the primary, because hanode starts %s from its data. Then stop it in Pacemaker.", s.nodes[0].name, s.name), commands}
		}
		return Step{"Stop " + s.name + " in Pacemaker.", commands}
	}
	for _, v := range s.volumes {
		commands = append(commands, v.copying...)
	}
	commands = append(commands, disable(storage))
	for _, v := range s.volumes {
		commands = append(commands, "hanode volume adopt "+s.name+"/"+v.name+" --from "+shellWord(v.dir))
	}
	return Step{fmt.Sprintf("Stop %s in Pacemaker, and copy its data once. Run this on %s, where DRBD must be Primary and UpToDate. Each node needs space for the data outside DRBD.",
		s.name, s.nodes[0].name), commands}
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
