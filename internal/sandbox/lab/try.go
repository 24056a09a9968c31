package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// Trial is a person's own spec, which fails over on this machine before there is a second one. The hosts have the names of its nodes, its addresses, and the programs
// and files of this machine, of which they change only a copy.
type Trial struct {
	Text []byte
	Out  io.Writer // progress and table
	Self []string  // as in Config; nil is this binary with the word "demo"

	// FromUnit writes the service block for a unit of this machine. nil: units have stand-ins.
	FromUnit func(unit string) (string, error)
}

// TrialReport is what a client saw.
type TrialReport struct {
	Verdict  string            `json:"verdict"` // pass, fail
	Nodes    []string          `json:"nodes"`
	StandIns map[string]string `json:"stand_ins"` // by service: why its programs do not run here
	Moves    []TrialMove       `json:"moves"`
	Problems []string          `json:"problems"`
}

// TrialMove is one service while one thing happened.
type TrialMove struct {
	What     string  `json:"what"` // node-dead, switchover
	Service  string  `json:"service"`
	Address  string  `json:"address,omitempty"` // "": it has none
	From     string  `json:"from"`
	To       string  `json:"to"`
	OutageMS float64 `json:"outage_ms"` // longest time without an answer on the address

	Decision *api.Decision `json:"decision,omitempty"` // as the new active explains the move
}

// mostTried is how many services are switched over one by one.
const mostTried = 8

// tryout is a running Trial.
type tryout struct {
	Trial
	*product
	spec    *cluster.Spec
	members []trialMember
	nets    []*network
	report  TrialReport
	dir     string // for the hosts' files; "": chooseDir decides
}

type trialMember struct {
	name, host string // in the spec, in the lab
	node       bool
	address    string // on the members' own network
}

// Try lets a node die under the services, and moves each as planned. The error says that it could not be tried.
func Try(ctx context.Context, c Trial) (TrialReport, error) {
	var notes []string
	c.Text, notes = c.withoutSystemd()
	for _, note := range notes {
		fmt.Fprintln(c.Out, note)
	}
	s, wrong := spec.Parse("spec", c.Text)
	if len(wrong) > 0 {
		return TrialReport{}, errors.New(wrong[0].What)
	}
	t := &tryout{Trial: c, spec: s, nets: networksOf(s), report: TrialReport{Verdict: "pass", StandIns: map[string]string{}, Moves: []TrialMove{}, Problems: []string{}}}
	if err := t.cast(); err != nil {
		return t.report, err
	}
	for i := range s.Services {
		if why := whyStandIn(&s.Services[i], isProgram, isUser); why != "" {
			t.standIn(s.Services[i].Name, why)
		}
	}
	err := t.open(ctx)
	if err == nil {
		err = t.play(ctx)
	}
	if t.product != nil {
		err = errors.Join(err, t.bed.world.Close())
	}
	if err == nil {
		t.print()
	}
	return t.report, err
}

// cast gives each member of the spec a host.
func (t *tryout) cast() error {
	add := func(name string, node bool) {
		if !slices.ContainsFunc(t.members, func(m trialMember) bool { return m.name == name }) {
			n := len(t.members) + 1
			t.members = append(t.members, trialMember{name, fmt.Sprintf("h%d", n), node, fmt.Sprintf("198.18.255.%d", n)})
		}
	}
	for i := range t.spec.Services {
		for _, n := range t.spec.Services[i].Nodes {
			add(n, true)
		}
	}
	for _, n := range slices.Sorted(maps.Keys(t.spec.Nodes)) {
		add(n, true)
	}
	for _, m := range t.members {
		t.report.Nodes = append(t.report.Nodes, m.name)
	}
	switch {
	case len(t.members) < 2:
		return errors.New("cannot test failover because the services have fewer than two nodes")
	case len(t.members) > 8:
		return fmt.Errorf("the spec has %d nodes, but a trial supports at most 8", len(t.members))
	case len(t.nets) > 6:
		return fmt.Errorf("the VIPs are in %d networks, but a trial supports at most 6", len(t.nets))
	}
	for _, w := range slices.Sorted(maps.Keys(t.spec.Witnesses)) {
		add(w, false)
	}
	if len(t.spec.Witnesses) == 0 {
		add("witness", false)
	}
	return nil
}

func (t *tryout) standIn(service, why string) {
	t.report.StandIns[service] = why
	fmt.Fprintf(t.Out, "%s: using a placeholder service because %s\n", service, why)
}

