package convert

import (
	"fmt"
	"slices"
	"strings"
)

const notAtStart = "keepalived also ran it whenever a node started as backup. hanode runs nothing on a node that starts or returns as a standby"

// hooks writes a hook for each notify script: first those of each instance, then those of the sync group.
func (s *service) hooks(u *unit) {
	var names []string
	slots := map[string][]*watched{} // the same instance or group, by node
	for _, k := range s.order {
		for _, w := range u.watched(k) {
			name := fmt.Sprint(w.group, w.name)
			if !u.group || w.group {
				name = "" // its name may differ between the nodes
			}
			if slots[name] == nil {
				names, slots[name] = append(names, name), make([]*watched, len(s.nodes))
			}
			slots[name][k] = w
		}
	}
	written := map[string]string{} // names of hooks, by when and what they run
	for _, name := range names {
		ws := slots[name]
		s.hook(ws, s.begins(), "", written, "notify_master")
		s.hook(ws, s.begins(), "MASTER", written, "notify")
		s.hook(ws, "after-stop", "", written, "notify_backup", "notify_fault", "notify_stop")
		s.hook(ws, "after-stop", "BACKUP", written, "notify")
	}
}

// begins is the moment at which a service has become active: without an address nothing is announced.
func (s *service) begins() string {
	if s.vips == 0 {
		return "after-start"
	}
	return "after-announce"
}

// pick is the script of the first of the events that the block has. It reports the others.
func (s *service) pick(w *watched, events []string) (taken *command) {
	for _, event := range events {
		switch c := w.notify(event); {
		case c == nil:
		case c.refused != "":
			s.tell(c.line.At, Missing, c.label(), c.refused)
		case taken == nil:
			taken = c
		case slices.Equal(c.argv, taken.argv) && c.user == taken.user && c.group == taken.group:
			s.tell(c.line.At, Otherwise, c.label(), "the hook of "+taken.line.Name()+" runs the same command, but only on the node that was active")
		default:
			s.tell(c.line.At, Otherwise, c.label(), "this script is not run. hanode has a single event for a service that leaves a node, whatever the reason, and runs the script of "+
				taken.line.Name()+" for it. Add anything that must also happen after a failure or shutdown to that script")
		}
	}
	return taken
}

// hook writes the hook for the first of the events. ws are by node. state is what a generic notify script is told.
func (s *service) hook(ws []*watched, at, state string, written map[string]string, events ...string) {
	var all []*command
	runs, priority := make([]run, len(ws)), -1
	for _, k := range s.order {
		if ws[k] == nil {
			continue
		}
		kind := "GROUP"
		if !ws[k].group {
			if kind = "INSTANCE"; priority < 0 {
				priority = s.nodes[k].byName[ws[k].name].priority
			}
		}
		if c := s.pick(ws[k], events); c != nil {
			var more []string
			if state != "" {
				more = []string{kind, ws[k].name, state, fmt.Sprint(max(priority, 0))}
			}
			runs[k], all = c.run(more), append(all, c)
		}
	}
	if len(all) == 0 {
		return
	}
	r, differ := s.together(runs)
	first := all[0]
	id := at + "\n" + r.keys()
	name, repeated := written[id]
	if !repeated {
		if name = strings.ReplaceAll(first.line.Name(), "_", "-"); state == "BACKUP" {
			name += "-stop"
		}
		name = s.label("hook", name)
	}
	how := "hook " + quote(name) + " (at = " + quote(at) + ")"
	if differ {
		how += perNode
	}
	how += ". Unlike keepalived, hanode waits for it, and kills it after a minute"
	if at == "after-stop" {
		how += ". It does not run on a node that has crashed, so make anything that must not run on two nodes a process of the service"
	} else if s.vips == 0 {
		how += ". The service has no vip, and hanode cannot fence an address that this script moves"
	}
	if repeated {
		how += ". Another instance has the same command, which runs only once"
	} else if s.full(first.line.At, first.label()) || !s.add(first.line.At, Otherwise, first.label(), how, fmt.Sprintf("hook %s {\nat = %s\n%s\ntimeout = \"1m\"\n}", quote(name), quote(at), r.keys())) {
		for _, c := range all[1:] {
			s.tell(c.line.At, Missing, c.label(), "its hook could not be written")
		}
		return
	}
	written[id] = name
	for _, c := range all {
		s.tell(c.line.At, Otherwise, c.label(), how)
		s.remarks(c)
		if at == "after-stop" {
			s.leaving(c)
		}
	}
}

// leaving reports the events for which keepalived and hanode do not both run an after-stop script.
func (s *service) leaving(c *command) {
	say := func(kind Kind, how string) { s.tell(c.line.At, kind, c.label(), how) }
	switch event := c.line.Name(); {
	case event == "notify_fault" || event == "notify_stop":
		say(Otherwise, "it runs whenever the service leaves a node, also at a planned switchover, and never on a standby")
		return
	case event == "notify":
		say(Otherwise, "it is called with MASTER or BACKUP, never with FAULT or STOP, and its last argument is the same on all nodes")
	}
	if c.role != nil {
		say(Missing, fmt.Sprintf("it sets a replication role (%v). %s, so a node that crashed as master returns as a second master. Set the replica role at boot, in the database's configuration or a systemd unit", c.role, notAtStart))
	} else {
		say(Otherwise, notAtStart+". If the script prepares a standby, also run it at boot")
	}
}
