package verify

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// Limits that the checks share with the daemon's alarms.
const (
	SlowFsync      = 10 * time.Millisecond // an election takes about eight syncs in sequence
	MaxClockOffset = 500 * time.Millisecond
	CertOverdue    = 29 // days; a certificate is renewed when 30 are left
)

// LowOnSpace reports whether a file system has less than 1 GiB and less than 10% free.
func LowOnSpace(bytes uint64, percent uint8) bool { return bytes < 1<<30 && percent < 10 }

const (
	day  = 24 * time.Hour
	warn = api.VerifyWarn
	fail = api.VerifyFail
)

func reachable(m *api.Member) bool { return m.State != api.MemberSilent && m.State != api.MemberDown }

// hasTwoSites is true for a cluster that may consist of a single node by design.
func hasTwoSites(s *Subject) bool {
	return slices.ContainsFunc(s.Nodes, func(n *Node) bool { return n.Remote })
}

func addressOf(hostPort string) netip.Addr {
	if at, err := netip.ParseAddrPort(hostPort); err == nil {
		return at.Addr()
	}
	addr, _ := netip.ParseAddr(hostPort) // the zero address matches nothing
	return addr
}

// interfaceWith returns the interface that has an address, or nil.
func interfaceWith(all []Interface, addr netip.Addr) *Interface {
	for i := range all {
		if slices.ContainsFunc(all[i].Prefixes, func(p netip.Prefix) bool { return p.Addr() == addr }) {
			return &all[i]
		}
	}
	return nil
}

// twins names the other nodes for which a value is the same as for this one.
func (s *Subject) twins(of func(*Host) Fact[string]) (names []string) {
	own := need(s, of(&s.Node.Host))
	for _, n := range s.Nodes {
		if other := of(&n.Host); n != s.Node && other.Known && other.Value == own {
			names = append(names, n.Name)
		}
	}
	return names
}