// open builds the hosts and the cluster.
func (t *tryout) open(ctx context.Context) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	if t.Self == nil {
		t.Self = []string{exe, "demo"}
	}
	if world.Privileged(t.Self) != world.Full {
		return errors.New("a trial requires root to run your programs in namespaces; use sudo hanode try FILE")
	}
	var names []string
	for _, m := range t.members {
		names = append(names, m.name)
	}
	fmt.Fprintf(t.Out, "Starting %s and a client in network namespaces. Each has a private copy of this machine's files.\n", strings.Join(names, ", "))
	dir := t.dir
	if dir == "" {
		if dir, err = chooseDir(); err != nil {
			return err
		}
	}
	w, err := world.Up(ctx, world.Config{Self: t.Self, Dir: dir, Links: 1 + len(t.nets)})
	if err != nil {
		return err
	}
	t.product = &product{bed: &bed{world: w}, daemons: map[string]int{}, started: map[string]time.Time{}}
	own := filepath.Join(dir, "hanode") // a host need not see where this program lies
	if err := installSelf(t.Self[0], own); err != nil {
		return err
	}
	t.hanode, t.witness, t.bed.self = own, own, append([]string{own}, t.Self[1:]...)
	for _, m := range append(slices.Clone(t.members), trialMember{name: "client", host: client}) {
		nics := []world.Nic{{Link: 0, Prefix: cmp.Or(m.address, "198.18.255.100") + "/24", MAC: trialMAC(0, m.host)}}
		for i, n := range t.nets {
			if m.node || m.host == client {
				nics = append(nics, world.Nic{Link: i + 1, Prefix: n.next().String(), MAC: trialMAC(i+1, m.host)})
			}
		}
		if _, err := w.Add(ctx, world.Spec{Name: m.host, Nics: nics, Client: m.host == client}); err != nil {
			return err
		}
	}
	return t.assemble(ctx)
}

func trialMAC(link int, host string) string {
	return fmt.Sprintf("02:77:00:00:%02x:%02x", link, int(host[len(host)-1]))
}

func installSelf(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o755)
}

