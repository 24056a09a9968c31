package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/daemons"
	"github.com/hanode/hanode/internal/sandbox/demoapp"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// A world of sites has the hosts of the bed in paris, a cluster and a client in lyon, and at a third
// place the arbiter and a host with name server, router and one more client. Three wires join them.
const (
	nodeD, nodeE, farWitness, farClient = "d", "e", "v", "cl"
	arbiterHost, namesHost              = "x", "n"

	parisLink, lyonLink, thirdLink = 0, 2, 3

	routedVIP = "192.0.2.10"
	echoPath  = "/srv/echo"
	readPort  = 8082 // where the service answers without a write: also while writes are held

	sitePatience = 2 * time.Minute
)

// place is one of the two sites.
type place struct {
	name         string
	nodes, hosts []string // hosts has the witness too
	client       string
	vip, dbVIP   string
}

// siteSetting says what a world of sites is made of.
type siteSetting struct {
	alone    bool          // there is paris only
	ticket   time.Duration // the site_timeout of an automatic failover; 0: by order, without an arbiter
	names    bool          // the service has a name in named, and an address that BIRD announces
	postgres string        // the directory of its programs; "": there is no database
	group    bool          // the services are one group with a web front end and an application server; it needs postgres
	farPair  bool          // lyon has two nodes and a witness, instead of one node
	writes   time.Duration // between two writes of a measuring client
	profile  string
	wrapped  func(host string) []string // see product.around
}

// siteWorld is such a world. After its first error all its methods do nothing, so that a situation
// reads as a list of what happens.
type siteWorld struct {
	*product
	siteSetting
	ctx         context.Context
	err         error
	paris, lyon place
	line        world.Wire     // delay and rate of the wires
	patience    time.Duration  // with anything that is waited for
	reboots     bool           // hosts return with a new boot id, and distrust what they had not synced
	ballast     bool           // the volume has files that no failback has to send
	judged      map[string]int // commits of each client that were looked for already
}

// openSites builds a world, and waits until paris serves and lyon could. The caller closes it, also
// after an error.
func openSites(ctx context.Context, cfg Config, set siteSetting) *siteWorld {
	w := &siteWorld{siteSetting: set, ctx: ctx, patience: sitePatience, judged: map[string]int{}, line: world.Wire{Delay: 25 * time.Millisecond},
		product: &product{hanode: cfg.Hanode, witness: cfg.Witness, around: set.wrapped, daemons: map[string]int{}, started: map[string]time.Time{}},
		paris:   place{"paris", []string{nodeA, nodeB}, []string{nodeA, nodeB, witnessHost}, client, VIP, ledgerVIP},
		lyon:    place{"lyon", []string{nodeD}, []string{nodeD}, farClient, "10.77.0.200", "10.77.0.201"}}
	if set.group { // four services start one after another
		w.patience = 3 * sitePatience
	}
	if set.farPair {
		w.lyon.nodes, w.lyon.hosts = []string{nodeD, nodeE}, []string{nodeD, nodeE, farWitness}
	}
	if w.bed, w.err = newBed(ctx, cfg.Self, "", cfg.Keep, nil); w.err != nil {
		return w
	}
	w.addPlace(append([]string{farClient}, w.lyon.hosts...)...)
	w.addPlace(arbiterHost, namesHost)
	w.wires(nil)
	for _, at := range w.places() {
		w.found(at)
	}
	if !set.alone {
		w.order(nodeD, "site", "join", "--token", w.tokenOf(nodeA, "site", "invite", w.lyon.name))
	}
	if set.ticket > 0 {
		w.addArbiter()
	}
	if set.names {
		w.startNames()
	}
	w.applySpec(nodeA, w.clusterBlock()+w.serviceBlocks()+w.shopBlocks())
	w.startClients()
	w.settle()
	return w
}

func (w *siteWorld) close() error {
	if w.bed == nil {
		return nil
	}
	return w.bed.close()
}

func (w *siteWorld) places() []place {
	if w.alone {
		return []place{w.paris}
	}
	return []place{w.paris, w.lyon}
}

func (w *siteWorld) services() []string {
	if w.postgres == "" {
		return []string{serviceName}
	}
	if w.group {
		return []string{serviceName, ledgerName, appName, webName}
	}
	return []string{serviceName, ledgerName}
}

func (w *siteWorld) host(name string) *world.Host { return w.bed.world.Host(name) }

// do does something, unless the world has failed.
func (w *siteWorld) do(f func() error) {
	if w.err == nil {
		w.err = f()
	}
}

func (w *siteWorld) wait(d time.Duration) { w.do(func() error { return sleep(w.ctx, d) }) }

