// Package terminal is the console for a terminal: hanode console.
//
// It is an ordinary client of the API. It draws with the renderers of package ui, and offers the actions of package
// action. Requests run in the background, so keys work while a daemon hangs. A screen that is not current has no
// colors, states its age, and offers no actions.
//
// A key never changes the cluster directly. It opens a dialog with the plan, in which Cancel is selected. Keys that
// were typed ahead over a slow link therefore cannot confirm an action before its plan has arrived.
package terminal

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/api"
)

// Cluster is a cluster that the console can show.
type Cluster struct {
	Name    string // shown until the cluster reports its own
	Backend api.Backend
	Role    string   // of the credential; "" if only the daemon knows it
	Command string   // what precedes the arguments of an equivalent command: "hanode --credential alice.credential"
	Env     []string // variables that point a command at this cluster
	// StateDir is where the local daemon saves its last known state. It is empty for a remote cluster.
	StateDir string
}

// Config configures the console.
type Config struct {
	Clusters []Cluster // at least one; the first is shown at the start
	ReadOnly bool
	Color    bool
	Zone     *time.Location
	FPS      int    // the most screen updates per second
	Program  string // path of the hanode binary, which runs typed commands
}

// Run shows the console until the user quits.
func Run(ctx context.Context, cfg Config, in io.Reader, out io.Writer) error {
	// Ctrl-C in a typed command must stop only that command, but it also cancels the caller's context.
	// Bubble Tea handles signals itself while the console has the terminal.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	_, err := tea.NewProgram(newModel(ctx, cfg), tea.WithInput(in), tea.WithOutput(out), tea.WithFPS(cfg.FPS)).Run()
	if errors.Is(err, tea.ErrInterrupted) {
		return nil
	}
	return err
}

// command prepares a program that uses the same cluster as the console.
func (c *Cluster) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(cmd.Environ(), c.Env...)
	return cmd
}
