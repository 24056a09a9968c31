package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

type upgradeOptions struct {
	ssh, plan           bool
	skipVerify          bool
	machines            []string
	pkg, binary, reason string
	timeout             time.Duration
}

func upgradeRunCmd(e *env) *cobra.Command {
	var o upgradeOptions
	cmd := &cobra.Command{
		Use:   "run --ssh [USER@ADDRESS | MEMBER=USER@MACHINE]...",
		Short: "Upgrade all members one at a time over SSH",
		Long: `Upgrades all members to the version of this binary, or to the version given by --package or
--binary. Members are upgraded one at a time, in the order of "hanode upgrade status". Services are
moved off each node before it restarts, and the upgrade continues only when every service is
protected again. The command stops at the first error and prints a remedy. Run it again to resume.

By default, SSH connects to each member's advertised address as the current user. An argument such
as admin@ADDRESS or NAME.example changes this for all members; ADDRESS and NAME are replaced with
each member's values. An argument such as b=admin@10.1.0.12 applies to one member.`,
		Example: "  hanode upgrade run --ssh\n  hanode upgrade run --ssh --package hanode_VERSION_amd64.deb\n  hanode upgrade run --ssh admin@ADDRESS w=pi@10.0.0.13",
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.machines = args
			return runUpgrade(ctx, e, o)
		}),
	}
	fl := cmd.Flags()
	fl.BoolVar(&o.ssh, "ssh", false, "connect to the members over SSH")
	fl.StringVar(&o.pkg, "package", "", "deb or rpm package to install; the witness package must be in the same directory")
	fl.StringVar(&o.binary, "binary", "", "hanode binary to install")
	fl.BoolVar(&o.plan, "plan", false, "show the plan without making changes")
	fl.BoolVar(&o.skipVerify, "skip-verify", false, skipVerifyHelp)
	fl.Bool("yes", false, "accepted for use in scripts; this command never prompts")
	fl.StringVar(&o.reason, "reason", "", "reason to record in the log")
	fl.DurationVar(&o.timeout, "timeout", time.Hour, "maximum time for the whole upgrade, including waiting for replicas to catch up")
	_ = cmd.MarkFlagRequired("ssh") // the flag was defined above
	cmd.MarkFlagsMutuallyExclusive("package", "binary")
	return cmd
}

// rollout is a version on its way through the cluster.
type rollout struct {
	upgradeOptions
	e       *env
	b       api.Backend
	version string
	began   time.Time
	steps   []*upgrading // in their order
	scratch *tempDirs
}

// upgrading is one member that gets the version.
type upgrading struct {
	name, role string
	machine    ssh.Machine
	cargo      *ssh.Manifest
	facts      *ssh.Facts
	place      ssh.Place
}

func runUpgrade(ctx context.Context, e *env, o upgradeOptions) error {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	b, hangUp := e.daemon()
	defer hangUp()
	r := rollout{upgradeOptions: o, e: e, b: b, began: time.Now(), scratch: new(tempDirs)}
	defer r.scratch.remove()
	st, err := calm(ctx, b, r.skipVerify)
	if err != nil {
		return err
	}
	if err := r.look(ctx, st); err != nil {
		return err
	}
	if o.plan {
		p := r.planned(ctx, st)
		return e.Print(p, func(w io.Writer) { ui.Plan(w, p, r.command(), e.Screen()) })
	}
	for _, m := range r.steps {
		if err := r.upgrade(ctx, m); err != nil {
			return err
		}
	}
	r.tidy(ctx, st)
	out := &api.Outcome{Text: "every member runs " + r.version, OutageMs: -1, ReadyMs: -1, TookMs: api.Ms(time.Since(r.began)), Next: api.List[string]{"hanode status"}}
	if now, err := api.OpUpgradeStatus.Get(ctx, b, api.None{}); err == nil && now.Known > now.Level {
		out.Next = api.List[string]{"hanode upgrade finish     once you are sure that you will not downgrade"}
	}
	return e.Print(out, func(w io.Writer) {
		ui.Outcome(w, out, e.Screen())
		e.Next(out.Next...)
	})
}

func (r *rollout) command() string {
	words := []string{"hanode upgrade run --ssh"}
	for _, m := range r.machines {
		words = append(words, ssh.Word(m))
	}
	for _, f := range []struct{ flag, value string }{{"--package", r.pkg}, {"--binary", r.binary}, {"--reason", r.reason}} {
		if f.value != "" {
			words = append(words, f.flag, ssh.Word(f.value))
		}
	}
	if r.skipVerify {
		words = append(words, "--skip-verify")
	}
	return strings.Join(words, " ")
}

