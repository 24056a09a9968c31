package node

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/conns"
)

// A program that starts only at a takeover needs its ports then. On which ones it listens its active sees, and tells in its status; the standby asks it, and looks
// whether another program has them.

// portsKnown is for how long the word of an active on the ports of a service is taken for good.
const portsKnown = time.Minute

// ports are those on which a service listens where it is active.
type ports struct {
	listens []conns.Listener
	at      cluster.Instant // when that was known last
	epoch   uint64          // of the tenure in which
}

// cold says whether the processes of a service run on its active alone, and can be told from those of others.
func (s *hosted) cold() bool {
	return len(s.Spec().Processes) > 0 && !s.Spec().Hot() && !s.RunsEverywhere() && s.Group.Cgroups()
}

// lookAtPorts looks who listens on this machine, and says whether somebody does on a port that a service needs.
func (n *Node) lookAtPorts(ctx context.Context) (clash bool) {
	all := slices.DeleteFunc(n.list(), func(s *hosted) bool {
		if s.cold() {
			return false
		}
		s.Needs.SetTaken("") // it may have been another one
		return true
	})
	if len(all) == 0 || n.simulated() {
		return false
	}
	n.learnPorts(ctx, all)
	found, err := conns.Listeners()
	if err != nil {
		n.log.Debug("cannot check whether the ports of the services are free", "err", err)
		return false
	}
	udp, _ := conns.UDPListeners() // without udp_diag, only TCP ports are compared
	found = append(found, udp...)
	for _, s := range all {
		own := s.CgroupIDs()
		var mine, others []conns.Listener
		for _, l := range found {
			switch {
			case own[l.Cgroup]:
				mine = append(mine, l)
			case l.Cgroup != 0:
				others = append(others, l)
			}
		}
		was := s.knownPorts()
		if s.IsActive() {
			s.Needs.SetTaken("")
			if l := lasting(exclusive(mine, others), s.Spec()); len(l) > 0 { // it may only just start
				was = ports{l, n.m.Now(), uint64(s.Epoch())}
				s.ports.Store(&was)
			}
		} else {
			why := taken(was.listens, others)
			if why != "" {
				why = taken(was.listens, n.withoutApart(s, others))
			}
			s.Needs.SetTaken(why)
			clash = clash || why != ""
		}
	}
	return clash
}

// withoutApart removes the listeners of the services that never share a node with s.
func (n *Node) withoutApart(s *hosted, all []conns.Listener) []conns.Listener {
	for _, other := range n.list() {
		if plan.Apart(s.Spec(), other.Spec()) && !other.Spec().Hot() {
			cgroups := other.CgroupIDs()
			all = slices.DeleteFunc(all, func(l conns.Listener) bool { return cgroups[l.Cgroup] })
		}
	}
	return all
}

// learnPorts asks the active nodes for the ports of the services, unless they are known. Those of a service at the
// other site come from the last survey.
func (n *Node) learnPorts(ctx context.Context, all []*hosted) {
	unsure, served := map[string][]*hosted{}, n.servedElsewhere() // by the node that knows
	for _, s := range all {
		was := s.knownPorts()
		if by, ok := served[s.No]; ok && (was.epoch != by.epoch || n.m.Now().Sub(was.at) >= portsKnown) {
			unsure[by.node] = append(unsure[by.node], s)
		} else if v := n.operator.Reporter.Surveyed(s.Name); v.State == api.SiteAway && v.Serving != nil {
			if l := parseListeners(v.Serving.Listens, v.Serving.ListensUDP); len(l) > 0 {
				s.ports.Store(&ports{listens: l})
			}
		}
	}
	for node, those := range unsure {
		st := n.operator.Reporter.StatusOf(ctx, node)
		for _, s := range those {
			if st == nil || st.Service(s.Name) == nil || st.Service(s.Name).Active != node {
				continue
			}
			sv := st.Service(s.Name)
			p := ports{parseListeners(sv.Listens, sv.ListensUDP), n.m.Now(), sv.Epoch}
			if len(p.listens) == 0 && time.Since(sv.Since.Time) < portsKnown {
				continue // it has not looked yet
			}
			s.ports.Store(&p)
		}
	}
}

func parseListeners(tcp, udp []string) (out []conns.Listener) {
	for i, text := range slices.Concat(tcp, udp) {
		if l, err := conns.ParseListener(text); err == nil {
			l.UDP = i >= len(tcp)
			out = append(out, l)
		}
	}
	return out
}

// tenant is another node on which a service is ready, with its epoch.
type tenant struct {
	node  string
	epoch uint64
}

// servedElsewhere are the services that are ready on other nodes. One look for all of them keeps the loop free for leases.
func (n *Node) servedElsewhere() map[cluster.ServiceNo]tenant {
	return member.Ask(n.m, func(c *decide.Core) map[cluster.ServiceNo]tenant {
		out := map[cluster.ServiceNo]tenant{}
		view := c.View(n.m.Now(), time.Now().UnixMilli())
		for i := range c.State().Services {
			s := &c.State().Services[i]
			holder := s.Lock.Holder.Node
			if holder == c.Self() {
				continue
			}
			if look, ok := c.Look(view, s.No); ok && look.Facts.Reports[holder].Serving && look.Facts.Reports[holder].Ready {
				out[s.No] = tenant{c.State().MemberName(holder), uint64(s.Lock.Epoch)}
			}
		}
		return out
	})
}

// exclusive omits the UDP ports that a service does not need for itself: those that it shares with other programs, those of
// multicast discovery, and the range from which media servers pick a free port for each call.
func exclusive(mine, others []conns.Listener) []conns.Listener {
	const ssdp, mdns, llmnr, firstMedia = 1900, 5353, 5355, 10000
	return slices.DeleteFunc(mine, func(l conns.Listener) bool {
		return l.UDP && (l.Port >= firstMedia || l.Port == ssdp || l.Port == mdns || l.Port == llmnr || l.Addr.IsMulticast() || slices.ContainsFunc(others, l.Clashes))
	})
}

// lasting leaves out ports that a program got from the kernel: elsewhere it gets another one. One that a check asks was chosen.
func lasting(all []conns.Listener, spec *cluster.ServiceSpec) (out []conns.Listener) {
	from, to := 32768, 60999
	if b, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(b), &from, &to)
	}
	for _, l := range all {
		named := slices.ContainsFunc(spec.Checks, func(c cluster.CheckSpec) bool {
			return strings.Contains(c.Target+"/", ":"+strconv.Itoa(int(l.Port))+"/")
		})
		if port := int(l.Port); named || port < from || port > to {
			out = append(out, l)
		}
	}
	return out
}

// taken says which of the ports that a service needs other programs have here; "": none.
func taken(need, others []conns.Listener) string {
	for _, l := range need {
		if slices.ContainsFunc(others, l.Clashes) {
			if l.UDP {
				return fmt.Sprintf("another program is using UDP port %d (ss -ulnp sport = :%d)", l.Port, l.Port)
			}
			return fmt.Sprintf("another program is listening on port %d (ss -tlnp sport = :%d)", l.Port, l.Port)
		}
	}
	return ""
}

func (s *hosted) knownPorts() ports {
	if p := s.ports.Load(); p != nil {
		return *p
	}
	return ports{}
}

// listens is what the status of the active tells of a service.
func (s *hosted) listens(udp bool) (out []string) {
	for _, l := range s.knownPorts().listens {
		if l.UDP == udp {
			out = append(out, l.String())
		}
	}
	return out
}