// assemble makes the cluster, without services.
func (t *tryout) assemble(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	for i, m := range t.members {
		args := []string{"init", "--cluster", "trial"}
		if i > 0 {
			role := "witness"
			if m.node {
				role = "node"
			}
			token, err := t.tokenFor(ctx, role)
			if err != nil {
				return err
			}
			args = []string{"join", "--token", token}
			if !m.node {
				args = append([]string{"witness"}, args...)
			}
		}
		if err := t.boot(ctx, m); err != nil {
			return err
		}
		if _, err := t.command(ctx, m.host, append(args, "--name", m.name, "--data", t.dataDir(m.host), "--advertise", fmt.Sprintf("%s:%d", m.address, memberPort))...); err != nil {
			return err
		}
		if err := t.run(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// boot gives a host that was switched on its files.
func (t *tryout) boot(ctx context.Context, m trialMember) error {
	return t.bed.world.Host(m.host).OwnRoot(ctx)
}

func (t *tryout) run(ctx context.Context, m trialMember) error {
	if m.node {
		return t.startDaemon(ctx, m.host)
	}
	h := t.bed.world.Host(m.host)
	_, err := h.Spawn(ctx, world.Cmd{Argv: []string{t.hanode, "witness", "run", "--data", t.dataDir(m.host)}, Env: t.env(m.host), Log: h.Log("daemon")})
	return err
}

func (t *tryout) tokenFor(ctx context.Context, role string) (string, error) {
	out, err := t.command(ctx, t.members[0].host, "token", "create", "--role", role, "--json")
	if err != nil {
		return "", err
	}
	return tokenIn(out)
}

// play applies the spec, and lets things happen.
func (t *tryout) play(ctx context.Context) error {
	if err := errors.Join(t.sow(ctx), t.serve(ctx)); err != nil {
		return err
	}
	if err := t.startKnocking(ctx); err != nil {
		return err
	}
	victim, err := t.busiest(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "Simulating a failure of %s.\n", victim.name)
	if err := t.during(ctx, "node-dead", "", func() error { return t.bed.world.Host(victim.host).Die(ctx) }); err != nil {
		return err
	}
	if err := errors.Join(t.bed.world.Host(victim.host).Start(ctx), t.boot(ctx, victim), t.run(ctx, victim)); err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "%s is back. Switching over each service.\n", victim.name)
	for i := range t.spec.Services {
		sv := &t.spec.Services[i]
		if i >= mostTried || sv.Run == "everywhere" || len(sv.Nodes) < 2 {
			continue
		}
		if _, err := t.command(ctx, t.members[0].host, "wait", sv.Name, "--for", "protected", "--timeout", "60s"); err != nil {
			t.problem("%s did not become protected again: %v", sv.Name, err)
			continue
		}
		if err := t.during(ctx, "switchover", sv.Name, func() error {
			_, err := t.command(ctx, t.members[0].host, "switchover", sv.Name, "--yes", "--timeout", "60s")
			return err
		}); err != nil {
			t.problem("%s: %v", sv.Name, err)
		}
	}
	return nil
}

func (t *tryout) problem(format string, args ...any) {
	t.report.Verdict = "fail"
	t.report.Problems = append(t.report.Problems, fmt.Sprintf(format, args...))
}

// put has the spec applied as it is for these hosts.
func (t *tryout) put(ctx context.Context) error {
	text, err := forTrial(t.Text, t.spec, t.report.StandIns, t.bed.self)
	if err != nil {
		return err
	}
	first := t.members[0].host
	file := filepath.Join(t.bed.world.Host(first).Dir(), "spec.hcl")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	_, err = t.command(ctx, first, "apply", file, "--yes")
	return err
}

// serve applies the spec and waits until every service is protected. One whose programs do not come up gets a stand-in, once.
func (t *tryout) serve(ctx context.Context) error {
	for {
		if err := t.put(ctx); err != nil {
			return err
		}
		for name := range t.report.StandIns {
			_, _ = t.command(ctx, t.members[0].host, "service", "clear", name, "--yes") // refused where nothing has failed
		}
		down, err := t.settle(ctx, 40*time.Second)
		if err != nil || len(down) == 0 {
			return err
		}
		for name, why := range down {
			if _, has := t.report.StandIns[name]; has || t.spec.Service(name) == nil {
				return fmt.Errorf("%s did not become protected: %s", name, why)
			}
			t.standIn(name, cmp.Or(why, "it was not ready in time"))
		}
	}
}

// wellFor is how long all services must have been protected: one whose program ends again and again is, too, for a moment.
const wellFor = 4 * time.Second

// settle waits until all services are protected, and names those that will not be, with the reason.
func (t *tryout) settle(ctx context.Context, within time.Duration) (down map[string]string, err error) {
	well := time.Now()
	for end := time.Now().Add(within); ; {
		st, err := t.status(ctx, t.members[0].host)
		if err != nil {
			return nil, err
		}
		down, waiting := map[string]string{}, false
		for i := range t.spec.Services {
			sv := st.service(t.spec.Services[i].Name)
			failed := sv.State == "failed" || sv.State == "held"
			if t.spec.Services[i].Run != "everywhere" && sv.Protection != "protected" || failed {
				down[t.spec.Services[i].Name] = sv.Note
				_, replaced := t.report.StandIns[t.spec.Services[i].Name] // the failure may still be that of the original program
				waiting = waiting || !failed || sv.Note == "" || replaced
			}
		}
		if len(down) > 0 {
			well = time.Now()
		}
		if len(down) == 0 && time.Since(well) > wellFor || len(down) > 0 && (!waiting || time.Now().After(end)) {
			return down, nil
		}
		if err := sleep(ctx, 200*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// target is where the client knocks for a service, "" if it has no address.
func (t *tryout) target(sv *cluster.ServiceSpec) string {
	at := slices.IndexFunc(sv.VIPs, func(v cluster.VIPSpec) bool { return !v.Prefix.Addr().IsLinkLocalUnicast() })
	if at < 0 {
		return ""
	}
	port := portOf(sv)
	if _, standIn := t.report.StandIns[sv.Name]; standIn {
		port = standInPort(t.spec, sv.Name)
	}
	return netip.AddrPortFrom(sv.VIPs[at].Prefix.Addr(), uint16(port)).String()
}

func (t *tryout) knocks(target string) string {
	return filepath.Join(t.bed.world.Host(client).Dir(), "knocks", target)
}

func (t *tryout) startKnocking(ctx context.Context) error {
	h := t.bed.world.Host(client)
	if err := os.MkdirAll(t.knocks(""), 0o755); err != nil {
		return err
	}
	argv := append(slices.Clone(t.bed.self), knockCommand, t.knocks(""))
	for i := range t.spec.Services {
		if to := t.target(&t.spec.Services[i]); to != "" {
			argv = append(argv, to)
		}
	}
	if len(argv) == len(t.bed.self)+2 {
		return nil // there is no address
	}
	if _, err := h.Spawn(ctx, world.Cmd{Argv: argv, Log: h.Log("knock")}); err != nil {
		return err
	}
	for i := range t.spec.Services {
		sv := &t.spec.Services[i]
		for end := time.Now().Add(10 * time.Second); t.target(sv) != "" && len(answersIn(t.knocks(t.target(sv)))) == 0; {
			if time.Now().After(end) {
				return fmt.Errorf("%s is protected, but nothing responds at %s", sv.Name, t.target(sv))
			}
			if err := sleep(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

// busiest is the node that is active for most services.
func (t *tryout) busiest(ctx context.Context) (trialMember, error) {
	st, err := t.status(ctx, t.members[0].host)
	if err != nil {
		return trialMember{}, err
	}
	count := map[string]int{}
	for _, sv := range st.Services {
		count[sv.Active]++
	}
	best := t.members[0]
	for _, m := range t.members {
		if m.node && count[m.name] > count[best.name] {
			best = m
		}
	}
	return best, nil
}

// alive is a node that can be asked.
func (t *tryout) alive() string {
	for _, m := range t.members {
		if m.node && t.bed.world.Host(m.host).Alive() {
			return m.host
		}
	}
	return t.members[0].host
}

// during does something and measures the services that it moves; service narrows it to one.
func (t *tryout) during(ctx context.Context, what, service string, f func() error) error {
	before, err := t.status(ctx, t.alive())
	if err != nil {
		return err
	}
	from := boottime.Now()
	if err := f(); err != nil {
		return err
	}
	for i := range t.spec.Services {
		sv := &t.spec.Services[i]
		was := before.service(sv.Name)
		if sv.Run == "everywhere" || service != "" && service != sv.Name || what == "node-dead" && t.bed.world.Host(t.hostOf(was.Active)).Alive() {
			continue
		}
		t.measure(ctx, TrialMove{What: what, Service: sv.Name, Address: t.target(sv), From: was.Active}, from)
	}
	return nil
}

func (t *tryout) hostOf(name string) string {
	for _, m := range t.members {
		if m.name == name {
			return m.host
		}
	}
	return t.members[0].host
}

// measure waits until a service is active elsewhere and answers again.
func (t *tryout) measure(ctx context.Context, m TrialMove, from cluster.Instant) {
	for end := time.Now().Add(time.Minute + t.spec.Lease); ; {
		st, err := t.status(ctx, t.alive())
		sv := st.service(m.Service)
		if err == nil && sv.Active != "" && sv.Active != m.From && sv.State == "active" {
			now := boottime.Now()
			silence, answers := longestSilence(answersIn(t.knocks(m.Address)), from, now)
			if m.Address == "" || answers && now.Sub(from) > time.Second {
				m.To, m.OutageMS = sv.Active, ms(silence)
				m.Decision = t.decision(ctx, t.hostOf(sv.Active), m.Service)
				t.report.Moves = append(t.report.Moves, m)
				return
			}
		}
		if time.Now().After(end) || sleep(ctx, 50*time.Millisecond) != nil {
			t.report.Moves = append(t.report.Moves, m)
			t.problem("%s did not fail over within one minute after its lease expired (state %s): %s", m.Service, sv.State, cmp.Or(sv.Note, sv.IfFails))
			return
		}
	}
}

// decision is the newest one about a service. nil: the host does not say, and the trial holds without it.
func (t *tryout) decision(ctx context.Context, host, service string) *api.Decision {
	var said struct{ Decision *api.Decision }
	if out, err := t.command(ctx, host, "explain", service, "--json"); err != nil || json.Unmarshal(out, &said) != nil {
		return nil
	}
	return said.Decision
}

func (t *tryout) print() {
	fmt.Fprint(t.Out, "\nOutages measured by the client:\n\n")
	w := tabwriter.NewWriter(t.Out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "SERVICE\tADDRESS\tEVENT\tOUTAGE")
	for _, m := range t.report.Moves {
		what, outage, address := m.From+" failed, "+m.To+" took over", num(m.OutageMS)+" ms", strings.TrimSuffix(m.Address, ":0")
		if m.What == "switchover" {
			what = "switched over from " + m.From + " to " + m.To
		}
		if m.To == "" {
			what, outage = m.From+" failed, and no node took over", "not recovered"
		} else if m.Address == "" {
			address, outage = "none", "not measured"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.Service, address, what, outage)
	}
	_ = w.Flush()
	for _, p := range t.report.Problems {
		fmt.Fprintln(t.Out, "FAIL", p)
	}
}
