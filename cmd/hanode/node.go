package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/witness"
)

func nodeCmd(e *env) *cobra.Command {
	return cli.Group("node", "Add and check nodes; also accepts the member commands", nodeAddCmd(e), nodeCheckCmd(e))
}

type nodeAddOptions struct {
	name, ssh, advertise, site, pkg, reason string
	links, reachedAt                        []string
	witness, replace, plan                  bool
	timeout                                 time.Duration
}

func nodeAddCmd(e *env) *cobra.Command {
	var o nodeAddOptions
	cmd := &cobra.Command{
		Use:   "add NAME --ssh USER@MACHINE",
		Short: "Add a node or witness to the cluster over SSH",
		Long: `Adds another machine to the cluster. The command installs hanode there, joins the cluster, starts
the daemon and verifies that all members can reach each other. It uses OpenSSH with your keys, agent
and configuration. A user other than root needs sudo on that machine.

All prerequisites are checked before anything is changed. If the command is interrupted, run it
again to resume. It leaves no temporary files on the machine.`,
		Example: "  hanode node add b --ssh root@10.0.0.12\n  hanode node add w --ssh root@10.0.0.13 --witness",
		Args:    cli.Args("NAME"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.name = args[0]
			return runNodeAdd(ctx, e, o)
		}),
	}
	fl := cmd.Flags()
	fl.StringVar(&o.ssh, "ssh", "", "SSH destination of the machine")
	fl.BoolVar(&o.witness, "witness", false, "add the machine as a witness, which votes but stores no service data")
	fl.StringVar(&o.advertise, "advertise", "", "address at which other members reach it, as IP or IP:PORT (default: its address in this node's network)")
	fl.StringArrayVar(&o.links, "link", nil, "additional address for a redundant network path (repeatable; default: one in each of this node's networks)")
	fl.StringArrayVar(&o.reachedAt, "reached-at", nil, witness.ReachedAtHelp)
	fl.StringVar(&o.site, "site", "", "location label; members with the same label are assumed to fail together")
	fl.StringVar(&o.pkg, "package", "", "install this deb or rpm package (default: a copy of this node's deb package, or else its binary)")
	fl.BoolVar(&o.replace, "replace", false, "replace the lost member that has the same name")
	fl.BoolVar(&o.plan, "plan", false, "show the plan without making changes")
	fl.Bool("yes", false, "accepted for use in scripts; this command never prompts")
	fl.StringVar(&o.reason, "reason", "", "reason to record in the log")
	fl.DurationVar(&o.timeout, "timeout", 5*time.Minute, "maximum time to wait")
	_ = cmd.MarkFlagRequired("ssh") // the flag was defined above
	return cmd
}

// newcomer is a machine on its way into the cluster.
type newcomer struct {
	nodeAddOptions
	machine  ssh.Machine
	cargo    *ssh.Manifest
	place    ssh.Place
	at       membership.Location // place.Addrs, with their public addresses
	facts    *ssh.Facts
	warnings []string
	scratch  *tempDirs
}

func runNodeAdd(ctx context.Context, e *env, o nodeAddOptions) error {
	n := newcomer{nodeAddOptions: o, machine: ssh.Machine{To: o.ssh}, scratch: new(tempDirs)}
	defer n.scratch.remove()
	if err := errors.Join(pki.CheckName(o.name), n.machine.Check()); err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	b, hangUp := e.daemon()
	defer hangUp()
	st, err := decided(ctx, b)
	if err != nil {
		return err
	}
	began := time.Now()
	step := func(text string) {
		e.Progress()(api.Step{Text: text, Who: api.List[string]{o.ssh}, AtMs: api.Ms(time.Since(began))})
	}
	if err := n.look(ctx, e, st); err != nil {
		return err
	}
	if o.plan {
		p := n.planned()
		if o.replace && st.Member(o.name) != nil {
			p.Risk = replacementRisk(ctx, b, o.name)
		}
		return e.Print(p, func(w io.Writer) { ui.Plan(w, p, n.command(), e.Screen()) })
	}
	for _, w := range n.warnings {
		e.Say("note: %s", w)
	}
	warn := func(text string) { step("note: " + text) }
	if err := n.join(ctx, b, step, warn); err != nil {
		return err
	}
	return n.proves(ctx, e, b, step)
}

// decided returns the status of a cluster that has a quorum. A daemon that has just been started has a moment to find it.
func decided(ctx context.Context, b api.Backend) (*api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	var st *api.Status
	var err error
	if late := await(ctx, func() bool {
		st, err = b.Status(ctx, api.StatusQuery{})
		return err != nil || st.Cluster.Quorum && st.Member(st.Node) != nil
	}); late != nil && err == nil {
		return nil, &api.Error{Code: api.CodeNoQuorum, What: "cannot add or upgrade members", Why: "the cluster has no quorum and is waiting for " + ui.Awaited(st), Do: "hanode status"}
	}
	return st, err
}

