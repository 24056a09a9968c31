package operator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// spec is the variable part of the service's block.
type spec struct {
	home        *site
	nodes       []string
	remote      bool
	remoteNodes []string // empty: all
	automatic   bool
	extra       []string // volumes after the first
}

const clusterBlock = "cluster {\n  profile = \"wan\"\n  max_failovers = 1000\n}\n"

func quoted(words []string) string { return `["` + strings.Join(words, `", "`) + `"]` }

func (s *scenario) specText(sp spec) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%sservice %q {\n  nodes = %s\n  cold_start_wait = \"5s\"\n", clusterBlock, service, quoted(sp.nodes))
	fmt.Fprintf(&b, "  volume \"data\" {\n    path = %q\n    journal_size = \"16MiB\"\n  }\n", volumePath)
	b.WriteString(sp.extraBlocks())
	if s.archived {
		b.WriteString(s.archiveBlocks())
	}
	b.WriteString(s.siteKeys(sp))
	fmt.Fprintf(&b, "  process \"writer\" {\n    start = %s\n    ready = \"started\"\n  }\n}\n", quoted([]string{s.Self, writerCommand, s.Dir}))
	return b.String() + s.frontBlock(sp)
}

// siteKeys give a service its second site, if the spec has one.
func (s *scenario) siteKeys(sp spec) string {
	if !sp.remote {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "  remote %q {\n", s.other(sp.home).name)
	if len(sp.remoteNodes) > 0 {
		fmt.Fprintf(&b, "    nodes = %s\n", quoted(sp.remoteNodes))
	}
	b.WriteString("  }\n")
	if sp.automatic {
		fmt.Fprintf(&b, "  site_failover = \"automatic\"\n  max_loss = %q\n  site_timeout = \"8s\"\n", maxLoss)
	}
	return b.String()
}

func (s *scenario) specFile(text string) string {
	path := filepath.Join(s.Dir, "spec.hcl")
	s.must(os.WriteFile(path, []byte(text), 0o644))
	return path
}

// hasReplica reports whether a spec gives a machine a replica.
func (sp spec) hasReplica(m *machine) bool {
	if m.site == sp.home {
		return slices.Contains(sp.nodes, m.name)
	}
	return sp.remote && (len(sp.remoteNodes) == 0 || slices.Contains(sp.remoteNodes, m.name))
}

// build makes two linked sites with a protected service. In a layout, the letters v and w are witnesses.
func (s *scenario) build(first situation) {
	s.paris, s.lyon = &site{"paris", 0}, &site{"lyon", 1}
	layouts := map[*site]string{s.paris: pick(s, []string{"a", "abw", "abw", "abe"}), s.lyon: pick(s, []string{"c", "c", "cdv"})}
	if first.needsStandby && layouts[s.paris] == "a" {
		layouts[s.paris] = "abw"
	}
	if s.chance(25) {
		s.arbiter = s.addMachine("x", &site{"arbiter", 2}, true)
		s.spec.automatic = s.chance(60)
	}
	s.note("paris: %s, lyon: %s, arbiter: %v, automatic site failover: %v", layouts[s.paris], layouts[s.lyon], s.arbiter != nil, s.spec.automatic)
	s.healNetwork()
	for _, at := range []*site{s.paris, s.lyon} {
		var machines []*machine
		for name := range strings.SplitSeq(layouts[at], "") {
			machines = append(machines, s.addMachine(name, at, name == "v" || name == "w"))
		}
		s.setUp("make the cluster "+at.name, func() bool { return s.found(machines) })
	}
	s.setUp("link the sites", s.link)
	if s.arbiter != nil {
		token := s.token(s.arbiter, "arbiter", "add", "pair", "--advertise", s.arbiter.address, "--data", s.arbiter.state())
		s.arbiter.member, s.arbiter.blank = true, false
		s.startDaemon(s.arbiter)
		s.setUp("join the arbiter", func() bool { return s.show(s.machine("a"), "site", "arbiter", "join", "--token", token).Exit == 0 })
	}
	s.spec.home, s.spec.nodes, s.spec.remote = s.paris, names(s.nodesAt(s.paris)), true
	s.setUp("apply the spec", func() bool { return s.show(s.machine("a"), "apply", s.specFile(s.specText(s.spec)), "--yes").Exit == 0 })
	s.setUp("start the service", func() bool { return s.serves(time.Second) })
	s.setUp("protect the service", s.healthy)
}

func (s *scenario) setUp(what string, try func() bool) {
	if !s.within(patience, time.Second, try) {
		s.must(errors.New("could not " + what))
	}
}

// found makes a new cluster of the machines that are blank. It continues where an earlier call has failed.
func (s *scenario) found(machines []*machine) bool {
	first := machines[0]
	if first.blank {
		s.powerOn(first)
		if s.show(first, "init", "--cluster", first.site.name, "--name", first.name, "--advertise", first.address, "--data", first.state()).Exit != 0 {
			return false
		}
		s.admit(first)
	}
	for _, m := range machines[1:] {
		if m.blank && !s.join(m, s.joinToken(first, m)) {
			return false
		}
	}
	return s.show(first, "apply", s.specFile(clusterBlock), "--yes").Exit == 0
}

func (s *scenario) joinToken(on, newcomer *machine) string {
	role := "node"
	if newcomer.witness {
		role = "witness"
	}
	return s.token(on, "token", "create", "--role", role)
}

func (s *scenario) join(m *machine, token string) bool {
	if token == "" {
		return false
	}
	s.powerOn(m)
	if !s.counted("join", s.show(m, "join", "--token", token, "--name", m.name, "--advertise", m.address, "--data", m.state(), "--timeout", "20s").Exit) {
		s.eraseState(m)
		return false
	}
	s.admit(m)
	return true
}

// admit starts a machine whose state directory has just been made.
func (s *scenario) admit(m *machine) {
	m.member, m.blank, m.retired = true, false, s.spec.home != nil && !s.spec.hasReplica(m)
	s.startDaemon(m)
	s.awaitDaemon(m)
	s.changed = time.Now()
}

func (s *scenario) link() bool {
	host, guest := s.console(s.paris), s.console(s.lyon)
	if host == nil || guest == nil {
		return false
	}
	token := s.token(host, "site", "invite", guest.site.name)
	if token == "" {
		return s.counted("site invite", 1)
	}
	s.counted("site invite", 0)
	s.linked = s.counted("site join", s.show(guest, "site", "join", "--token", token, "--timeout", "20s").Exit)
	for _, m := range s.machines {
		m.retired = m.retired && !(s.linked && s.spec.hasReplica(m))
	}
	return s.linked
}

// healthy reports whether the service is active, and all its replicas are in sync or following.
func (s *scenario) healthy() bool { return len(s.lagging()) == 0 && s.serves(time.Second) }

// lagging lists the replicas that the product does not report as in sync or following.
func (s *scenario) lagging() []*machine {
	active := s.active()
	sv, _, _ := s.status(active)
	var there siteStatus
	if far := s.runningAt(s.remote()); s.spec.remote && len(far) > 0 {
		s.ask(&there, far[0], "site", "status")
	}
	return s.all(func(m *machine) bool {
		follows := slices.ContainsFunc(there.Copies, func(c siteCopy) bool { return c.Node == m.name && c.State == "follows" })
		return m.replica() && m != active && !follows && !slices.Contains(sv.InSync, m.name)
	})
}