var memberChecks = []Check{
	{"member.reachable", "Every member is reachable", "check power, network and the daemon on that member", Monitored, eachMember, func(s *Subject) Result {
		return failIf(!reachable(s.Member), "%s is unreachable", s.Member.Name)
	}},
	{"member.quorum", "The cluster has a quorum", "restore contact with the unreachable voters", Monitored, theCluster, func(s *Subject) Result {
		v := s.Status.Cluster.Votes
		return failIf(!s.Status.Cluster.Quorum, "there is no quorum: %d of %d voters are reachable", v.Heard, v.Total)
	}},
	{"member.quorum-margin", "The quorum survives the loss of any one member", "bring the unreachable voters back, or add a witness (hanode token create --role witness)", Monitored, theCluster, func(s *Subject) Result {
		v := s.Status.Cluster.Votes
		return failIf(v.Heard <= v.Needed, "one more failure loses the quorum (reachable voters: %d, needed: %d)", v.Heard, v.Needed).onlyWarnIf(v.Total == 1 && hasTwoSites(s))
	}},
	{"member.can-vote", "No voter reports a stalled Raft log", "check the disk that holds the state directory", Monitored, theCluster, fromAlarms(fail, alarm.CannotVote)},
	{"member.odd-votes", "The number of voters is odd", "add a witness, or set vote = false on one node", Advisory, theCluster, func(s *Subject) Result {
		n := s.Status.Cluster.Votes.Total
		return warnIf(n%2 == 0, "%d voters tolerate no more failures than %d", n, n-1)
	}},
	{"member.joined", "No member is still joining", "check the log of that member", Advisory, eachMember, func(s *Subject) Result {
		return warnIf(s.Member.State == api.MemberJoining, "%s has not caught up with the Raft log, and cannot vote yet", s.Member.Name)
	}},
	{"member.healthy", "No member reports itself as unhealthy", "check the load, the hypervisor and the disk of that member", Monitored, eachMember, func(s *Subject) Result {
		return warnIf(s.health().Unhealthy != "", "%s", s.health().Unhealthy)
	}},
	{"member.drained", "No node has been drained for more than a day", "run hanode member undrain NODE", Advisory, eachMember, func(s *Subject) Result {
		o := s.Member.Operator
		return warnIf(s.Member.State == api.MemberDrained && (o == nil || s.Now.Sub(o.Since.Time) > day), "%s is drained and cannot take over any service", s.Member.Name)
	}},
	{"member.witness-placement", "No witness runs on the machine of a node", "move the witness to a third machine (hanode member replace)", Advisory, eachNode, func(s *Subject) Result {
		own := need(s, s.Node.Host.Interfaces)
		return each(s, s.Status.Members, func(m *api.Member) Result {
			at := addressOf(m.Advertise)
			return failIf(m.Role == "witness" && !at.IsLoopback() && interfaceWith(own, at) != nil, "witness %s runs on this machine, so one failure takes two votes", m.Name)
		})
	}},
	{"member.separate-kernels", "No two nodes are containers on one machine", "run each node on its own machine", Advisory, eachNode, func(s *Subject) Result {
		others := s.twins(func(h *Host) Fact[string] { return h.Kernel[BootID] })
		return warnIf(len(others) > 0, "the node shares its running kernel with %s, so they fail together", list(others))
	}},
	{"member.machine-id", "Each node has its own machine ID", "on the clone, remove /etc/machine-id and run systemd-machine-id-setup", Advisory, eachNode, func(s *Subject) Result {
		others := s.twins(func(h *Host) Fact[string] { return h.MachineID })
		return warnIf(len(others) > 0, "the machine ID is the same as on %s, so DHCP leases and generated MAC addresses can collide", list(others))
	}},
	{"member.version", "All members run the same version", "complete the upgrade; see hanode upgrade status", Advisory, theCluster, func(s *Subject) Result {
		versions := map[string]bool{}
		for _, m := range s.Status.Members {
			versions[m.Version] = true
		}
		return warnIf(len(versions) > 1, "the members run different versions: %s", list(slices.Sorted(maps.Keys(versions))))
	}},
	{"member.feature-level", "The last upgrade has been finished", "run hanode upgrade finish", Advisory, theCluster, func(s *Subject) Result {
		if u := need(s, s.Upgrade); u != nil {
			return warnIf(u.Level < u.Known, "the cluster is at feature level %d, but all members support level %d", u.Level, u.Known)
		}
		return pass
	}},
	{"member.restarted", "Each daemon runs its installed executable", "restart the daemons in the sequence that hanode upgrade status shows", Monitored, eachMember, func(s *Subject) Result {
		return warnIf(s.health().OldCode, "the executable was replaced after the daemon started")
	}},
	{"member.profile", "Each member can sustain the timing profile", "reduce the load on that member, or choose a slower profile", Monitored, eachMember, func(s *Subject) Result {
		if h := s.health(); h.Unfit != "" || h.Lateness > 0 {
			return warnIf(h.Unfit != "", "%s", h.Unfit)
		}
		return skip("the member has not measured its timers yet")
	}},
	{"member.realtime", "Each daemon has real-time scheduling", "set LimitRTPRIO=20 in the unit, or give the container CAP_SYS_NICE", Monitored, eachMember, func(s *Subject) Result {
		return warnIf(!s.health().Realtime, "the daemon has normal priority, so a busy machine can delay its lease renewals")
	}},
	{"member.log-latency", "The Raft log is synced within 10 ms (p99)", "move the state directory to a faster or less busy disk", Monitored, eachMember, func(s *Subject) Result {
		if d := s.health().Fsync; d > 0 {
			return warnIf(d > SlowFsync, "syncing the Raft log takes %s (p99), which delays failovers", human.Duration(d))
		}
		return skip("the member has not measured its disk yet")
	}},
	{"member.state-space", "Each state directory has free space", "free up disk space on that member", Monitored, eachMember, func(s *Subject) Result {
		h := s.health()
		if h.FreeBytes == 0 {
			return skip("the member has not reported its free disk space")
		}
		return failIf(LowOnSpace(h.FreeBytes, h.FreePercent), "only %s (%d%%) are free", human.Bytes(h.FreeBytes), h.FreePercent).onlyWarnIf(h.FreeBytes > 128<<20)
	}},
	{"member.log-store", "No Raft log is stalled, full or rolled back", "see hanode alarm list", Monitored, theCluster,
		fromAlarms(fail, alarm.StoreStalled, alarm.StoreDiskFull, alarm.StoreHopeless, alarm.SetBack)},
	{"member.certificates", "No member certificate is overdue for renewal", "run hanode cert renew", Monitored, theCluster, func(s *Subject) Result {
		certs := need(s, s.Certs)
		if certs == nil {
			return pass
		}
		return each(s, certs.Members, func(c *api.Cert) Result {
			if c.Until.IsZero() {
				return skip("%s has not reported its certificate", c.Member)
			}
			left := c.Until.Sub(s.Now)
			return failIf(left < CertOverdue*day, "the certificate of %s is valid only until %s", c.Member, c.Until.UTC().Format(time.DateOnly)).onlyWarnIf(left > 7*day)
		})
	}},
	{"member.authority-key", "At least two nodes have the key of the certificate authority", "copy ca.key to the state directory of a second node, with mode 0600", Advisory,
		theCluster.where("as a whole, if it has several nodes", func(s *Subject) bool { return s.Facts.Service == "" && len(eachNode.subjects(s.Facts)) > 1 }), func(s *Subject) Result {
			have := 0
			unknown := pass
			for _, n := range eachNode.subjects(s.Facts) {
				if need(n, n.Node.Host.CAKeyMode) != 0 {
					have++
				} else if n.unknown != "" {
					unknown = skip("%s", n.unknown)
				}
			}
			if have < 2 && unknown != pass {
				return unknown
			}
			return warnIf(have < 2, "ca.key is on %s; without it, no certificate can be renewed and no member can join", api.Counted(int64(have), "node"))
		}},
}