func (r *rollout) tell(who, text string) {
	r.e.Progress()(api.Step{Text: text, Who: api.List[string]{who}, AtMs: api.Ms(time.Since(r.began))})
}

// look asks every machine at once, and finds all that stands in the way of any.
func (r *rollout) look(ctx context.Context, st *api.Status) error {
	var known []api.UpgradeMember
	for _, m := range st.Members {
		known = append(known, api.UpgradeMember{Name: m.Name, Role: m.Role, Version: m.Version})
	}
	node, err := r.newVersion(ctx, "node")
	if err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	if r.version = node.Version; r.version == "" {
		return api.Errorf(api.CodeUsage, "%s was built for %s: run this command on a machine with that architecture", node.File, node.Arch)
	}
	var found []api.Diagnostic
	say := func(who string, t ssh.Trouble) {
		found = append(found, api.Diagnostic{Severity: "error", Node: who, Text: t.Text, Do: t.Do})
	}
	if t := unready(st, r.skipVerify); t.Text != "" {
		say("", t)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, name := range api.UpgradeOrder(known, r.version, workloads(st)) {
		m := &upgrading{name: name, role: st.Member(name).Role}
		r.steps = append(r.steps, m)
		wg.Go(func() {
			troubles := r.lookAt(ctx, st, m)
			mu.Lock()
			defer mu.Unlock()
			for _, t := range troubles {
				say(m.machine.String(), t)
			}
		})
	}
	wg.Wait()
	if len(found) > 0 {
		err := api.Refusal("no member was upgraded", "nothing was changed", "")
		err.Problems = found
		return err
	}
	return nil
}

// calm returns the status of a cluster in which nothing is on its way: what has just been started or moved has a moment.
func calm(ctx context.Context, b api.Backend, skipVerify bool) (*api.Status, error) {
	st, err := decided(ctx, b)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_ = await(ctx, func() bool { // what stands in the way then is said with all else
		if now, err := b.Status(ctx, api.StatusQuery{}); err == nil {
			st = now
		}
		return unready(st, skipVerify).Text == ""
	})
	return st, nil
}

func workloads(st *api.Status) map[string]api.Workload {
	byNode := map[string]api.Workload{}
	for _, s := range st.Services {
		byNode[s.Active] = max(byNode[s.Active], api.WorkloadOf(len(s.Volumes)+len(s.Regions) > 0 || s.Replication != nil))
	}
	return byNode
}

func (r *rollout) lookAt(ctx context.Context, st *api.Status, m *upgrading) []ssh.Trouble {
	var err error
	if m.name != st.Node {
		if m.machine.To, err = machineOf(r.machines, *st.Member(m.name)); err != nil {
			return []ssh.Trouble{{Text: err.Error()}}
		}
	}
	if m.facts, err = m.machine.Look(ctx, membership.DefaultPort, nil); err != nil {
		return []ssh.Trouble{ssh.Explain(err)}
	}
	program := m.facts.Programs[ssh.Unit(m.role)]
	role := m.role
	if filepath.Base(program.Path) == ssh.Unit("node") { // a witness may be run by the program of a node
		role = "node"
	}
	if m.cargo, err = r.newVersion(ctx, role); err != nil {
		return []ssh.Trouble{{Text: err.Error()}}
	}
	if r.pkg == "" && r.binary == "" && program.Owner != "" && program.Version != r.version {
		if packed, err := repack(ctx, m.cargo, role, m.facts, r.scratch); err == nil { // otherwise Fits asks for --package
			m.cargo = packed
		}
	}
	m.place = ssh.Place{Name: m.name, Role: m.role, ClusterID: st.Cluster.ID, Arch: m.cargo.Arch, Size: m.cargo.Size, Version: r.version, Upgrade: true}
	if m.cargo.Kind != "program" {
		m.place.Package = m.cargo.Kind
	}
	out := m.facts.Fits(m.place)
	if !program.Running && len(out) == 0 {
		out = append(out, ssh.Trouble{Text: "systemd is not running " + ssh.Unit(m.role) + " on that machine", Do: "upgrade this member manually"})
	}
	return out
}

// newVersion is what a member of this role gets.
func (r *rollout) newVersion(ctx context.Context, role string) (*ssh.Manifest, error) {
	if r.binary == "" {
		return cargoFor(ctx, r.e.Version.Version, role, r.pkg)
	}
	m, err := ssh.Read(ctx, r.binary)
	if err != nil {
		return nil, err
	}
	if s := small(ctx, r.binary, m.Version, role); s != nil {
		return s, nil
	}
	return m, nil
}

// machineOf finds out how ssh is to reach a member: by its own word, else by the one for all, else at its address.
func machineOf(words []string, m api.Member) (string, error) {
	address := m.Advertise
	if m.ReachedAt != "" && slices.ContainsFunc(m.Links, func(l api.Link) bool { return l.Address == m.ReachedAt }) {
		address = m.ReachedAt // this node reaches it through NAT
	}
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return "", fmt.Errorf("%s advertises %q, which is not usable for SSH: specify %s=USER@MACHINE", m.Name, m.Advertise, m.Name)
	}
	to := "ADDRESS"
	for _, w := range words {
		name, machine, one := strings.Cut(w, "=")
		if one && name == m.Name {
			to = machine
			break
		} else if !one {
			to = w
		}
	}
	to = strings.NewReplacer("ADDRESS", at.Addr().String(), "NAME", m.Name).Replace(to)
	return to, ssh.Machine{To: to}.Check()
}

