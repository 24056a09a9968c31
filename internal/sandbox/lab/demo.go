package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// Report is what Demo found: demo-report.json.
type Report struct {
	Verdict     string             `json:"verdict"` // pass, fail
	Profile     string             `json:"profile"`
	At          time.Time          `json:"at"`
	TookMS      float64            `json:"took_ms"`
	Machine     Machine            `json:"machine"`
	Faults      []Measurement      `json:"faults"`
	Data        []DataMeasurement  `json:"data,omitempty"` // the service with data
	DataService string             `json:"data_service,omitempty"`
	Rewind      *RewindMeasurement `json:"rewind,omitempty"`
	Calls       []CallsMeasurement `json:"calls,omitempty"` // the service with replicated memory
	Sites       []SiteRun          `json:"sites,omitempty"` // the loss of a whole site
	NotShown    []string           `json:"not_shown"`       // what this machine or user does not allow
	Problems    []string           `json:"problems"`
}

// Machine is where it ran.
type Machine struct {
	Kernel string `json:"kernel"`
	CPUs   int    `json:"cpus"`
	Root   bool   `json:"root"`
}

func thisMachine() Machine {
	var u unix.Utsname
	_ = unix.Uname(&u) // it has no way to fail but a bad pointer
	return Machine{Kernel: unix.ByteSliceToString(u.Release[:]), CPUs: runtime.NumCPU(), Root: os.Getuid() == 0}
}

// Enter makes sure that this process may build hosts. Without root it runs argv (os.Args) again as root of a user
// namespace: then entered is true, and the caller exits with the status. To be called before Demo or Bench.
func Enter(ctx context.Context, cfg Config, argv []string) (status int, entered bool, err error) {
	cfg, err = cfg.complete()
	if err != nil {
		return 0, false, err
	}
	if world.Privileged(cfg.Self) != world.Nothing {
		return 0, false, nil
	}
	exe, err := os.Executable()
	if err != nil {
		return 0, false, err
	}
	status, err = world.EnterUserNamespace(ctx, append([]string{exe}, argv[1:]...))
	return status, err == nil, err
}

// complete fills the defaults in and checks.
func (c Config) complete() (Config, error) {
	exe, err := os.Executable()
	if err != nil {
		return c, err
	}
	if c.Hanode == "" {
		c.Hanode = exe
	}
	if c.Witness == "" {
		c.Witness = filepath.Join(filepath.Dir(c.Hanode), "witness")
		if _, err := os.Stat(c.Witness); err != nil { // the name that packages give it
			c.Witness = filepath.Join(filepath.Dir(c.Hanode), "hanode-witness")
		}
	}
	if c.Self == nil {
		c.Self = []string{exe, "demo"}
	}
	for _, b := range []*string{&c.Hanode, &c.Witness, &c.Self[0]} {
		if *b, err = filepath.Abs(*b); err != nil {
			return c, err
		}
		if _, err := os.Stat(*b); err != nil {
			return c, fmt.Errorf("the sandbox needs the witness binary in the same directory as hanode, named witness (from make build) or hanode-witness (from its package): %w", err)
		}
	}
	if c.Runs <= 0 {
		c.Runs = 5
	}
	return c, nil
}

// prepare is what Demo and Bench have in common: rights, profile, what cannot be shown.
func (c Config) prepare() (Config, []string, error) {
	c, err := c.complete()
	if err != nil {
		return c, nil, err
	}
	var not []string
	switch world.Privileged(c.Self) {
	case world.Nothing:
		return c, nil, errors.New("this user is not allowed to create namespaces; run the command as root")
	case world.InUser:
		if err := world.SettleIn(); err != nil {
			return c, nil, err
		}
		not = append(not, "the profiles fast, fastest and ultrafast (real-time scheduling requires root)",
			"the eBPF gate (requires root; the nftables gate was used instead)")
		if c.Profile == "" {
			c.Profile = "normal"
		}
	}
	if c.Profile == "" {
		c.Profile = "fast"
	}
	return c, not, nil
}

// tour are the faults to show one by one; none where only other parts were named.
func (c Config) tour() ([]Fault, error) {
	if c.Faults != nil && len(c.Faults) == 0 {
		return nil, nil
	}
	return c.faults(demoFaults)
}

// Demo builds a cluster, lets every fault of the tour happen to it, and judges. It writes progress and the table to
// out. The error says that the tour could not be made at all; what went wrong on it stands in the report.
func Demo(ctx context.Context, cfg Config, out io.Writer) (Report, error) {
	begin := time.Now()
	cfg, not, err := cfg.prepare()
	if err != nil {
		return Report{}, err
	}
	faults, err := cfg.tour()
	if err != nil {
		return Report{}, err
	}
	r := Report{Verdict: "pass", Profile: cfg.Profile, At: begin.UTC(), Machine: thisMachine(), NotShown: not,
		Faults: []Measurement{}, Problems: []string{}}
	s := &session{cfg: cfg}
	fmt.Fprintf(out, "Starting two nodes, a witness and three clients, with service %s at %s and profile %s.\n", serviceName, VIP, cfg.Profile)
	if err := s.open(ctx); err != nil {
		return r, errors.Join(err, s.close())
	}
	r.NotShown = append(r.NotShown, s.bed.world.Notes()...)
	fmt.Fprintf(out, "The service was protected after %.1f s. Injecting faults one at a time.\n\n", time.Since(begin).Seconds())
	err = s.tour(ctx, faults, &r, out)
	if err == nil && cfg.Calls {
		if e := s.callsTour(ctx, &r, out); e != nil {
			r.Problems = append(r.Problems, e.Error())
		}
	}
	if err == nil && cfg.Data {
		if e := s.dataTour(ctx, &r, out); e != nil {
			r.Problems = append(r.Problems, e.Error())
		}
	}
	if err = errors.Join(err, s.close()); err == nil && cfg.Sites {
		sitesAct(ctx, cfg, &r, out)
	}
	if len(r.Problems) > 0 {
		r.Verdict = "fail"
	}
	r.TookMS = ms(time.Since(begin))
	if ctx.Err() == nil {
		r.print(out)
	}
	return r, err
}

// tour lets the faults happen. A cluster that one of them has left unusable is replaced for the next.
func (s *session) tour(ctx context.Context, faults []Fault, r *Report, out io.Writer) error {
	usable := true
	for i, f := range faults {
		if !usable {
			fmt.Fprintln(out, "The cluster did not recover. Starting a new one.")
			if err := s.renew(ctx); err != nil {
				r.Problems = append(r.Problems, fmt.Sprintf("cannot start a new cluster before %s: %v", f.Name, err))
				return ctx.Err()
			}
		}
		fmt.Fprintf(out, "[%d/%d] %s\n", i+1, len(faults), f.Title)
		m, err := s.prod.measure(ctx, f, limitsOf(s.cfg.Profile))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		usable = err == nil
		if err != nil && m.Verdict == "" {
			m.fail("measurement failed: %v", err)
		}
		r.Faults = append(r.Faults, m)
		for _, p := range m.Problems {
			r.Problems = append(r.Problems, f.Name+": "+p)
		}
		m.printShort(out)
	}
	return nil
}

// Write stores the report as JSON.
func (r Report) Write(path string) error { return writeJSON(path, r) }

func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
