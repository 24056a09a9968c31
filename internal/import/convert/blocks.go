package convert

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// vipsOf writes the addresses. What one node has and the preferred one lacks is carried, too.
func (s *service) vipsOf(u *unit, first []*instance) {
	seen := map[netip.Addr]bool{}
	for _, i := range append(slices.Clone(first), u.all()...) {
		for _, a := range i.addresses {
			if seen[a.prefix.Addr()] {
				if !slices.Contains(first, i) {
					s.tell(a.at, Carried, a.text, "the same address")
				}
				continue
			}
			seen[a.prefix.Addr()] = true
			s.vip(u, i, a)
		}
	}
}

// interfaces are those on which the nodes have an address.
func (u *unit) interfaces(ip netip.Addr) (out []string) {
	for _, i := range u.all() {
		for _, a := range i.addresses {
			if dev := a.on(i); a.prefix.Addr() == ip && !slices.Contains(out, dev) {
				out = append(out, dev)
			}
		}
	}
	return out
}

func (a *address) on(i *instance) string {
	if a.dev != "" {
		return a.dev
	}
	return i.dev
}

func (s *service) vip(u *unit, i *instance, a address) {
	ip := a.prefix.Addr()
	switch {
	case !ip.IsGlobalUnicast():
		s.tell(a.at, Missing, a.text, "link-local, loopback and multicast addresses do not move here. VRRP wants a link-local one for itself; if hosts have it as their router, give them a global one")
		return
	case s.addresses[ip.String()]:
		s.tell(a.at, Missing, a.text, "another service has this address")
		return
	case s.vips == cluster.MaxAddresses:
		s.tell(a.at, Missing, a.text, fmt.Sprintf("a service has at most %d addresses: give it to a service of its own, with requires = [%s]", cluster.MaxAddresses, quote(s.name)))
		return
	}
	kind, how, prefix := Carried, "", a.prefix
	devices := u.interfaces(ip)
	var keys []string
	if len(devices) == 1 {
		keys = append(keys, "interface = "+quote(devices[0]))
	} else {
		kind, how = Otherwise, ", on the interface that each node has in this network, because their names differ"
		if sized := s.sized(u, ip); sized.IsValid() {
			prefix = sized
		} else {
			bits := 24
			if ip.Is6() {
				bits = 64
			}
			prefix = netip.PrefixFrom(ip, bits)
			how += fmt.Sprintf(". The files do not say how long the network is: %d is assumed, correct it if that is wrong", bits)
		}
	}
	if a.virtual || i.virtual {
		keys = append(keys, `mac = "virtual"`)
	}
	block := "vip " + quote(prefix.String()) + " {}"
	if len(keys) > 0 {
		block = "vip " + quote(prefix.String()) + " {\n" + strings.Join(keys, "\n") + "\n}"
	}
	if s.add(a.at, kind, a.text, "vip "+quote(prefix.String())+how, block) {
		s.vips++
		s.addresses[ip.String()] = true
	}
}

// sized is an address as the first file says it that knows the length of its network.
func (s *service) sized(u *unit, ip netip.Addr) netip.Prefix {
	for _, i := range u.all() {
		for _, a := range i.addresses {
			if a.prefix.Addr() == ip && a.sized && !a.prefix.IsSingleIP() {
				return a.prefix
			}
		}
	}
	return netip.Prefix{}
}

// checks writes a check for each script, process and interface that is tracked on any of the nodes.
func (s *service) checks(u *unit) {
	seen := map[string]bool{}
	for _, k := range u.order(s.nodes) {
		var lists [3][]track
		for _, w := range u.watched(k) {
			lists[0], lists[1], lists[2] = append(lists[0], w.scripts...), append(lists[1], w.processes...), append(lists[2], w.interfaces...)
		}
		for n, kind := range []string{"", "process "} {
			for _, t := range lists[n] {
				if !seen[kind+t.name] {
					s.check(kind, k, t)
				}
				seen[kind+t.name] = true
			}
		}
		for _, t := range lists[2] {
			if seen["interface "+t.name] || s.full(t.at, t.name) {
				continue
			}
			seen["interface "+t.name] = true
			name := s.label("check", "link-"+t.name)
			s.add(t.at, Otherwise, "track_interface "+t.name, "check "+quote(name)+": whether the interface has a link",
				"check "+quote(name)+" {\nexec = "+quoteList([]string{"/usr/bin/grep", "-qx", "1", "/sys/class/net/" + t.name + "/carrier"})+"\nfrom = [\"active\", \"standby\"]\n}")
		}
	}
}