func (r *rollout) planned(ctx context.Context, st *api.Status) *api.Plan {
	p := &api.Plan{Order: "upgrade to " + r.version, Risk: api.NoReplicaAffected} // until a step moves a service
	services := slices.Clone(st.Services)                                         // where they are at each step
	forecasts := map[string]func(string) api.Forecast{}
	for _, m := range r.steps {
		for i := range services {
			s, home := &services[i], st.Services[i].Active
			if s.Active != m.name || s.Run == "everywhere" {
				continue
			}
			if forecasts[home] == nil {
				var risk api.Risk
				if forecasts[home], risk = drainForecasts(ctx, r.b, home); !risk.None() {
					p.Risk = risk
				}
			}
			step := api.Step{Text: "move " + s.Name + " to " + s.Standby, Who: api.List[string]{m.name, s.Standby}}
			if s.Standby == "" {
				step = api.Step{Text: "move " + s.Name + " to another node, from which it may have to move again", Who: api.List[string]{m.name}}
			}
			p.Steps = append(p.Steps, step)
			p.AddForecast(forecasts[home](s.Name))
			if s.Active, s.Standby = s.Standby, s.Active; len(s.Nodes) > 2 { // the cluster chooses its next standby
				s.Standby = ""
			}
		}
		p.Steps = append(p.Steps, api.Step{Text: "install, restart and wait until all services are protected", Who: api.List[string]{m.name}})
	}
	for i := range p.Steps {
		p.Steps[i].N, p.Steps[i].Of = i+1, len(p.Steps)
	}
	if p.MarkUnknownTimes(); len(p.Steps) == 0 {
		p.Warnings = []string{"every member runs " + r.version + " already"}
	}
	if len(p.Steps) > len(r.steps) && st.Cluster.FeatureLevel < cluster.LevelMachines {
		p.Warnings = append(p.Warnings, "the old version does not stop processes that were started through su - or runuser -l, so a move can leave them running on both nodes. "+
			"If a service is started that way, see \"Upgrading from a version without tracking\" in docs/concepts/fencing.md first")
	}
	return p
}

// upgrade gives one member the new version, with no service on it.
func (r *rollout) upgrade(ctx context.Context, m *upgrading) error {
	if err := r.ready(ctx, m.name, ""); err != nil {
		return err
	}
	if err := r.handOver(ctx, m); err != nil {
		return err
	}
	cargo := m.cargo.Cargo
	program := m.facts.Programs[ssh.Unit(m.role)]
	if program.Version == r.version {
		cargo = ssh.Cargo{} // somebody has installed it
	}
	if err := m.machine.Replace(ctx, cargo, program.Path, ssh.Unit(m.role), cli.NeedrestartRule, func(text string) { r.tell(m.name, text) }); err != nil {
		return r.stopped(m, told(err).Text)
	}
	if err := r.ready(ctx, m.name, r.version); err != nil {
		return err
	}
	if cargo.File != "" || program.Before {
		if err := m.machine.Forget(ctx, program.Path); err != nil {
			r.e.Say("note: cannot remove %s.previous on %s: %v", program.Path, m.name, err)
		}
	}
	return nil
}

