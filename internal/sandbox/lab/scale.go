package lab

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// ScaleRow is a cluster of a certain number of services, each with an address and a process.
type ScaleRow struct {
	Services int     `json:"services"`
	Profile  string  `json:"profile"`
	Hot      bool    `json:"hot,omitempty"` // the processes run on the standby too
	ActiveMS float64 `json:"all_active_ms"` // from hanode apply until all are active
	LeaseMS  float64 `json:"lease_ms"`

	// From the death of the active node until a service's address is announced elsewhere and its process runs there.
	FirstMS  float64 `json:"takeover_first_ms"`
	MedianMS float64 `json:"takeover_median_ms"`
	LastMS   float64 `json:"takeover_last_ms"`
	Missing  int     `json:"not_taken_over"`

	AddressMS Stats    `json:"address_ms"`          // the first part of that
	ProcessMS Stats    `json:"process_ms"`          // the second
	LastLine  []string `json:"time_line,omitempty"` // of the service that was back last, as hanode explains it

	Hosts     []ScaleHost `json:"hosts"`
	StatusMS  float64     `json:"status_ms"`           // hanode status, the median of five
	CheckMS   float64     `json:"exec_check_cpu_ms"`   // of processor time for each exec check, beyond what its program takes
	ProgramMS float64     `json:"exec_program_cpu_ms"` // what that program takes
	Problems  []string    `json:"problems,omitempty"`  // what is beyond the promises
}

// ScaleHost is what hanode itself takes on one host while nothing happens.
type ScaleHost struct {
	Host     string  `json:"host"`
	Role     string  `json:"role"`
	CPU      float64 `json:"cpu_percent"` // of one core
	RSSBytes int64   `json:"rss_bytes"`
}

// What is promised, whatever the number of services.
const (
	scaleTakeover = time.Second // beyond the lease
	scaleCPU      = 10.0        // percent of one core
	scaleCheck    = 1.0         // milliseconds
)

const (
	scaleCheckEvery = 100 * time.Millisecond
	scaleChecked    = 10 // services with an exec check
	scaleWithin     = 2 * time.Minute
)

