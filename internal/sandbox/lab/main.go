package lab

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Among the names of faults, dataWord stands for the service with data, callsWord for the call
// server, and sitesWord for the loss of a site.
const dataWord, callsWord, sitesWord = "data", "calls", "sites"

// Main is the command `demo`: args are the words behind it. Progress goes to stderr with --json, else to stdout; the
// result to stdout. It returns the exit status: 0 pass, 1 fail, 2 wrong usage.
func Main(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if status, ok := Child(args, stderr); ok {
		return status
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if len(args) > 0 && args[0] == "storm" {
		return runStorm(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == "scale" {
		return runScale(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == sitesWord {
		return runSites(ctx, args[1:], stdout, stderr)
	}
	bench := len(args) > 0 && args[0] == "bench"
	idle := len(args) > 0 && args[0] == "idle"
	if len(args) > 0 && args[0] == "faults" {
		for _, f := range Faults() {
			fmt.Fprintf(stdout, "%-15s %s\n", f.Name, f.Title)
		}
		return 0
	}
	soak, load := len(args) > 0 && args[0] == "soak", ""
	name, usage := "demo", demoUsage
	if bench || idle || soak {
		name, usage, args = "demo "+args[0], developerUsage[args[0]], args[1:]
	}
	if soak && len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		load, args = args[0], args[1:]
	}
	var idleFor time.Duration
	var cfg Config
	var file, faults, peers string
	var asJSON bool
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	fs.StringVar(&faults, "faults", "", "comma-separated faults to inject (see hanode demo faults); also accepts data (replicated volume), calls (replicated memory) and sites (loss of a site)")
	fs.StringVar(&cfg.Profile, "profile", "", "timing profile: ultrafast, fastest, fast, normal, wan or auto (default fast for root, otherwise normal)")
	fs.StringVar(&cfg.Hanode, "hanode", "", "hanode binary to test (default: this binary)")
	fs.StringVar(&cfg.Witness, "witness", "", "witness binary to test (default: the one in the same directory as hanode)")
	fs.StringVar(&cfg.Dir, "dir", "", "directory to create for the state of the simulated hosts (default: a temporary directory)")
	fs.BoolVar(&cfg.Keep, "keep", false, "keep the state directory and its logs after the run")
	fs.BoolVar(&asJSON, "json", false, "print the result as JSON on stdout, and progress on stderr")
	switch {
	case idle:
		fs.DurationVar(&idleFor, "for", 20*time.Second, "duration of the measurement")
		fs.StringVar(&file, "out", "", "file to write the results to")
	case soak:
		fs.DurationVar(&idleFor, "for", 10*time.Minute, "duration of the test")
		fs.StringVar(&file, "out", "", "file to write the report to")
	case bench:
		fs.IntVar(&cfg.Runs, "runs", 5, "number of runs per fault")
		fs.BoolVar(&cfg.Volume, "volume", false, "write each response to a replicated volume in sync mode before sending it")
		fs.StringVar(&file, "out", "", "file to write the results to")
		fs.StringVar(&peers, "peer", "", "other products to measure with the same faults: keepalived or pacemaker, optionally followed by :MODE")
		fs.StringVar(&cfg.PeersDir, "peers-dir", "", "directory of the scripts that run the other products")
	default:
		fs.StringVar(&file, "report", "", "file to write the report to")
	}
	if status, ok := parseFlags(fs, args, usage, stdout, stderr); !ok {
		return status
	}
	if soak && load == "" {
		fmt.Fprintln(stderr, "demo soak: missing load type: expected cpu, fsync or rest")
		return 2
	}
	cfg.Peers = words(peers)
	cfg.choose(words(faults), bench)
	if _, err := cfg.faults(1); err != nil {
		fmt.Fprintln(stderr, "demo:", err)
		return 2
	}
	status, entered, err := Enter(ctx, cfg, os.Args)
	if err != nil {
		fmt.Fprintln(stderr, "demo:", err)
		return 1
	}
	if entered {
		return status
	}
	progress := stdout
	if asJSON {
		progress = stderr
	}
	if idle {
		return runIdle(ctx, cfg, idleFor, file, asJSON, stdout, stderr, progress)
	}
	if soak {
		return runSoak(ctx, cfg, load, idleFor, file, asJSON, stdout, stderr, progress)
	}
	if bench {
		return runBench(ctx, cfg, file, asJSON, stdout, stderr, progress)
	}
	return runDemo(ctx, cfg, file, asJSON, stdout, stderr, progress)
}

// choose takes the names of what is to be shown. Without any, Faults is nil: all of the tour, with its other parts. It is empty where only such parts were named.
func (c *Config) choose(names []string, bench bool) {
	if len(names) == 0 {
		c.Faults, c.Data, c.Calls, c.Sites = nil, true, true, true
		return
	}
	c.Faults = names
	for word, part := range map[string]*bool{dataWord: &c.Data, callsWord: &c.Calls, sitesWord: &c.Sites} {
		if !bench && slices.Contains(c.Faults, word) {
			*part, c.Faults = true, slices.DeleteFunc(c.Faults, func(f string) bool { return f == word })
		}
	}
}

func words(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
}

func runDemo(ctx context.Context, cfg Config, file string, asJSON bool, stdout, stderr, progress io.Writer) int {
	r, err := Demo(ctx, cfg, progress)
	if err != nil {
		fmt.Fprintln(stderr, "demo:", err)
		r.Verdict = "fail"
		r.Problems = append(r.Problems, err.Error())
	}
	if file != "" {
		if err := r.Write(file); err != nil {
			fmt.Fprintln(stderr, "demo:", err)
			return 1
		}
	}
	if asJSON {
		_ = json.NewEncoder(stdout).Encode(r) // a closed stdout changes nothing of the verdict
	}
	if r.Verdict != "pass" {
		return 1
	}
	return 0
}

func runBench(ctx context.Context, cfg Config, file string, asJSON bool, stdout, stderr, progress io.Writer) int {
	rows, err := Bench(ctx, cfg, progress)
	if file != "" {
		if werr := WriteRows(file, rows); werr != nil {
			fmt.Fprintln(stderr, "demo bench:", werr)
			return 1
		}
	}
	if asJSON {
		_ = json.NewEncoder(stdout).Encode(rows)
	}
	if err != nil {
		fmt.Fprintln(stderr, "demo bench:", err)
		return 1
	}
	return 0
}
