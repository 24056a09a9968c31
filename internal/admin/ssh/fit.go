package ssh

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/human"
)

// Place is what a machine is to become: a member of a cluster.
type Place struct {
	Name, Role string // node, witness
	ClusterID  string
	Addrs      []netip.AddrPort // one for each link
	Others     []netip.AddrPort // the members that it has to reach
	Arch       string           // what the program that is brought was built for, as Go calls it
	Size       int64            // of that program; 0: none is brought
	Package    string           // dpkg or rpm, if a package is brought; ""
	Version    string           // what is brought, or has to be there
	Upgrade    bool             // it has this place already, and is to run another version
}

// Unit is the name of the daemon's unit, and of its program in /usr/bin.
func Unit(role string) string {
	if role == "witness" {
		return "hanode-witness"
	}
	return "hanode"
}

// Joined returns what the machine is in this cluster already; nil: nothing.
func (f *Facts) Joined(p Place) *Membership {
	for i := range f.Members {
		if m := &f.Members[i]; m.ClusterID == p.ClusterID {
			return m
		}
	}
	return nil
}

// Brings says whether the program has to be brought: it is missing, has another version, or is to be replaced by a package. One that runs stays.
func (f *Facts) Brings(p Place) bool {
	have := f.Programs[Unit(p.Role)]
	return !have.Running && (have.Version != p.Version || p.Package != "" && have.Owner == "")
}

// What a member's state needs at once: the log, its reserve for a full disk, and room to work.
const (
	roomNode    = 256 << 20
	roomWitness = 32 << 20
	fewInodes   = 100
)

const maxSkew = 30 * time.Minute // beyond it no certificate is valid there

// Fits says everything that keeps a machine from taking a place. Nothing was changed until then.
func (f *Facts) Fits(p Place) []Trouble {
	var out []Trouble
	say := func(do, text string, args ...any) {
		out = append(out, Trouble{Text: fmt.Sprintf(text, args...), Do: do})
	}
	unit, joined := Unit(p.Role), f.Joined(p)
	if !f.Systemd {
		say("use your own process supervisor: run "+unit+" join, then "+unit+" run (see docs/guides/systemd.md)", "the machine is not running systemd")
	}
	if !Runs(f.Arch, p.Arch) {
		say("provide a package for that architecture with --package FILE", "the machine's architecture is %s, but the binary was built for %s", f.Arch, p.Arch)
	}
	if p.Package != "" && f.Packages != p.Package {
		say("provide a package for the machine's distribution, or omit --package", "cannot install the package because the machine does not use %s", p.Package)
	}
	f.elsewhere(p, joined, say)
	if joined == nil && p.Upgrade {
		say("specify the SSH destination of "+p.Name+": "+p.Name+"=USER@MACHINE", "the machine is not a member of this cluster")
	}
	if joined == nil && f.Remains != "" {
		say("rename the directory on that machine: mv "+f.Remains+" "+f.Remains+".broken", "%s contains leftover state from a member whose identity file is missing", f.Remains)
	}
	f.room(p, say)
	if off := max(f.Clock, -f.Clock) - f.ClockError; off > maxSkew {
		say("run timedatectl set-ntp true on that machine", "the machine's clock is off by %s, so it would reject the certificates", human.Duration(f.Clock.Round(time.Second)))
	}
	if have := f.Programs[unit]; have.Owner != "" && have.Version != p.Version && p.Package == "" {
		say("provide a package of this version with --package FILE", "%s %s is installed from the package %s, but this node runs %s", unit, known(have.Version), have.Owner, p.Version)
	}
	if len(f.Taken) > 0 && joined == nil && !f.Programs[unit].Running && len(p.Addrs) > 0 {
		say(fmt.Sprintf("stop that program (find it with ss -lntup sport = :%d), or choose another port with --advertise IP:PORT", p.Addrs[0].Port()),
			"port %d (%s) is already in use by another program", p.Addrs[0].Port(), strings.Join(f.Taken, ", "))
	}
	for _, a := range p.Addrs {
		if !slices.ContainsFunc(f.Addresses, func(h netip.Prefix) bool { return h.Addr() == a.Addr() }) {
			say("set --advertise to one of "+f.addresses()+"; behind NAT, add --reached-at "+a.Addr().String(), "the machine does not have the address %v", a.Addr())
		}
	}
	for _, o := range p.Others {
		if !f.Answered[o] {
			say(fmt.Sprintf("open TCP and UDP port %d between all members", o.Port()), "the machine cannot reach %v over TCP", o)
		}
	}
	return out
}