// scaleSpec has n services; the first checked ones run a program as their check. The processes of hot ones run on both nodes.
func scaleSpec(n, checked int, profile string, hot bool) string {
	standby := ""
	if hot {
		standby = "    standby = \"hot\"\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "cluster {\n  profile = %q\n}\n", profile)
	for i := range n {
		check := ""
		if i < checked {
			check = fmt.Sprintf("  check \"c\" {\n    exec    = [\"/bin/true\"]\n    every   = \"%dms\"\n    timeout = \"10s\"\n  }\n", scaleCheckEvery.Milliseconds())
		}
		fmt.Fprintf(&b, "service %q {\n  nodes = [%q, %q]\n  vip \"%s/16\" {}\n  process \"p\" {\n    start = [\"/bin/sleep\", \"infinity\"]\n    ready = \"started\"\n%s  }\n%s}\n",
			scaleName(i), nodeA, nodeB, scaleVIP(i), standby, check)
	}
	return b.String()
}

func scaleName(i int) string { return "s" + strconv.Itoa(i+1) }

// scaleVIP is in a network for the services alone: that of the clients has no room for them.
func scaleVIP(i int) string { return fmt.Sprintf("10.79.%d.%d", 1+i/250, 1+i%250) }

// Scale measures a cluster of each size, and what an idle one takes for d.
func Scale(ctx context.Context, cfg Config, sizes []int, d time.Duration, out io.Writer) (rows []ScaleRow, err error) {
	if cfg.Profile == "" {
		cfg.Profile = "normal"
	}
	if cfg, _, err = cfg.prepare(); err != nil {
		return nil, err
	}
	for _, n := range sizes {
		fmt.Fprintf(out, "Starting two nodes and a witness, with %d services and profile %s.\n", n, cfg.Profile)
		row, err := scaleOne(ctx, cfg, n, d, out)
		if err != nil {
			return rows, fmt.Errorf("with %d services: %w", n, err)
		}
		rows = append(rows, row)
	}
	printScale(rows, out)
	return rows, nil
}

func scaleOne(ctx context.Context, cfg Config, n int, d time.Duration, out io.Writer) (row ScaleRow, err error) {
	row = ScaleRow{Services: n, Profile: cfg.Profile, Hot: cfg.Hot}
	s := &session{cfg: cfg}
	defer func() { err = errors.Join(err, s.close()) }()
	if s.bed, err = newBed(ctx, cfg.Self, cfg.Dir, cfg.Keep, nil); err != nil {
		return row, err
	}
	p := &product{bed: s.bed, hanode: cfg.Hanode, witness: cfg.Witness, profile: cfg.Profile, hot: cfg.Hot}
	s.prod = p
	for n, host := range []string{nodeA, nodeB} {
		if err := s.bed.world.Host(host).AddAddr(ctx, "eth0", fmt.Sprintf("10.79.0.%d/16", n+1)); err != nil {
			return row, err
		}
	}
	if err := p.assemble(ctx); err != nil {
		return row, err
	}
	heard := filepath.Join(s.bed.world.Host(client).Dir(), "claims")
	if err := s.bed.startSelf(ctx, client, "claims", claimsCommand, heard); err != nil {
		return row, err
	}
	if row.ActiveMS, err = p.applyScale(ctx, n, 0); err != nil {
		return row, err
	}
	fmt.Fprintf(out, "  all services were active after %s ms\n", num(row.ActiveMS))
	if err := sleep(ctx, settle); err != nil {
		return row, err
	}
	rest, err := p.atRest(ctx, &row, d)
	if err != nil {
		return row, err
	}
	var took []float64
	for range 5 {
		begin := time.Now()
		if _, err := p.command(ctx, nodeA, "status"); err != nil {
			return row, err
		}
		took = append(took, ms(time.Since(begin)))
	}
	row.StatusMS = statsOf(took).Median
	if err := p.checkCost(ctx, &row, rest, d); err != nil {
		return row, err
	}
	fmt.Fprintf(out, "  powering off %s, the active node\n", nodeA)
	if err := p.scaleTakeover(ctx, &row, heard); err != nil {
		return row, err
	}
	row.judge()
	return row, nil
}

// applyScale applies the spec and returns after how many milliseconds all services were active.
func (p *product) applyScale(ctx context.Context, n, checked int) (float64, error) {
	file := filepath.Join(p.bed.world.Host(nodeA).Dir(), "spec.hcl")
	if err := os.WriteFile(file, []byte(scaleSpec(n, checked, p.profile, p.hot)), 0o644); err != nil {
		return 0, err
	}
	begin := time.Now()
	if _, err := p.command(ctx, nodeA, "apply", file, "--yes", "--timeout", scaleWithin.String()); err != nil {
		return 0, err
	}
	_, err := p.awaitAll(ctx, n, nodeA)
	return ms(time.Since(begin)), err
}

// awaitAll waits until host reports that all n services are active, and none of them on a lost node.
func (p *product) awaitAll(ctx context.Context, n int, host string, lost ...string) (st status, err error) {
	ctx, cancel := context.WithTimeout(ctx, scaleWithin)
	defer cancel()
	for {
		active := 0
		if st, err = p.status(ctx, host); err == nil {
			for _, sv := range st.Services {
				if sv.State == "active" && !slices.Contains(lost, sv.Active) {
					active++
				}
			}
			if active == n {
				return st, nil
			}
		}
		if sleep(ctx, 100*time.Millisecond) != nil {
			return st, fmt.Errorf("only %d of %d services are active after %v (%w)", active, n, scaleWithin, errors.Join(err, ctx.Err()))
		}
	}
}

// atRest measures what hanode takes while nothing happens. It returns the processor time that the active node takes, in seconds for each second.
func (p *product) atRest(ctx context.Context, row *ScaleRow, d time.Duration) (float64, error) {
	before, begin, used := p.bed.taken(), probe.Now(), p.bed.used(nodeA)
	if err := sleep(ctx, d); err != nil {
		return 0, err
	}
	after, took, used := p.bed.taken(), probe.Now().Sub(begin).Seconds(), p.bed.used(nodeA)-used
	st, err := p.status(ctx, nodeA)
	if err != nil {
		return 0, err
	}
	was := map[int]float64{}
	for _, b := range before {
		was[b.pid] = b.cpu
	}
	for _, name := range []string{nodeA, nodeB, witnessHost} {
		h := ScaleHost{Host: name, Role: "standby"}
		switch {
		case name == witnessHost:
			h.Role = "witness"
		case len(st.Services) > 0 && st.Services[0].Active == name:
			h.Role = "active"
		}
		if name == st.Cluster.Leader {
			h.Role += ", leads"
		}
		for _, a := range after {
			if a.host == name && a.name != "sleep" {
				h.CPU += 100 * (a.cpu - was[a.pid]) / took
				h.RSSBytes += a.rss
			}
		}
		row.Hosts = append(row.Hosts, h)
	}
	return used / took, nil
}

// used is the processor time of all that has ever run on a host, in seconds; 0 where no cgroup counts it.
func (b *bed) used(host string) float64 {
	raw, _ := os.ReadFile(filepath.Join(b.world.Host(host).Cgroup(), "cpu.stat"))
	rest, _ := strings.CutPrefix(string(raw), "usage_usec ")
	line, _, _ := strings.Cut(rest, "\n")
	us, _ := strconv.ParseFloat(line, 64)
	return us / 1e6
}

// checkCost gives some services an exec check, and measures how much more the active node takes.
func (p *product) checkCost(ctx context.Context, row *ScaleRow, rest float64, d time.Duration) error {
	if p.bed.used(nodeA) == 0 {
		return nil
	}
	checked := min(row.Services, scaleChecked)
	if _, err := p.applyScale(ctx, row.Services, checked); err != nil {
		return err
	}
	if err := sleep(ctx, 2*time.Second); err != nil {
		return err
	}
	begin, used := probe.Now(), p.bed.used(nodeA)
	if err := sleep(ctx, d); err != nil {
		return err
	}
	took := probe.Now().Sub(begin).Seconds()
	each := ((p.bed.used(nodeA)-used)/took - rest) / (float64(checked) / scaleCheckEvery.Seconds())
	program, err := programCost("/bin/true")
	row.ProgramMS = ms(program)
	row.CheckMS = ms(time.Duration(each*float64(time.Second)) - program)
	return err
}

// programCost is the processor time that a program takes, by the kernel's count.
func programCost(path string) (time.Duration, error) {
	const runs = 100
	var sum time.Duration
	for range runs {
		p, err := os.StartProcess(path, []string{path}, &os.ProcAttr{})
		if err != nil {
			return 0, err
		}
		state, err := p.Wait()
		if err != nil {
			return 0, err
		}
		sum += state.UserTime() + state.SystemTime()
	}
	return sum / runs, nil
}

// scaleTakeover lets the active node die, and measures when each service is back.
func (p *product) scaleTakeover(ctx context.Context, row *ScaleRow, heard string) error {
	t, err := cluster.Profile(row.Profile)
	if err != nil {
		return err
	}
	row.LeaseMS = ms(t.TTL)
	died := probe.Now()
	if err := p.bed.world.Host(nodeA).Die(ctx); err != nil {
		return err
	}
	if _, err := p.awaitAll(ctx, row.Services, nodeB, nodeA); err != nil {
		row.Problems = append(row.Problems, err.Error())
	}
	claims, err := claimsOf(heard, mac(nodeB, 0), died)
	if err != nil {
		return err
	}
	started := p.bed.startedOn(nodeB)
	var took, addresses, processes []float64
	last := 0
	for i := range row.Services {
		claimed, started := claims[scaleVIP(i)], started[scaleName(i)]
		if claimed == 0 || started == 0 {
			row.Missing++
			continue
		}
		addresses, processes = append(addresses, ms(claimed.Sub(died))), append(processes, ms(started.Sub(died)))
		took = append(took, ms(max(claimed, started).Sub(died)))
		if row.LastMS < took[len(took)-1] {
			row.LastMS, last = took[len(took)-1], i
		}
	}
	all := statsOf(took)
	row.FirstMS, row.MedianMS, row.AddressMS, row.ProcessMS = all.Min, all.Median, statsOf(addresses), statsOf(processes)
	row.LastLine = p.timeLine(ctx, scaleName(last), nodeB)
	return nil
}

// startedOn says when the process of each service was started that runs on a host now.
func (b *bed) startedOn(host string) map[string]cluster.Instant {
	home, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", b.world.Host(host).PID()))
	out := map[string]cluster.Instant{}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, d := range dirs {
		if ns, err := os.Readlink(d + "/ns/pid"); err != nil || ns != home {
			continue
		}
		env, _ := os.ReadFile(d + "/environ") // the process may have ended
		for _, v := range strings.Split(string(env), "\x00") {
			if name, ok := strings.CutPrefix(v, "HANODE_SERVICE="); ok {
				out[name] = startOf(d)
			}
		}
	}
	return out
}

// startOf is when a process was made, to 10 ms; 0: it is no more.
func startOf(dir string) cluster.Instant {
	raw, _ := os.ReadFile(dir + "/stat")
	_, rest, _ := strings.Cut(string(raw), ") ")
	f := strings.Fields(rest)
	if len(f) < 20 {
		return 0
	}
	ticks, _ := strconv.ParseInt(f[19], 10, 64)
	return cluster.Instant(ticks * int64(10*time.Millisecond))
}

func (r *ScaleRow) judge() {
	bad := func(format string, args ...any) { r.Problems = append(r.Problems, fmt.Sprintf(format, args...)) }
	if r.Missing > 0 {
		bad("%d services did not fail over", r.Missing)
	}
	if most := r.LeaseMS + ms(scaleTakeover); r.LastMS > most {
		bad("the last service recovered after %s ms (limit %s ms)", num(r.LastMS), num(most))
	}
	for _, h := range r.Hosts {
		if h.CPU > scaleCPU {
			bad("%s uses %.1f%% of one core when idle (limit %.0f%%)", h.Host, h.CPU, scaleCPU)
		}
	}
	if r.CheckMS > scaleCheck {
		bad("an exec check adds %.2f ms of overhead (limit %.0f ms)", r.CheckMS, scaleCheck)
	}
}

func printScale(rows []ScaleRow, out io.Writer) {
	fmt.Fprintln(out, "\nTimes are in milliseconds. Idle CPU (percent of one core) and resident memory are listed for the active node, standby and witness.")
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "SERVICES\tPROFILE\tALL ACTIVE\tFAILOVER: FIRST\tMEDIAN\tLAST\tIDLE CPU\tMEMORY\tSTATUS\tEXEC CHECK CPU\tPROGRAM CPU")
	for _, r := range rows {
		var cpu, rss []string
		for _, h := range r.Hosts {
			cpu = append(cpu, fmt.Sprintf("%.1f", h.CPU))
			rss = append(rss, fmt.Sprintf("%.0f", float64(h.RSSBytes)/(1<<20)))
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s MiB\t%s\t%.2f\t%.2f\n", r.Services, r.Profile, num(r.ActiveMS), num(r.FirstMS), num(r.MedianMS), num(r.LastMS),
			strings.Join(cpu, " "), strings.Join(rss, " "), num(r.StatusMS), r.CheckMS, r.ProgramMS)
	}
	_ = w.Flush() // out's errors are the caller's to find
	for _, r := range rows {
		for _, p := range r.Problems {
			fmt.Fprintf(out, "%d services: %s\n", r.Services, p)
		}
	}
}