// until tries something until it succeeds.
func (w *siteWorld) until(what string, try func() error) {
	for end := time.Now().Add(w.patience); w.err == nil; w.wait(300 * time.Millisecond) {
		if err := try(); err == nil {
			return
		} else if time.Now().After(end) {
			w.err = fmt.Errorf("timed out after %v waiting for %s: %w", w.patience, what, err)
		}
	}
}

// each does the same to several hosts at one moment.
func (w *siteWorld) each(hosts []string, f func(*world.Host, context.Context) error) {
	w.do(func() (err error) {
		errs := make(chan error)
		for _, name := range hosts {
			go func() { errs <- f(w.host(name), w.ctx) }()
		}
		for range hosts {
			err = errors.Join(err, <-errs)
		}
		return err
	})
}

// ask runs a command of the product, and reads its JSON into answer unless that is nil.
func (w *siteWorld) ask(answer any, host string, args ...string) error {
	ctx, cancel := context.WithTimeout(w.ctx, 10*time.Minute)
	defer cancel()
	out, err := w.command(ctx, host, append(slices.Clip(args), "--json")...)
	if e := new(commandError); errors.As(err, &e) {
		e.said = strings.Join(strings.Fields(e.said), " ")
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(out, answer)
}

func (w *siteWorld) order(host string, args ...string) {
	w.do(func() error { return w.ask(nil, host, args...) })
}

func (w *siteWorld) tokenOf(host string, args ...string) string {
	var answer any
	w.until("a token", func() error { return w.ask(&answer, host, args...) })
	return findText(answer, "token")
}

// exec runs a program on a host to its end.
func (w *siteWorld) exec(host string, argv ...string) (string, error) {
	res, err := w.host(host).Exec(w.ctx, world.Cmd{Argv: argv, Timeout: 10 * time.Minute})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("on %s, %s exited with status %d: %s", host, filepath.Base(argv[0]), res.Exit, firstLines(string(res.Stderr), 3))
	}
	return string(res.Stdout), err
}

func (w *siteWorld) selfWith(args ...string) []string { return slices.Concat(w.bed.self, args) }

func (w *siteWorld) start(host, log string, args ...string) {
	w.do(func() error { return w.bed.startSelf(w.ctx, host, log, args...) })
}

func (w *siteWorld) addPlace(hosts ...string) {
	w.do(func() error {
		link, err := w.bed.world.AddLink(w.ctx)
		for _, h := range hosts {
			if err == nil {
				_, err = w.bed.world.Add(w.ctx, world.Spec{Name: h, Client: !isMember(h), Nics: []world.Nic{{Link: link, Prefix: address(h, 0) + "/24", MAC: mac(h, 0)}}})
			}
		}
		return err
	})
}

// wires makes all three wires whole, but for what harm does to them.
func (w *siteWorld) wires(harm func(*world.Wire)) {
	for _, ends := range [][2]int{{parisLink, lyonLink}, {parisLink, thirdLink}, {lyonLink, thirdLink}} {
		x := w.line
		if x.A, x.B = ends[0], ends[1]; harm != nil {
			harm(&x)
		}
		w.do(func() error { return w.bed.world.Join(w.ctx, x) })
	}
}

// found makes the cluster of a site.
func (w *siteWorld) found(at place) {
	for i, h := range at.hosts {
		args := []string{"init", "--cluster", at.name}
		if i > 0 {
			role := map[bool]string{false: "node", true: "witness"}[isWitness(h)]
			args = []string{"join", "--token", w.tokenOf(at.nodes[0], "token", "create", "--role", role)}
		}
		args = append(args, "--name", h, "--data", w.dataDir(h), "--advertise", fmt.Sprintf("%s:%d", address(h, 0), memberPort))
		w.order(h, args...)
		w.do(func() error { return w.startDaemon(w.ctx, h) })
	}
	w.applySpec(at.nodes[0], w.clusterBlock())
}

func (w *siteWorld) addArbiter() {
	token := w.tokenOf(arbiterHost, "arbiter", "add", clusterName, "--advertise", address(arbiterHost, 0), "--data", w.dataDir(arbiterHost))
	w.do(func() error { return w.spawnDaemon(w.ctx, arbiterHost) })
	w.until("the sites to join the arbiter", func() error { return w.ask(nil, nodeA, "site", "arbiter", "join", "--token", token) })
}

func (w *siteWorld) applySpec(host, text string) {
	file := filepath.Join(w.bed.world.Dir(), "spec.hcl")
	w.do(func() error { return os.WriteFile(file, []byte(text), 0o644) })
	w.order(host, "apply", file, "--yes")
}

