package main

import (
	"bytes"
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/sim"
)

type simulateOptions struct {
	spec    string
	runs    int
	timeout time.Duration
}

func simulateCmd(e *env) *cobra.Command {
	var o simulateOptions
	cmd := &cobra.Command{
		Use:   "simulate EVENT...",
		Short: "Predict what failures would do to this cluster",
		Long: `Copies the cluster's current state into a simulator, and runs the real decision code through the
events with varying timings. It prints every outcome that occurred. The cluster is not affected.

  MEMBER dies       it loses power
  MEMBER is down    it lost power earlier, and the cluster has had time to react
  MEMBER hangs      it freezes
  MEMBER returns    it boots again, or resumes after a hang
  cut MEMBER MEMBER network partition between two members
  isolate MEMBER    network partition between one member and all others
  heal              all network partitions end
  SERVICE fails     it has used up its restarts on the active node
  150ms, 10s        time passes; events without a duration between them are simultaneous

MEMBER is a name, or witness, leader, active, standby or all. The exit status is 0 whatever the
outcome, and 3 if the simulator cannot reproduce the cluster's current status.`,
		Example: "  hanode simulate a dies\n  hanode simulate \"a dies\" \"witness is down\"\n  hanode simulate \"cut a b\" 150ms \"a dies\"\n  hanode simulate --spec ha.hcl \"db fails\"",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.Run(func(ctx context.Context, args []string) error { return runSimulate(ctx, e, args, o) }),
	}
	cmd.Flags().StringVar(&o.spec, "spec", "", "apply this spec `FILE` in the simulation before the events")
	cmd.Flags().IntVar(&o.runs, "runs", 100, "number of runs")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "maximum time; the runs completed by then are reported")
	return cmd
}

func runSimulate(ctx context.Context, e *env, args []string, o simulateOptions) error {
	if len(args) == 0 {
		return &api.Error{Code: api.CodeUsage, What: "missing EVENT", Do: `hanode simulate "active dies"; see hanode simulate --help for all events`}
	}
	file := new(specFile)
	if o.spec != "" {
		var err error
		if file, err = e.readSpec(o.spec); err != nil {
			return err
		}
		if len(bytes.TrimSpace(file.text)) == 0 {
			return &api.Error{Code: api.CodeInvalid, What: "the spec " + o.spec + " is empty", Do: "omit --spec to simulate the current spec"}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	b, hangUp := e.daemon()
	defer hangUp()
	ask, cancelAsk := context.WithTimeout(ctx, readTimeout)
	defer cancelAsk()
	in, err := api.OpSimulationInput.Get(ask, b, api.SimulationRequest{File: o.spec, Text: string(file.text)})
	if err != nil {
		return file.placeError(err)
	}
	result, err := sim.Play(ctx, in, sim.PlayOptions{Events: strings.Join(args, " "), Runs: o.runs, Version: e.Version.Version})
	if err != nil {
		return err
	}
	return e.Print(result, func(w io.Writer) { ui.Simulation(w, result, e.Screen()) })
}