// runScale is the command `demo scale`.
func runScale(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var cfg Config
	var sizes, file string
	var asJSON bool
	var d time.Duration
	fs := flag.NewFlagSet("demo scale", flag.ContinueOnError)
	fs.StringVar(&sizes, "services", "10,500", "comma-separated numbers of services; each is measured in a separate cluster")
	fs.DurationVar(&d, "for", 10*time.Second, "how long to measure the idle cluster")
	fs.StringVar(&cfg.Profile, "profile", "", "timing profile: ultrafast, fastest, fast, normal or wan (default normal)")
	fs.BoolVar(&cfg.Hot, "hot", false, "run the processes as hot standbys")
	fs.StringVar(&cfg.Hanode, "hanode", "", "hanode binary to test (default: this binary)")
	fs.StringVar(&cfg.Dir, "dir", "", "directory to create for the state of the simulated hosts (default: a temporary directory)")
	fs.BoolVar(&cfg.Keep, "keep", false, "keep the state directory and its logs after the run")
	fs.StringVar(&file, "out", "", "file to write the results to")
	fs.BoolVar(&asJSON, "json", false, "print the result as JSON on stdout, and progress on stderr")
	if status, ok := parseFlags(fs, args, developerUsage["scale"], stdout, stderr); !ok {
		return status
	}
	var counts []int
	for _, w := range words(sizes) {
		n, err := strconv.Atoi(w)
		if err != nil || n < 1 || n > cluster.MaxServices {
			fmt.Fprintf(stderr, "demo scale: invalid --services value %s: must be between 1 and %d\n", w, cluster.MaxServices)
			return 2
		}
		counts = append(counts, n)
	}
	if status, entered, err := Enter(ctx, cfg, os.Args); err != nil || entered {
		if err != nil {
			fmt.Fprintln(stderr, "demo scale:", err)
			return 1
		}
		return status
	}
	progress := stdout
	if asJSON {
		progress = stderr
	}
	rows, err := Scale(ctx, cfg, counts, d, progress)
	b, jsonErr := json.MarshalIndent(append([]ScaleRow{}, rows...), "", "  ")
	if file != "" && jsonErr == nil {
		jsonErr = os.WriteFile(file, append(b, '\n'), 0o644)
	}
	if asJSON {
		fmt.Fprintf(stdout, "%s\n", b)
	}
	if err = errors.Join(err, jsonErr); err != nil {
		fmt.Fprintln(stderr, "demo scale:", err)
		return 1
	}
	if slices.ContainsFunc(rows, func(r ScaleRow) bool { return len(r.Problems) > 0 }) {
		return 1
	}
	return 0
}