var clockChecks = []Check{
	{"clock.synchronized", "A time service keeps the clock synchronized", "install and enable chrony or systemd-timesyncd", Advisory, eachNode, func(s *Subject) Result {
		return warnIf(!need(s, s.Node.Host.ClockSynced), "the kernel reports that its clock is not synchronized")
	}},
	{"clock.offset", "The clocks of the members differ by less than 500 ms", "check time synchronization on both members", Monitored, eachMember, func(s *Subject) Result {
		off := s.health().ClockOffset
		return warnIf(off.Abs() > MaxClockOffset, "the clock differs from that of %s by %s", s.Status.Node, human.Duration(off))
	}},
	{"clock.source", "The clock source does not depend on timer interrupts", "remove clocksource= from the kernel command line, or give the virtual machine a paravirtual clock", Advisory, eachNode, func(s *Subject) Result {
		source := need(s, s.Node.Host.Kernel[ClockSource])
		return failIf(source == "jiffies" || source == "refined-jiffies", "the clock source is %s, which loses time under load, and leases depend on it", source)
	}},
	{"clock.namespace", "The daemon uses the kernel's own CLOCK_BOOTTIME", "run the daemon outside the time namespace", Advisory, eachNode, func(s *Subject) Result {
		return warnIf(need(s, s.Node.Host.BootOffset), "the daemon runs in a time namespace that shifts CLOCK_BOOTTIME")
	}},
	{"clock.suspend", "The machine does not suspend when it is idle", "run systemctl mask sleep.target, and remove the setting", Advisory, eachNode, func(s *Subject) Result {
		setting := need(s, s.Node.Host.Suspends)
		return warnIf(setting != "", "the machine suspends automatically (%s)", setting)
	}},
}