func (w *siteWorld) clusterBlock() string {
	return fmt.Sprintf("cluster {\n  profile = %q\n  max_failovers = 1000\n}\n", w.siteSetting.profile)
}

// serviceBlocks are the hot service, which writes each answer before it gives it, and PostgreSQL.
func (w *siteWorld) serviceBlocks() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	process := func(name, keys string, args ...string) {
		argv, _ := json.Marshal(w.selfWith(args...)) // strings always can be
		line("process %q {\n  start = %s\n  %s\n}", name, argv, keys)
	}
	begin := func(name, path, mode, here, there string) {
		line("service %q {\nnodes = [%q, %q]\nvolume \"data\" {\n  path = %q\n  mode = %q\n}", name, nodeA, nodeB, path, mode)
		b.WriteString(w.siteKeys(here, there) + w.shopKeys(name))
	}
	begin(serviceName, echoPath, "sync", w.paris.vip, w.lyon.vip)
	process("writes", `standby = "hot"`, demoapp.Command, "--listen", fmt.Sprint(":", Port), "--log", echoPath+"/answers")
	process("reads", `standby = "hot"`, demoapp.Command, "--listen", fmt.Sprint(":", readPort))
	if w.names {
		line(`vip "%s/32" { interface = "lo" }`, routedVIP)
		line("dns %q {\n  server = %q\n  key = %q\n}", daemons.Name, address(namesHost, 0), filepath.Join(w.bed.world.Dir(), namesHost, "named", daemons.KeyFile))
	}
	if line("}"); w.postgres != "" {
		begin(ledgerName, ledgerPath, "sync-on-fsync", w.paris.dbVIP, w.lyon.dbVIP)
		process("postgres", "stop_signal = \"INT\"\n  start_timeout = \"6m\"", postgres.ServerCommand, "--bin", w.postgres, "--data", ledgerPath+"/pg", "--port", fmt.Sprint(ledgerPort))
		line("}")
	}
	return b.String()
}

// siteKeys give a service an address at each site, and its second site.
func (w *siteWorld) siteKeys(here, there string) string {
	if w.alone {
		return fmt.Sprintf("vip \"%s/24\" {}\n", here)
	}
	keys := fmt.Sprintf("vip \"%s/24\" { sites = [%q] }\nvip \"%s/24\" { sites = [%q] }\nremote %[4]q {}\n", here, w.paris.name, there, w.lyon.name)
	if w.ticket > 0 {
		keys += fmt.Sprintf("site_failover = \"automatic\"\nmax_loss = \"15s\"\nsite_timeout = %q\n", w.ticket)
	}
	return keys
}

// startOther starts a program of package daemons.
func (w *siteWorld) startOther(host, name string, configure func(dir string) ([]string, error)) {
	w.do(func() error {
		h := w.host(host)
		argv, err := configure(filepath.Join(h.Dir(), name))
		if err == nil {
			_, err = h.Spawn(w.ctx, world.Cmd{Argv: argv, Log: h.Log(name)})
		}
		return err
	})
}

func (w *siteWorld) startNames() {
	var nodes []string
	for _, node := range slices.Concat(w.paris.nodes, w.lyon.nodes) {
		nodes = append(nodes, address(node, 0))
		w.startBIRD(node)
	}
	at := address(namesHost, 0)
	w.startOther(namesHost, "named", func(dir string) ([]string, error) { return daemons.Named(dir, at) })
	w.startOther(namesHost, "bird", func(dir string) ([]string, error) { return daemons.Router(dir, at, nodes...) })
	w.awaitName("ns.example.org", at)
}

func (w *siteWorld) startBIRD(node string) {
	w.startOther(node, "bird", func(dir string) ([]string, error) { return daemons.BIRD(dir, address(node, 0), address(namesHost, 0)) })
}

func (w *siteWorld) awaitName(name, is string) {
	w.do(func() error {
		_, err := w.exec(namesHost, w.selfWith(lookupCommand, address(namesHost, 0), name, is)...)
		return err
	})
}

