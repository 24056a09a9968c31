package lab

import (
	"errors"
	"flag"
	"fmt"
	"io"
)

const demoUsage = `Run a failover demo on this machine. The demo starts two nodes, a witness and several clients in
network namespaces, injects one fault after another, and reports the outage that the clients measured.
It does not change this machine's network configuration.

Usage:
  hanode demo [flags]
  hanode demo faults    List the available faults

Example:
  sudo hanode demo --faults node-dead,switchover
`

// developerUsage has the help of the benchmarks and stress tests, which the help of demo does not list.
var developerUsage = map[string]string{
	"bench": `Measure the outage caused by each fault over several runs.

Usage:
  hanode demo bench [flags]
`,
	"idle": `Measure the CPU and memory usage of each process in an idle cluster.

Usage:
  hanode demo idle [flags]
`,
	"scale": `Measure resource usage and failover time with many services.

Usage:
  hanode demo scale [flags]
`,
	"soak": `Check that no failover happens under sustained CPU or disk load, or at rest. At rest, the stalls of the machine are reported too.

Usage:
  hanode demo soak cpu|fsync|rest [flags]
`,
	"storm": `Inject random faults while clients write, and check for split brain and data loss.

Usage:
  hanode demo storm [flags]
`,
	"sites": `Measure failover with two sites and an arbiter. Exits with status 1 if a guarantee is violated or a target is missed.

Usage:
  hanode demo sites [flags]
`,
}

// parseFlags parses the flags of a demo command. If ok is false, it has printed the help or an error, and the command exits with status.
func parseFlags(fs *flag.FlagSet, args []string, usage string, stdout, stderr io.Writer) (status int, ok bool) {
	fs.SetOutput(io.Discard)
	err := fs.Parse(args)
	if err == nil && fs.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(stdout, "%s\nFlags:\n", usage)
		printFlags(fs, stdout)
		return 0, false
	case err != nil:
		fmt.Fprintf(stderr, "%s: %v\nRun \"hanode %[1]s --help\" for usage.\n", fs.Name(), err)
		return 2, false
	}
	return 0, true
}

// printFlags lists the flags with two dashes, as all other commands do.
func printFlags(fs *flag.FlagSet, out io.Writer) {
	fs.VisitAll(func(f *flag.Flag) {
		name := f.Name
		kind, text := flag.UnquoteUsage(f)
		if kind != "" {
			name += " " + kind
		}
		if f.DefValue != "" && f.DefValue != "0" && f.DefValue != "false" {
			text += " (default " + f.DefValue + ")"
		}
		fmt.Fprintf(out, "  --%-18s %s\n", name, text)
	})
}