// check writes the check of a script or process, as the node k has it. Other nodes may run another program for it.
func (s *service) check(kind string, k int, t track) {
	if s.full(t.at, t.name) {
		return
	}
	c := s.nodes[k].scripts[kind+t.name]
	if c == nil || c.command == nil {
		s.tell(t.at, Missing, t.name, "it is tracked, and nothing says which program that is")
		return
	}
	if t.reverse || c.reverse {
		s.tell(t.at, Missing, t.name, "it is reversed: here a check fails when its program fails")
		return
	}
	runs, how := make([][]string, len(s.nodes)), ""
	for n := range s.nodes {
		o := s.nodes[n].scripts[kind+t.name]
		if o == nil || o.command == nil {
			continue
		}
		o.used = true
		text, argv, rest := o.command.Command()
		argv = append(argv, rest...) // meant as its arguments, though keepalived leaves out what stands behind the quotes
		if o.process {
			argv = o.pgrep()
		}
		if runs[n], how = program(text, argv, o.user); n != k {
			s.tell(o.at, Carried, "vrrp_script "+t.name, "the check of that name")
		}
	}
	run, differ := s.together(runs)
	what := "exec = " + quoteList(run)
	if text, _, _ := c.command.Command(); !differ && devTCP.MatchString(text) {
		m := devTCP.FindStringSubmatch(text)
		what, how = "tcp = "+quote(m[1]+":"+m[2]), ""
	}
	if differ {
		how += ", with the program that each node has for it"
	}
	if c.weight != 0 && !t.weighted || t.weight != 0 {
		how += ". It has no weight here: when it fails, the service moves to a node where it does not"
	}
	fate := Carried
	if how != "" {
		fate = Otherwise
	}
	name := s.label("check", t.name)
	s.add(c.at, fate, "vrrp_script "+t.name, "check "+quote(name)+how, fmt.Sprintf("check %s {\n%s\nevery = \"%ds\"\ntimeout = \"%ds\"\nfailures = %d\nfrom = [\"active\", \"standby\"]\n}",
		quote(name), what, c.interval, c.timeout, c.fall))
}

// pgrep asks whether the process of a vrrp_track_process runs: by its name, or by its whole command line if it is given.
func (t *tracked) pgrep() []string {
	w := t.command.Words[1:]
	if len(w) == 1 && !t.params {
		return []string{"/usr/bin/pgrep", "-x", regexp.QuoteMeta(w[0][:min(len(w[0]), 15)])} // so much the kernel keeps
	}
	return []string{"/usr/bin/pgrep", "-xf", regexp.QuoteMeta(strings.Join(w, " "))}
}

// alerts writes an alert for each address of notification_email, if keepalived would write to it.
func (s *service) alerts(u *unit, k int) {
	n := s.nodes[k]
	var on *statement
	if g := u.groups[k]; g != nil {
		on = g.alert
	}
	for _, i := range u.per[k] {
		if i.alert != nil {
			on = i.alert
		}
	}
	if on == nil {
		on = n.alerts
	}
	if on == nil {
		return
	}
	s.tell(on.At, Carried, on.String(), "alerts of service "+quote(s.name))
	for _, m := range n.mails {
		if s.full(m.At, m.Name()) {
			continue
		}
		name := s.label("alert", strings.Split(m.Name(), "@")[0])
		s.add(m.At, Carried, m.Name(), "alert "+quote(name), "alert "+quote(name)+" {\nmail = "+quote(m.Name())+"\n}")
	}
}

// balancer keeps keepalived's own part of IPVS: its checker runs on every node, as it does now.
func (w *writer) balancer() {
	const stays = "IPVS stays keepalived's: a service runs its checker on every node, with this file as it is"
	var at *statement
	for _, n := range w.nodes {
		for _, s := range n.servers {
			if at == nil {
				at = s
				continue
			}
			w.tell(s.At, Otherwise, s.String(), stays)
		}
	}
	if at == nil {
		return
	}
	s := w.begin("lvs")
	const file = "/etc/keepalived/keepalived.conf"
	s.add(at.At, Otherwise, at.String(), stays, `process "keepalived" {
start = ["/usr/sbin/keepalived", "--dont-fork", "--check", "--log-console", "--use-file", "`+file+`"]
ready = "started"
}`)
	s.end(at.Name()+", "+at.At.String(), "nodes = "+quoteList(w.names(w.all()))+"\nrun = \"everywhere\"\n")
}

func (w *writer) all() []int {
	out := make([]int, len(w.nodes))
	for k := range out {
		out[k] = k
	}
	return out
}

// idle tells what stands in the files and did nothing.
func (w *writer) idle() {
	for _, n := range w.nodes {
		for _, name := range slices.Sorted(maps.Keys(n.scripts)) {
			c := n.scripts[name]
			if !c.used {
				w.tell(c.at, Missing, "vrrp_script "+c.name, "no instance tracks it: keepalived does not run it either")
			}
		}
		if len(n.mails) > 0 && n.alerts == nil && !slices.ContainsFunc(n.instances, func(i *instance) bool { return i.alert != nil }) &&
			!slices.ContainsFunc(n.groups, func(g *group) bool { return g.alert != nil }) {
			w.tell(n.mails[0].At, NotNeeded, "notification_email", "without smtp_alert keepalived writes to nobody. For mail from hanode: alert \"ops\" { mail = \"you@example.org\" }")
		}
	}
}