// tidy removes what an earlier run has left on members that came back only after it had ended.
func (r *rollout) tidy(ctx context.Context, st *api.Status) {
	var wg sync.WaitGroup
	for _, m := range st.Members {
		if slices.ContainsFunc(r.steps, func(u *upgrading) bool { return u.name == m.Name }) {
			continue
		}
		machine := ssh.Machine{}
		if m.Name != st.Node {
			to, err := machineOf(r.machines, m)
			if err != nil {
				continue
			}
			machine.To = to
		}
		wg.Go(func() { _ = machine.Forget(ctx, "/usr/bin/"+ssh.Unit(m.Role)) }) // it harms nobody where it stays
	}
	wg.Wait()
}

// stopped is the end of a rollout at a member whose new version does not come up.
func (r *rollout) stopped(m *upgrading, why string) error {
	unit := ssh.Unit(m.role)
	program := m.facts.Programs[unit]
	restore := "mv " + program.Path + ".previous " + program.Path + " &&"
	if program.Version == r.version && !program.Before { // it was installed before this command ran, so no old program was saved
		restore = "install the previous version, and run"
	}
	return &api.Error{Code: api.CodeFailed, What: m.name + " did not restart with version " + r.version + "; the remaining members were not upgraded", Why: why,
		Do: "on " + m.name + ": journalctl -u " + unit + " -n 50. To roll back that member: " + restore + " systemctl restart " + unit + ". To resume the upgrade: " + r.command()}
}

// ready waits until a member runs a version ("": any), and nothing stands in the way of the next restart.
func (r *rollout) ready(ctx context.Context, name, version string) error {
	last := ""
	var t ssh.Trouble
	err := await(ctx, func() bool {
		st, err := r.b.Status(ctx, api.StatusQuery{})
		if err != nil {
			t = ssh.Trouble{Text: "the local daemon is not responding: " + err.Error()}
		} else if t = unready(st, r.skipVerify); t.Text == "" && version != "" && st.Member(name).Version != version {
			t = ssh.Trouble{Text: name + " has not yet reported version " + version}
		}
		if t.Text != "" && t.Text != last {
			r.tell(name, "waiting: "+t.Text)
		}
		last = t.Text
		return t.Text == ""
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return &api.Error{Code: api.CodeTimeout, What: "the upgrade timed out before the next restart", Why: t.Text, Do: strings.TrimPrefix(t.Do+"; then "+r.command(), "; then ")}
	}
	return err
}

// handOver moves every service off a member, each to its standby, and waits until they serve clients there.
func (r *rollout) handOver(ctx context.Context, m *upgrading) error {
	st, err := r.b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return err
	}
	reason := r.reason
	if reason == "" {
		reason = "upgrade of " + m.name + " to " + r.version
	}
	var results []chan error
	for _, s := range st.Services {
		if s.Active != m.name || s.Run == "everywhere" {
			continue
		}
		r.tell(m.name, "moving "+s.Name+" to its standby")
		result := make(chan error, 1)
		moving, done := context.WithCancel(ctx)
		go func() {
			defer done()
			result <- r.switchover(ctx, m.name, api.MoveRequest{Order: api.Order{Reason: reason, SkipVerify: r.skipVerify}, Service: s.Name})
		}()
		// The services move one after the other, but start in parallel.
		if await(moving, func() bool { return r.hasLeft(ctx, s.Name, m.name) }) == nil {
			results = append(results, result)
		} else if err = <-result; err != nil {
			break
		}
	}
	for _, result := range results {
		err = cmp.Or(err, <-result)
	}
	if err != nil {
		e := *api.AsError(err)
		e.Do = strings.TrimPrefix(e.Do+"; then "+r.command(), "; then ")
		return &e
	}
	return nil
}

func (r *rollout) hasLeft(ctx context.Context, service, node string) bool {
	now, err := r.b.Status(ctx, api.StatusQuery{})
	return err == nil && now.Service(service) != nil && now.Service(service).Active != node
}

// switchover repeats a request that is refused, because the standby may need another moment.
func (r *rollout) switchover(ctx context.Context, from string, move api.MoveRequest) (err error) {
	patience, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_ = await(patience, func() bool { // err has the last refusal
		if err = nil; !r.hasLeft(ctx, move.Service, from) {
			_, err = api.OpSwitchover.Call(ctx, r.b, move, func(api.Step) {})
		}
		return err == nil || api.AsError(err).Code != api.CodeRefused
	})
	return err
}
