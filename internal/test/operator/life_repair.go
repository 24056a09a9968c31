package operator

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// restoreProtection does what the product's output says until the service runs, is protected, and has all replicas in sync.
func (l *life) restoreProtection() {
	var obstacle string
	began, nextRemedy := time.Now(), time.Now().Add(noticeTime)
	if !l.within(2*patience, time.Second/2, func() bool {
		var remedy func()
		if obstacle, remedy = l.obstacle(); remedy != nil {
			remedy()
		} else if obstacle != "" && time.Now().After(nextRemedy) {
			l.followStatus()
			nextRemedy = time.Now().Add(noticeTime/2 + time.Since(began)/5)
		}
		return obstacle == ""
	}) {
		kind := noWayForward
		if l.serves(time.Second) {
			kind = notProtected
		}
		l.violated(kind, "%v after all faults have ended and with all remedies tried, %s", 2*patience, obstacle)
	}
}

// obstacle says why the service is not protected. If the operator has caused that, it also returns how to undo it.
func (l *life) obstacle() (what string, undo func()) {
	on := l.active()
	sv, quorum, _ := l.status(on)
	next := l.wanted()
	for _, node := range slices.Sorted(maps.Keys(l.everNode)) { // only the listed nodes show their divergent sets
		if !slices.Contains(next.nodes, node) {
			next.nodes = append(next.nodes, node)
		}
	}
	switch {
	case !quorum:
		return on.name + " has no quorum", nil
	case l.uncertain != nil:
		return "the spec cannot be read", func() { l.resolveApply(on) }
	case !l.applied.exists:
		return "the service cannot be created", func() { l.insist(next) }
	case sv.State == "stopped" || sv.Operator.State == "stopped":
		return "the service cannot be started", func() { l.followRefusal(l.command(on, "service", "start", service).Stderr) }
	case len(next.nodes) > len(l.applied.nodes):
		next.volumes = l.applied.volumes
		return "the former nodes cannot be added", func() { l.insist(next) }
	case !l.serves(2 * time.Second):
		return "the service is down", nil
	case len(l.applied.volumes) > 0 && !slices.ContainsFunc(l.applied.volumes, func(v lifeVolume) bool { return v.mode != "async" }):
		next.volumes = slices.Clone(l.applied.volumes) // an adopted volume may need a switchover, which needs this change
		next.volumes[0].mode = "sync-on-fsync"
		return "the mode cannot be changed", func() { l.insist(next) }
	case sv.Active == on.name && len(sv.Volumes) > 0 && !slices.ContainsFunc(sv.Volumes, func(v volumeStatus) bool { return v.Mode != "async" }):
		return "the change of mode does not take effect", l.restart
	case len(l.adopted) > 0:
		return "the adopted volume cannot be added", func() { l.insist(next) }
	case slices.Contains(sv.ProtectionReasons, "start-failed"):
		return "the failed start cannot be cleared", func() { l.clearFailedStart(on) }
	case sv.Protection != "protected" || sv.Active != on.name:
		return "the service is " + sv.Protection, nil
	case slices.ContainsFunc(l.standbys(), func(m *machine) bool { return !slices.Contains(sv.InSync, m.name) }):
		return "only " + strings.Join(sv.InSync, ", ") + " are in sync", nil
	}
	l.stopped = false
	return "", nil
}

var (
	listFirstPattern = regexp.MustCompile(`list\s+(\w+)\s+first`)
	occupiedPattern  = regexp.MustCompile(`/srv/(\w+) is not empty.*?move the files out of the directory on (\w+)`)
	releasePattern   = regexp.MustCompile(` on (\w+): error: .*?hanode volume release ` + service + `/(\w+)`)
)

// insist applies a spec, and follows the remedies of its refusals. A discard gives up no write here, because the
// manual says that the other replicas then save their writes or are held.
func (l *life) insist(next lifeSpec) {
	listedFirst, impatient := set{}, l.chance(25)
	for res := l.tryApply(next); res.Exit != 0; res = l.tryApply(next) {
		listedFirst[next.nodes[0]] = true
		first := listFirstPattern.FindStringSubmatch(string(res.Stderr))
		circular := first != nil && listedFirst[first[1]] // each of two nodes has files that the other does not
		harmless := !l.applied.exists || strings.Contains(string(res.Stderr), "at risk: the restore points")
		if (first == nil || circular || impatient) && strings.Contains(string(res.Stderr), discardFlag) && harmless {
			if res = l.tryApply(next, discardFlag, service); res.Exit == 0 {
				l.count("confirmed discard: apply")
				return
			}
		}
		if l.clearMountPoint(res.Stderr) {
			return
		}
		if first == nil || circular {
			if len(commandsIn(string(res.Stderr))) > 0 || !l.release(res.Stderr) {
				l.followRefusal(res.Stderr)
			}
			return
		}
		l.count("remedy: list a node first")
		next.nodes = append(first[1:], slices.DeleteFunc(slices.Clone(next.nodes), func(node string) bool { return node == first[1] })...)
	}
}