// command is what was typed, so that it can be given again.
func (n *newcomer) command() string {
	words := []string{"hanode node add", n.name, "--ssh", ssh.Word(n.ssh)}
	for _, f := range []struct{ flag, value string }{{"--advertise", n.advertise}, {"--site", n.site}, {"--package", n.pkg}, {"--reason", n.reason}} {
		if f.value != "" {
			words = append(words, f.flag, ssh.Word(f.value))
		}
	}
	for _, l := range n.links {
		words = append(words, "--link", ssh.Word(l))
	}
	for _, a := range n.reachedAt {
		words = append(words, "--reached-at", ssh.Word(a))
	}
	if n.witness {
		words = append(words, "--witness")
	}
	if n.replace {
		words = append(words, "--replace")
	}
	return strings.Join(words, " ")
}

// look finds everything that stands in the way, on both sides, and changes nothing.
func (n *newcomer) look(ctx context.Context, e *env, st *api.Status) error {
	role := "node"
	if n.witness {
		role = "witness"
	}
	var troubles []ssh.Trouble
	var err error
	if n.cargo, err = cargoFor(ctx, e.Version.Version, role, n.pkg); err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	own, err := ownAddresses(st)
	if err != nil {
		return api.Errorf(api.CodeFailed, "%v", err)
	}
	n.place = ssh.Place{Name: n.name, Role: role, ClusterID: st.Cluster.ID, Arch: n.cargo.Arch, Size: n.cargo.Size, Version: n.cargo.Version}
	known := st.Member(n.name)
	if err := n.lookThere(ctx, st, own[0].Port()); err != nil {
		return n.refused(ssh.Explain(err))
	}
	if have := n.facts.Programs[ssh.Unit(role)]; n.pkg == "" && have.Owner == "" && !have.Running {
		if packed, err := repack(ctx, n.cargo, role, n.facts, n.scratch); err != nil {
			n.warnings = append(n.warnings, fmt.Sprintf("%s gets only the program, which its package manager will not upgrade or remove, because %v. To install a package, use --package FILE", n.name, err))
		} else {
			n.cargo = packed
		}
	}
	if n.cargo.Kind != "program" {
		n.place.Package = n.cargo.Kind
	}
	if n.advertise != "" {
		if n.place.Addrs, err = membership.Addresses(n.advertise, n.links); err != nil {
			return api.Errorf(api.CodeUsage, "%v", err)
		}
	} else if n.place.Addrs = n.facts.Facing(own); len(n.place.Addrs) == 0 {
		troubles = append(troubles, ssh.Trouble{Text: "the machine has no address in this node's network", Do: "specify its address with --advertise IP; behind NAT, use --advertise PRIVATE-IP --reached-at PUBLIC-IP"})
	}
	if err := n.locate(); err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	joined := n.facts.Joined(n.place)
	if joined != nil && !slices.ContainsFunc(st.Members, func(m api.Member) bool { return m.NodeID == joined.NodeID }) {
		return n.refused(ssh.Trouble{Text: "the machine still has the state of " + joined.Name + ", which is no longer a member of this cluster",
			Do: member.WipeAdvice(joined.Role, joined.Cluster)})
	}
	if known != nil && joined == nil && !n.replace {
		do := "choose another name"
		if known.State == api.MemberSilent {
			do += ", or add --replace if that member is permanently lost"
		}
		troubles = append(troubles, ssh.Trouble{Text: "a member named " + n.name + " already exists on another machine", Do: do})
	}
	troubles = append(troubles, n.facts.Fits(n.place)...)
	if joined == nil {
		troubles = append(troubles, n.unreached(ctx)...)
	}
	if off := max(n.facts.Clock, -n.facts.Clock) - n.facts.ClockError; off > 500*time.Millisecond {
		n.warnings = append(n.warnings, fmt.Sprintf("the clock on %s is off by %s: check its time synchronization (leases are not affected)", n.name, human.Duration(n.facts.Clock)))
	}
	if len(troubles) > 0 {
		return n.refused(troubles...)
	}
	return nil
}

func (n *newcomer) refused(troubles ...ssh.Trouble) error {
	err := api.Refusal(n.name+" was not added", "nothing was changed", "")
	for _, t := range troubles {
		err.Problems = append(err.Problems, api.Diagnostic{Severity: "error", Node: n.ssh, Text: t.Text, Do: t.Do})
	}
	return err
}

// ownAddresses are those of this node, one for each link.
func ownAddresses(st *api.Status) ([]netip.AddrPort, error) {
	var id member.Identity
	if member.ReadIdentity(filepath.Join(dataDir, "identity.json"), &id) == nil && id.ClusterID == st.Cluster.ID {
		return id.Addrs()
	}
	m := st.Member(st.Node)
	if m == nil {
		return nil, fmt.Errorf("%s is not in the member list yet", st.Node)
	}
	a, err := netip.ParseAddrPort(m.Advertise)
	return []netip.AddrPort{a}, err
}

