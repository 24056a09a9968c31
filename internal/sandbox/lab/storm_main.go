package lab

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"
)

// runStorm is the command `demo storm`. It returns the exit status.
func runStorm(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var cfg Config
	var how StormConfig
	var file, faults string
	var asJSON bool
	fs := flag.NewFlagSet("demo storm", flag.ContinueOnError)
	fs.DurationVar(&how.For, "for", 2*time.Hour, "duration of the test")
	fs.Uint64Var(&how.Seed, "seed", 0, "random seed, which determines the sequence of faults (default: a random value)")
	fs.IntVar(&how.First, "first", 0, "number of the first step")
	fs.IntVar(&how.Steps, "steps", 0, "maximum number of steps (default: as many as time allows)")
	fs.DurationVar(&how.Calm, "calm", 10*time.Second, "minimum delay between steps; the maximum is four times as long")
	fs.BoolVar(&how.GoOn, "go-on", false, "continue after a violation, with a new cluster if necessary")
	fs.StringVar(&how.Evidence, "evidence", "", "directory in which to save logs, status and state after a violation (default: a temporary directory)")
	fs.StringVar(&faults, "faults", "", "comma-separated faults to inject (default: all)")
	fs.StringVar(&file, "out", "", "file to write the report to")
	fs.StringVar(&cfg.Profile, "profile", "normal", "timing profile: ultrafast, fastest, fast, normal, wan or auto")
	fs.StringVar(&cfg.Hanode, "hanode", "", "hanode binary to test (default: this binary)")
	fs.StringVar(&cfg.Witness, "witness", "", "witness binary to test (default: the one in the same directory as hanode)")
	fs.StringVar(&cfg.Dir, "dir", "", "directory to create for the state of the simulated hosts (default: a temporary directory)")
	fs.BoolVar(&cfg.Keep, "keep", false, "keep the state directory and its logs after the run")
	fs.BoolVar(&asJSON, "json", false, "print the report as JSON on stdout, and progress on stderr")
	if status, ok := parseFlags(fs, args, developerUsage["storm"], stdout, stderr); !ok {
		return status
	}
	how.Only = words(faults)
	if len(how.Only) == 0 {
		how.Only = nil
	}
	if _, err := how.kinds(); err != nil {
		fmt.Fprintln(stderr, "demo storm:", err)
		return 2
	}
	if how.Calm <= 0 {
		fmt.Fprintln(stderr, "demo storm: --calm must be greater than 0")
		return 2
	}
	for how.Seed == 0 {
		how.Seed = rand.Uint64N(1 << 32)
	}
	progress := stdout
	if asJSON {
		progress = stderr
	}
	r, err := Storm(ctx, cfg, how, progress)
	if err != nil {
		fmt.Fprintln(stderr, "demo storm:", err)
	}
	b, jerr := json.MarshalIndent(r, "", "  ")
	if jerr == nil && file != "" {
		jerr = os.WriteFile(file, append(b, '\n'), 0o644)
	}
	if jerr != nil {
		fmt.Fprintln(stderr, "demo storm:", jerr)
		return 1
	}
	if asJSON {
		fmt.Fprintf(stdout, "%s\n", b) // a closed stdout changes nothing of the verdict
	}
	if err != nil || r.Verdict != "pass" {
		return 1
	}
	return 0
}
