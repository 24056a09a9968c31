// Command hanode is the daemon of a node and all commands of operators. Commands that belong together share a file, and each
// takes its world as an argument; what runs a node is wired in seams.go.
package main

import (
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

var version string // set by the linker

func main() {
	e := &env{Env: cli.System(version), dial: dialSocket, seams: wire()}
	if child, ok := e.child(os.Args[1:]); ok {
		os.Exit(child())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	status := 0
	if filepath.Base(os.Args[0]) == witness.Program { // one file is enough for all members
		status = cli.Execute(ctx, e.Env, witness.Whole(e.Env, e.witness), os.Args[1:])
	} else {
		status = run(ctx, e, os.Args[1:])
	}
	stop()
	os.Exit(status)
}

// env is the world of the commands.
type env struct {
	*cli.Env
	seams
	socket string
	pass   string // file; "": the daemon of this machine is asked
	dial   func(socket string) (backend api.Backend, hangUp func())
}

func dialSocket(socket string) (api.Backend, func()) {
	c := api.Dial(socket)
	return c, c.Close
}

// daemon returns the daemon that --socket or HANODE_SOCKET chooses; call hangUp at the end.
func (e *env) daemon() (b api.Backend, hangUp func()) {
	if e.pass != "" {
		return dialRemote(e.pass)
	}
	return e.dial(e.socket)
}

// run is the whole program but its exit.
func run(ctx context.Context, e *env, args []string) int {
	return cli.Execute(ctx, e.Env, commands(e), args)
}

func commands(e *env) *cobra.Command {
	root := cli.Group("hanode", "High-availability cluster manager for Linux")
	global := root.PersistentFlags()
	global.StringVar(&e.socket, "socket", firstOf(e.Getenv("HANODE_SOCKET"), api.DefaultSocket), "path of the daemon's socket ($HANODE_SOCKET)")
	global.StringVar(&e.pass, "credential", firstOf(e.Getenv("HANODE_CREDENTIAL"), e.Getenv("HANODE_PASS")), "manage a remote cluster with this credential `FILE` ($HANODE_CREDENTIAL)")
	cli.FormerName(global, "credential", "pass")
	for _, g := range []struct {
		id, title string
		cmds      []*cobra.Command
	}{
		{"inspect", "Inspect:", []*cobra.Command{statusCmd(e), explainCmd(e), simulateCmd(e), eventsCmd(e), availabilityCmd(e), incidentCmd(e), alarmCmd(e), checkCmd(e), verifyCmd(e), waitCmd(e), leaderCmd(e), consoleCmd(e), webCmd(e)}},
		{"services", "Manage services:", []*cobra.Command{applyCmd(e), specCmd(e), serviceCmd(e), volumeCmd(e), pauseCmd(e), resumeCmd(e), tryCmd(e), importCmd(e), agentCmd(e)}},
		{"move", "Switchover and failover:", []*cobra.Command{switchoverCmd(e), failoverCmd(e), failbackCmd(e), approveCmd(e), declineCmd(e)}},
		{"cluster", "Manage the cluster:", []*cobra.Command{initCmd(e), nodeCmd(e), memberCmd(e), tokenCmd(e), joinCmd(e), leaveCmd(e), witnessCmd(e), siteCmd(e)}},
		{"recovery", "Backup and recovery:", []*cobra.Command{rewindCmd(e), backupCmd(e), restoreCmd(e), drillCmd(e), fenceCmd(e), forceCmd(e), recoverCmd(e)}},
		{"maintenance", "Maintenance and security:", []*cobra.Command{upgradeCmd(e), operatorCmd(e), certCmd(e), keyCmd(e), alertCmd(e), debugCmd(e)}},
		{"other", "Other commands:", []*cobra.Command{runCmd(e), demoCmd(e), versionCmd(e), manCmd(e)}},
	} {
		root.AddGroup(&cobra.Group{ID: g.id, Title: g.title})
		for _, c := range g.cmds {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}
	addSynonyms(e, root)
	introduce(root)
	answerHabits(cli.Program(e.Env, root))
	root.SetHelpCommandGroupID("other")
	root.SetCompletionCommandGroupID("other")
	return root
}

func witnessCmd(e *env) *cobra.Command {
	return cli.Group("witness", "Run and manage a witness, which votes but stores no service data", witness.Commands(e.Env, e.witness, "hanode witness")...)
}

func firstOf(values ...string) string {
	for _, v := range values {
		if v != "" {
			return v
		}
	}
	return ""
}