// walled finds a firewall towards the machine. Nobody listens there yet: a port that is open says so at once, one behind a wall says nothing.
func walled(ctx context.Context, to []netip.AddrPort) []ssh.Trouble {
	var out []ssh.Trouble
	for _, a := range to {
		c, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", a.String())
		if err == nil {
			c.Close()
		} else if !errors.Is(err, syscall.ECONNREFUSED) {
			out = append(out, ssh.Trouble{Text: fmt.Sprintf("this node cannot reach %v: %v", a, errors.Unwrap(err)), Do: fmt.Sprintf("open TCP and UDP port %d between all members", a.Port())})
		}
	}
	return out
}

func (n *newcomer) planned() *api.Plan {
	p := &api.Plan{Order: "add " + n.name + " (" + n.place.Role + ") at " + n.at.String(), Risk: api.NoReplicaAffected, Warnings: n.warnings}
	add := func(text string) { p.Steps = append(p.Steps, api.Step{Text: text, Who: api.List[string]{n.ssh}}) }
	if n.facts.Brings(n.place) {
		add(fmt.Sprintf("upload %s (%s)", n.upload(), human.Bytes(n.cargo.Size)))
	}
	if n.facts.Joined(n.place) == nil {
		add("test the ports in both directions and join the cluster")
	}
	add("install and start the daemon")
	add("verify that all members can reach it")
	for i := range p.Steps {
		p.Steps[i].N, p.Steps[i].Of = i+1, len(p.Steps)
	}
	return p
}

// upload names what the machine receives.
func (n *newcomer) upload() string {
	name := ssh.Unit(n.place.Role) + " " + n.cargo.Version
	if n.place.Package != "" {
		name += " as a package"
	}
	return name
}

// replacementRisk is what the removal of the old member of that name would lose.
func replacementRisk(ctx context.Context, b api.Backend, name string) api.Risk {
	out, err := api.OpMemberReplace.Call(ctx, b, api.MemberRequest{Order: api.Order{Plan: true}, Name: name}, func(api.Step) {})
	if err != nil || out.Plan == nil {
		return api.Risk{Verdict: api.RiskUnknown, Unknown: true, Text: "unknown: see hanode member replace " + name + " --plan"}
	}
	return out.Plan.Risk
}

// join has the cluster take the machine in, and starts it there.
func (n *newcomer) join(ctx context.Context, b api.Backend, step, warn func(string)) error {
	j := ssh.Joining{Warn: warn, Unit: ssh.Unit(n.place.Role), Needrestart: cli.NeedrestartRule, Joined: n.facts.Joined(n.place) != nil}
	j.UnitText = nodeService(dataDir).Text()
	if n.witness {
		j.UnitText = witness.Service(witness.Program, witness.DataDir).Text()
	}
	if !j.Joined {
		r := api.TokenRequest{Order: api.Order{Reason: n.reason}, Role: n.place.Role, TTLMs: api.Ms(n.timeout)}
		if n.replace {
			r.Replace = n.name
		}
		tok, err := api.OpTokenCreate.Get(ctx, b, r)
		if err != nil {
			return err
		}
		j.Token, j.Args = tok.Token, append([]string{"--name", n.name}, n.at.Flags()...)
		if n.site != "" {
			j.Args = append(j.Args, "--site="+n.site)
		}
	}
	cargo := ssh.Cargo{}
	if n.facts.Brings(n.place) {
		cargo = n.cargo.Cargo
		step("uploading " + n.upload())
	}
	took, err := n.machine.Join(ctx, cargo, j, step)
	switch {
	case err == nil:
		return nil
	case !took:
		return n.refused(told(err))
	}
	t := told(err)
	return &api.Error{Code: api.CodeFailed, What: n.name + " joined the cluster, but its daemon was not started", Why: t.Text,
		Do: "fix the problem and run " + n.command() + "; to undo the join, run hanode member remove " + n.name + " and delete " + stateDir(n.place.Role) + " on that machine"}
}

func stateDir(role string) string {
	if role == "witness" {
		return witness.DataDir
	}
	return dataDir
}

// told finds what a command of ours said by --json on the other machine.
func told(err error) ssh.Trouble {
	t := ssh.Explain(err)
	var f *ssh.Failure
	if errors.As(err, &f) {
		for _, l := range strings.Split(f.Said, "\n") {
			var said struct{ Error *api.Error }
			if json.Unmarshal([]byte(l), &said) == nil && said.Error != nil {
				t = ssh.Trouble{Text: strings.TrimSuffix(said.Error.What+": "+said.Error.Why, ": "), Do: said.Error.Do}
			}
		}
	}
	return t
}