// clearMountPoint moves away the files that a failed adoption has left where a volume is to be mounted, if a refusal asks for that.
func (l *life) clearMountPoint(text []byte) bool {
	advice := occupiedPattern.FindStringSubmatch(unwrap(string(text)))
	if advice == nil {
		return false
	}
	name, m := advice[1], l.machine(advice[2])
	found, err := readFiles(filepath.Join(m.srv(), name))
	l.must(err)
	moved := contents{name: found}
	writes, _ := moved.split(l.ledger.owed())
	if slices.ContainsFunc(writes, func(w *write) bool { return w.Node != operatorName }) {
		return false // only a fault can have put writes of the service there
	}
	l.shell(m, `mv "$0"/* "$(mktemp -d /srv/moved-XXXXXX)" && sync -f /srv`, mountPoint(name))
	l.movedOut = append(l.movedOut, moved)
	l.count("remedy: move files out of a mount point")
	return true
}

// release turns an added adopted volume into a plain directory again, if a refusal suggests that.
func (l *life) release(text []byte) bool {
	m := releasePattern.FindStringSubmatch(unwrap(string(text)))
	if m == nil || len(l.applied.volumes) == 0 || len(l.adopted) == 0 || l.adopted[0].name != m[2] ||
		l.command(l.machine(m[1]), "volume", "release", service+"/"+m[2], "--to", mountPoint(m[2])).Exit != 0 {
		return false
	}
	l.removed, l.adopted = append(l.removed, l.adopted[0]), l.adopted[1:]
	return true
}

func (l *life) followRefusal(text []byte) {
	if len(text) > 0 && !l.follow(nil, string(text)) {
		l.letRun(noticeTime)
		l.followStatus()
	}
}

// followStatus runs the remedy of the service, or else that of an alarm.
func (l *life) followStatus() {
	for _, m := range l.runningAt(l.paris) {
		var st status
		if json.Unmarshal(l.exec(m, "status", "--json").Stdout, &st) != nil || len(st.Services) == 0 {
			continue
		}
		if r := st.Services[0].Remedy; r != nil && !slices.Contains(r.VerifyOff, r.Node) {
			l.show(m, "status")
			if len(r.VerifyOff) > 0 {
				l.powerOff(l.all(func(m *machine) bool { return slices.Contains(r.VerifyOff, m.name) })...)
				l.letRun(noticeTime) // force is refused while they count as reachable
			}
			done := l.runRemedy(l.machine(r.Node), r.Command[1:])
			if l.endFaults(); done {
				return
			}
		}
		for _, a := range st.Alarms {
			if text := a.Text + ". " + a.Remedy; (a.Member == "" || a.Member == m.name) && len(commandsIn(text)) > 0 {
				if l.note("alarm %s on %s: %s", a.Code, m.name, text); l.follow(m, text) {
					return
				}
			}
		}
	}
}

// commandPattern matches the commands in a message that change the service or a replica.
var commandPattern = regexp.MustCompile(`hanode ((?:volume (?:resync|replace|connect)|service (?:start|clear)|switchover|failover|force|resume)\b` +
	`(?: (?:` + service + `|SERVICE)(?:/\w+)?)?(?: --(?:node|to|discard) \w+| --accept-loss)*)`)

func unwrap(text string) string { return strings.Join(strings.Fields(text), " ") }

func commandsIn(text string) (all [][]string) {
	for _, m := range commandPattern.FindAllStringSubmatch(unwrap(text), -1) {
		all = append(all, strings.Fields(m[1]))
	}
	return all
}

// follow runs the commands in a message until one succeeds. It fills in their placeholders for the node that sent it.
func (l *life) follow(from *machine, text string) bool {
	if from == nil {
		from = l.active()
	}
	first := l.wanted().volumes[0].name
	text = strings.NewReplacer("SERVICE", service, "VOLUME", first, "NODE", from.name).Replace(text)
	return slices.ContainsFunc(commandsIn(text), func(args []string) bool {
		if len(args) == 2 && args[0] == "volume" {
			args = append(args, service)
		}
		return l.runRemedy(from, args)
	})
}

// runRemedy confirms a discard if the plan asks for one. That gives up the writes that the named replica has and the
// running service does not, but only if the plan says that something is at risk.
func (l *life) runRemedy(on *machine, args []string) bool {
	if i := slices.Index(args, "--node"); i >= 0 {
		on = l.machine(args[i+1])
	}
	if i := slices.Index(args, discardFlag); i >= 0 {
		args = slices.Delete(args, i, i+2)
	}
	var named []*write
	if p, _, ok := l.plan(command{on: on, args: args}); ok && len(p.Discard) > 0 {
		inService, running := l.readService()
		if !running {
			return false
		}
		if args = append(args, discardFlag, service); !p.Risk.nothing() {
			_, missing := inService.split(l.ledger.owed())
			named, _ = l.readBacking(on, l.applied.volumes).split(missing)
		}
	}
	exit := l.command(on, args...).Exit
	if exit != exitRefused {
		l.waive(named, verb(args)+" "+discardFlag)
	}
	if exit == 0 {
		l.count("remedy: " + verb(args))
	}
	return exit == 0
}