// elsewhere finds a machine that is a member already. A witness may serve many clusters.
func (f *Facts) elsewhere(p Place, joined *Membership, say func(do, text string, args ...any)) {
	if joined != nil {
		if joined.Name != p.Name || joined.Role != p.Role {
			say("choose another machine, or first run "+Unit(joined.Role)+" leave on that machine", "the machine is already %s %s of this cluster", joined.Role, joined.Name)
		}
		return
	}
	for _, m := range f.Members {
		if m.Role != "witness" || p.Role != "witness" {
			say("choose another machine, or first run "+Unit(m.Role)+" leave on that machine", "the machine is already %s %s of cluster %s", m.Role, m.Name, m.Cluster)
		}
	}
}

func (f *Facts) room(p Place, say func(do, text string, args ...any)) {
	state := int64(roomNode)
	if p.Role == "witness" {
		state = roomWitness
	}
	need := map[string]int64{"/usr/bin": 2 * p.Size, "/var/lib": state}
	if f.Joined(p) != nil {
		need["/var/lib"] = 0
	}
	for _, dir := range []string{"/usr/bin", "/var/lib"} {
		d := f.Disks[dir]
		want := need[dir]
		if want == 0 {
			continue
		}
		if other := map[string]string{"/usr/bin": "/var/lib", "/var/lib": "/usr/bin"}[dir]; f.Disks[other].Device == d.Device {
			want += need[other]
		}
		switch {
		case d.ReadsOnly:
			say("remount the file system read-write", "%s is not writable", dir)
		case d.Free < want:
			say("free up disk space on that machine", "not enough disk space: %s free in %s, %s needed", human.Bytes(d.Free), dir, human.Bytes(want))
		case d.Inodes >= 0 && d.Inodes < fewInodes:
			say("delete unneeded files on that machine", "not enough inodes: %d free in %s", d.Inodes, dir)
		}
	}
}

func known(version string) string {
	if version == "" {
		return "(unknown version)"
	}
	return version
}

func (f *Facts) addresses() string {
	var out []string
	for _, a := range f.Addresses {
		out = append(out, a.Addr().String())
	}
	return strings.Join(out, ", ")
}

// Facing are the addresses by which the machine meets a member that has these: one in the network of each of them, that by which ssh came first of all
// where there are several. Without any it is that of ssh.
func (f *Facts) Facing(member []netip.AddrPort) []netip.AddrPort {
	var out []netip.AddrPort
	add := func(a netip.Addr, port uint16) {
		if !slices.ContainsFunc(out, func(o netip.AddrPort) bool { return o.Addr() == a }) {
			out = append(out, netip.AddrPortFrom(a, port))
		}
	}
	for _, m := range member {
		var found netip.Addr
		for _, a := range f.Addresses {
			if a.Contains(m.Addr()) && a.Addr() != m.Addr() && (!found.IsValid() || a.Addr() == f.Reached) {
				found = a.Addr()
			}
		}
		if found.IsValid() {
			add(found, m.Port())
		}
	}
	if len(out) == 0 && len(member) > 0 && f.Reached.IsValid() && !f.Reached.IsLoopback() {
		add(f.Reached.Unmap(), member[0].Port())
	}
	return out
}
