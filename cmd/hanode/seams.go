package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/guard"
	"github.com/hanode/hanode/internal/daemon/node"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/daemon/platform"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/internal/daemon/witness"
	"github.com/hanode/hanode/internal/sandbox/lab"
	"github.com/hanode/hanode/replication/server"
)

// seams is what the commands call that is not on the daemon's socket. wire fills it: the one place where the commands
// meet the rooms that carry them out. A nil function says that this build cannot do it.
type seams struct {
	initNode    func(context.Context, api.InitOptions, api.Progress) (*api.InitResult, error)
	joinNode    func(context.Context, api.JoinOptions, api.Progress) (*api.JoinResult, error)
	runNode     func(context.Context, api.RunOptions) error
	restoreNode func(context.Context, api.RestoreOptions, api.Progress) (*api.RestoreResult, error)
	// probe tests the features of this machine.
	probe func(context.Context) []api.Feature
	// wipe waits until the daemon of this data directory has ended, and empties it.
	wipe func(ctx context.Context, dataDir string) error
	// planWipe decides whether a node may be wiped while its daemon is stopped.
	planWipe func(dataDir string, r api.LeaveRequest) (*api.Plan, error)

	// checkSpec finds what is wrong with a spec without asking any member; formatSpec writes it as it should look.
	checkSpec  func(file string, text []byte) []api.Diagnostic
	formatSpec func(file string, text []byte) ([]byte, []api.Diagnostic)
	// specSchema is the language of the spec as a JSON schema; specHelp describes it, or one block of it, for people.
	specSchema func() []byte
	specHelp   func(block string) string
	// specFromUnit writes a service block from a unit of systemd on this machine.
	specFromUnit func(unit string) (*spec.UnitConversion, error)

	// demo takes the arguments after "demo"; results on stdout, progress on stderr.
	demo func(ctx context.Context, args []string, stdout, stderr io.Writer) error

	// trySpec lets a spec fail over on this machine alone; progress on out. well: every service was taken over.
	trySpec func(ctx context.Context, text []byte, out io.Writer) (report any, well bool, err error)

	// rehearse starts a service of a spec on this node, apart from everything.
	rehearse func(ctx context.Context, c sandbox.Trial, service, node string) (sandbox.Rehearsal, error)

	// execChild, guard and volumeServer are the hidden commands by which the daemon starts its children. They get the arguments after
	// their name, run before anything of the command line is built, and return the exit status.
	execChild func(args []string) int
	guard     func(args []string) int
	// volumeServer is the process that holds one service's volumes.
	volumeServer func(args []string) int
	// demoMain is the demo with everything behind it: its own children and exit statuses.
	demoMain func(args []string) int

	witness witness.Funcs
}

func wire() seams {
	return seams{
		initNode: node.Init, joinNode: node.Join, runNode: node.Run, restoreNode: node.Restore, wipe: node.Wipe, planWipe: node.PlanWipe, checkSpec: specs.CheckText, formatSpec: formatSpec, specSchema: spec.Schema, specHelp: spec.Help, specFromUnit: preflight.ConvertUnit, demo: runDemo, trySpec: runTrial, rehearse: sandbox.Rehearse,
		probe:        platform.Probe,
		execChild:    func(args []string) int { return status(supervise.ExecChild(args)) },
		guard:        func([]string) int { return status(guard.Main()) },
		volumeServer: server.Main,
		demoMain: func(args []string) int {
			ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			return lab.Main(ctx, args, os.Stdout, os.Stderr)
		},
		witness: witness.Here(),
	}
}

// status is the exit status of a hidden command.
func status(err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "hanode:", err)
	return 1
}

func formatSpec(file string, text []byte) ([]byte, []api.Diagnostic) {
	return spec.Format(text), specs.CheckText(file, text)
}

// runDemo is never reached with demoMain set; it keeps the command in the help.
func runDemo(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if code := lab.Main(ctx, args, stdout, stderr); code != 0 {
		return api.Errorf(api.CodeFailed, "the demo exited with status %d", code)
	}
	return nil
}

func runTrial(ctx context.Context, text []byte, out io.Writer) (any, bool, error) {
	r, err := lab.Try(ctx, lab.Trial{Text: text, FromUnit: preflight.FromUnit, Out: out})
	return r, r.Verdict == "pass", err
}