// startClients gives each site a client that writes, one that reads, and pgbench. Each asks the
// address of its own site, so a site that serves is seen whatever has become of the wires.
func (w *siteWorld) startClients() {
	asks := func(host, name, vip string, port int, every time.Duration) {
		w.start(host, "probe", probe.Command, "-name", name, "-target", fmt.Sprint(vip, ":", port), "-sink", w.bed.sink, "-every", every.String(), "-timeout", "500ms")
	}
	if w.postgres != "" {
		w.sql(w.paris, postgres.LoadTable)
	}
	for _, at := range w.places() {
		w.watchShop(at)
		asks(at.client, at.name, at.vip, Port, w.writes)
		asks(at.client, at.client, at.vip, readPort, probe.MergeWithin/2)
		if w.postgres != "" {
			w.start(at.client, "pgbench", postgres.LoadCommand, "-bin", w.postgres, "-host", at.dbVIP, "-port", fmt.Sprint(ledgerPort), "-run", at.name, "-out", w.commitsAt(at).out)
		}
	}
	if w.names {
		asks(namesHost, namesHost, routedVIP, readPort, probe.MergeWithin/2)
	}
}

func (w *siteWorld) commitsAt(at place) *clerk {
	return &clerk{out: filepath.Join(w.bed.world.Dir(), at.client, "commits")}
}

// sql waits until the database at a site has carried out a statement.
func (w *siteWorld) sql(at place, statement string) (out string) {
	w.until("PostgreSQL to respond at "+at.name, func() (err error) {
		server := fmt.Sprintf("host=%s port=%d user=postgres connect_timeout=2 keepalives_idle=1 tcp_user_timeout=3000", at.dbVIP, ledgerPort)
		out, err = w.exec(at.client, filepath.Join(w.postgres, "psql"), "-qAtX", "-c", statement, server)
		return err
	})
	return out
}

// answered waits until a measuring client gets an answer from a node of a site.
func (w *siteWorld) answered(client string, at place) (r probe.Record) {
	w.do(func() (err error) {
		ctx, cancel := context.WithTimeout(w.ctx, w.patience)
		defer cancel()
		if r, err = w.bed.coll.Await(ctx, client, probe.Now(), func(r probe.Record) bool { return slices.Contains(at.nodes, r.Node) }); err != nil {
			return fmt.Errorf("no response from the service at %s: %w", at.name, err)
		}
		return nil
	})
	return r
}

// serves waits until all services take writes at a site, and returns the node of the hot one.
func (w *siteWorld) serves(at place) string {
	node := w.answered(at.name, at).Node
	if w.postgres != "" {
		w.sql(at, "insert into marks values (null)")
	}
	w.shopServes(at)
	return node
}

// boot starts the hosts that are off.
func (w *siteWorld) boot(hosts ...string) {
	for _, h := range hosts {
		if w.err == nil && !w.host(h).Alive() {
			w.do(func() error { return w.host(h).Start(w.ctx) })
			w.do(func() error {
				const script = `id=/proc/sys/kernel/random; if $1; then cat $id/uuid > "$0"; fi; if [ -e "$0" ]; then mount --bind "$0" $id/boot_id; fi`
				_, err := w.exec(h, "/bin/sh", "-ec", script, filepath.Join(w.host(h).Dir(), "boot_id"), fmt.Sprint(w.reboots))
				return err
			})
			w.do(func() error { return w.spawnDaemon(w.ctx, h) })
			if w.names && !isWitness(h) {
				w.startBIRD(h)
			}
		}
	}
}

// readyAt says why the services are not yet held by one site with the other one ready to take over.
func (w *siteWorld) readyAt(holder place) error {
	for _, at := range []place{w.lyon, w.paris} {
		var st api.SiteStatus
		if err := w.ask(&st, at.nodes[0], "site", "status"); err != nil {
			return err
		}
		unready := func(s api.SiteService) bool {
			return s.Holder != holder.name || s.LossMs < 0 || s.LossMs.D() > 3*time.Second || w.ticket > 0 && s.Failover != "automatic"
		}
		if len(st.Services) != len(w.services()) || slices.ContainsFunc(st.Services, unready) ||
			slices.ContainsFunc(st.Copies, func(c api.SiteCopy) bool { // one operation on its way makes a copy behind
				return c.State != "follows" && c.State != "behind" || c.AgeMs < 0 || c.AgeMs.D() > 3*time.Second
			}) {
			return fmt.Errorf("%s reports services %+v and replicas %+v", at.name, st.Services, st.Copies)
		}
	}
	return nil
}

// settle waits until paris serves, and would survive the loss of a node or of itself.
func (w *siteWorld) settle() {
	w.serves(w.paris)
	for _, s := range w.services() {
		w.until(s+" to be protected", func() error { return w.ask(nil, nodeA, "wait", s, "--for", "protected", "--timeout", "20s") })
	}
	if !w.alone {
		w.until("lyon to be ready", func() error { return w.readyAt(w.paris) })
	}
	if w.names {
		w.awaitName(daemons.Name, w.paris.vip)
		w.answered(namesHost, w.paris)
	}
}
