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
	fs.SetOutput(stderr)
	fs.DurationVar(&how.For, "for", 2*time.Hour, "how long")
	fs.Uint64Var(&how.Seed, "seed", 0, "what happens depends on it alone; 0 draws one")
	fs.IntVar(&how.First, "first", 0, "number of the first step")
	fs.IntVar(&how.Steps, "steps", 0, "at most so many; 0: as many as the time allows")
	fs.DurationVar(&how.Calm, "calm", 10*time.Second, "least time between two steps, and a quarter of the longest")
	fs.BoolVar(&how.GoOn, "go-on", false, "after a violation, with a new cluster if need be")
	fs.StringVar(&how.Evidence, "evidence", "", "directory for logs, status and state at a violation; one in the temporary directory")
	fs.StringVar(&faults, "faults", "", "only these kinds, separated by commas")
	fs.StringVar(&file, "out", "", "file for the report")
	fs.StringVar(&cfg.Profile, "profile", "normal", "fastest, fast, normal, wan or auto")
	fs.StringVar(&cfg.Hanode, "hanode", "", "the binary under test; this one")
	fs.StringVar(&cfg.Witness, "witness", "", "the witness's binary; the file witness beside it")
	fs.StringVar(&cfg.Dir, "dir", "", "directory for the hosts' state, which must not exist; a temporary one")
	fs.BoolVar(&cfg.Keep, "keep", false, "leave that directory")
	fs.BoolVar(&asJSON, "json", false, "the report as JSON on stdout, progress on stderr")
	if err := fs.Parse(args); err != nil {
		return 2
	}
	how.Only = words(faults)
	if len(how.Only) == 0 {
		how.Only = nil
	}
	if _, err := how.kinds(); err != nil || fs.NArg() > 0 || how.Calm <= 0 {
		fmt.Fprintln(stderr, "demo storm: not understood:", fs.Args(), err)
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
