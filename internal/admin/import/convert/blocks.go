package convert

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// alerts writes an alert for each address of notification_email to which keepalived would write on any node.
func (s *service) alerts(u *unit) {
	names := map[string]string{} // of the alerts, by address
	for _, k := range s.order {
		n, on := s.nodes[k], false
		for _, w := range u.watched(k) {
			line := w.alert
			if line == nil {
				line = n.alerts
			}
			switch {
			case line == nil:
			case off(line):
				s.tell(line.At, NotNeeded, line.String(), "it is disabled")
			case len(n.mails) == 0:
				s.tell(line.At, NotNeeded, line.String(), "notification_email has no address")
			default:
				on = true
				s.tell(line.At, Otherwise, line.String(), "the alert blocks send email for the alarms of the service, not for every state change")
			}
		}
		if !on {
			continue
		}
		s.mailed[n] = true
		for _, line := range n.mails {
			if s.full(line.At, line.String()) {
				break
			}
			for _, to := range line.Words {
				s.alert(line, to, names)
			}
		}
	}
}

func (s *service) alert(line *statement, to string, names map[string]string) {
	kind, how, address := Carried, "", to
	if _, inside, ok := strings.Cut(to, "<"); ok {
		address = strings.TrimSuffix(inside, ">")
	}
	if !strings.Contains(address, "@") {
		address += "@localhost"
		kind, how = Otherwise, ", which sends email to "+printable(address)+" on the node that raises the alarm"
	}
	if name := names[address]; name != "" {
		s.tell(line.At, kind, to, "alert "+quote(name)+how)
		return
	}
	if s.badMail[address] || s.full(line.At, to) {
		return // it was reported for another service
	}
	name := s.label("alert", strings.Split(address, "@")[0])
	if s.add(line.At, kind, to, "alert "+quote(name)+how, "alert "+quote(name)+" {\nmail = "+quote(address)+"\n}") {
		names[address] = name
	} else {
		s.badMail[address] = true
	}
}

// balancer keeps keepalived's own part of IPVS: its checker runs on every node, as it does now.
func (w *writer) balancer() {
	const stays = "keepalived continues to manage IPVS: a service runs its checker on every node with /etc/keepalived/keepalived.conf, so keep that file"
	var at *statement
	for _, n := range w.nodes {
		own := n.ownAddresses()
		for _, s := range n.servers {
			if w.directRouting(s, own); at == nil {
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

// ownAddresses are the addresses of the nodes themselves, as far as the file names them.
func (n *node) ownAddresses() map[string]bool {
	own := map[string]bool{"127.0.0.1": true, "::1": true}
	for _, i := range n.instances {
		own[i.source] = i.source != ""
		for _, p := range i.peers {
			own[p] = true
		}
	}
	return own
}

// directRouting reports a virtual server whose real servers need its address on their loopback interface.
// hanode removes the address from every interface of a standby.
func (w *writer) directRouting(server *statement, own map[string]bool) {
	if ip, err := netip.ParseAddr(server.Arg(1)); len(w.addresses) == 0 || err == nil && !w.addresses[ip] {
		return
	}
	var direct []*statement
	onNode := false
	for _, s := range server.Block {
		onNode = onNode || s.Name() == "real_server" && own[s.Arg(1)]
		for _, l := range append([]*statement{s}, s.Block...) {
			if (l.Name() == "lb_kind" || l.Name() == "lvs_method") && (l.Arg(1) == "DR" || l.Arg(1) == "TUN") {
				direct = append(direct, l)
			}
		}
	}
	const effect = "hanode removes the virtual IP from every interface of a standby, including lo, so a real server there cannot answer. Move the real servers to other machines, or use NAT"
	for _, l := range direct {
		if onNode {
			w.tell(l.At, Missing, l.String(), "a real server is one of the nodes. "+effect)
		} else {
			w.tell(l.At, Otherwise, l.String(), "this works only if no real server is one of the nodes. "+effect)
		}
	}
}

func (w *writer) all() []int {
	out := make([]int, len(w.nodes))
	for k := range out {
		out[k] = k
	}
	return out
}

// idle reports the definitions that no service uses, and the settings for mail.
func (w *writer) idle() {
	for _, n := range w.nodes {
		for _, name := range slices.Sorted(maps.Keys(n.tracked)) {
			if c := n.tracked[name]; !c.used {
				w.tell(c.block.At, Missing, c.block.String(), "no instance tracks it, so keepalived does not use it either")
			}
		}
		for _, s := range n.users {
			if !w.usedUsers[s] {
				w.tell(s.At, NotNeeded, s.String(), "it does not apply to any check or hook. It affects only scripts that are defined after it and do not specify a user")
			}
		}
		if !w.mailed[n] {
			for _, s := range slices.Concat(n.mails, n.mailer) {
				w.tell(s.At, NotNeeded, s.String(), "keepalived sends no mail about an instance without smtp_alert and a recipient. For mail from hanode, write alert \"ops\" { mail = \"you@example.org\" }")
			}
			continue
		}
		for _, s := range n.mailer {
			switch {
			case s.Name() != "smtp_server":
				w.tell(s.At, Otherwise, s.String(), "hanode uses its own sender address, so update mail filters")
			case slices.Contains([]string{"127.0.0.1", "localhost"}, s.Arg(1)) && slices.Contains([]string{"", "25"}, s.Arg(2)):
				w.tell(s.At, NotNeeded, s.String(), "hanode sends email through the local mail server")
			default:
				w.tell(s.At, Otherwise, s.String(), "hanode sends email through 127.0.0.1:25. It is delivered only if each node runs a mail server that relays to this one")
			}
		}
	}
}
