package witness

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/logpipe"
)

// Defaults of the witness.
const (
	DataDir = "/var/lib/hanode-witness"
	Socket  = "/run/hanode-witness/hanode.sock"
)

// Funcs is what the commands do.
type Funcs struct {
	// Join makes this witness a member of one more cluster. A running witness takes it up by itself.
	Join func(context.Context, api.JoinOptions, api.Progress) (*api.JoinResult, error)
	// Run serves all clusters in the data directory until the context ends.
	Run func(context.Context, api.RunOptions) error
	// Status says what is served. Without a running witness it answers from the data directory, with Running false.
	Status func(ctx context.Context, socket, dataDir string) (*api.WitnessStatus, error)
	// Leave takes this witness out of one cluster.
	Leave func(context.Context, api.WitnessLeave, api.Progress) (*api.Outcome, error)
}

// Program is the name of the witness's own program.
const Program = "hanode-witness"

// Whole is that program. The program of a node is it, too, where it is called by this name.
func Whole(e *cli.Env, f Funcs) *cobra.Command {
	root := cli.Group(Program, "Witness and arbiter for hanode clusters", Commands(e, f, Program)...)
	root.Long = `hanode-witness is the tiebreaker for hanode clusters. As a witness, it provides the third vote for
a cluster of two nodes. As an arbiter, it does the same for two sites. It stores no service data.`
	root.AddCommand(&cobra.Command{Use: "version", Short: "Print the version", Example: "  " + Program + " version", Args: cli.Args(),
		RunE: cli.Run(func(context.Context, []string) error { return e.PrintVersion(Program) })})
	return cli.Program(e, root)
}

// Commands returns the commands; name is what stands before them on the command line ("hanode witness").
func Commands(e *cli.Env, f Funcs, name string) []*cobra.Command {
	return []*cobra.Command{joinCmd(e, f, name), runCmd(e, f, name), statusCmd(e, f, name), listCmd(e, f, name), leaveCmd(e, f, name), readdressCmd(e, name), arbiterCmd(e, name)}
}

func socketFlag(cmd *cobra.Command, e *cli.Env, socket *string) {
	def := Socket
	if s := e.Getenv("HANODE_SOCKET"); s != "" {
		def = s
	}
	cmd.Flags().StringVar(socket, "socket", def, "path of the witness's socket ($HANODE_SOCKET)")
}

type joinOptions struct {
	api.JoinOptions
	unit    bool
	start   bool
	timeout time.Duration
}

func joinCmd(e *cli.Env, f Funcs, name string) *cobra.Command {
	o := joinOptions{}
	cmd := &cobra.Command{
		Use:   "join --token TOKEN --name NAME --advertise IP[:PORT]",
		Short: "Join this machine to a cluster as its witness",
		Long: `Joins this machine to a cluster as its witness. A witness votes but stores no service data, and one
machine can serve several clusters. To get the single-use token, run "hanode token create --role
witness" on a node. The token includes the fingerprint of the cluster's CA. TCP and UDP port 7400
must be reachable in both directions.`,
		Example: "  " + name + " join --token TOKEN --name w --advertise 10.0.0.13 --start",
		Args:    cli.Args(),
		RunE:    cli.Run(func(ctx context.Context, _ []string) error { return runJoin(ctx, e, f, name, o) }),
	}
	JoinFlags(cmd, &o.JoinOptions, DataDir)
	cmd.Flags().BoolVar(&o.unit, "unit", false, "install the systemd unit without starting it")
	cmd.Flags().BoolVar(&o.start, "start", false, "install the binary and systemd unit if needed, then enable and start the daemon")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 2*time.Minute, "maximum time to wait")
	return cmd
}

// ReachedAtHelp describes the flag --reached-at of a member.
const ReachedAtHelp = "public IP or IP:PORT of --advertise when behind NAT; repeat for each --link"

// JoinFlags are the flags of join, of a witness and of a node alike.
func JoinFlags(cmd *cobra.Command, o *api.JoinOptions, dataDir string) {
	fl := cmd.Flags()
	fl.StringVar(&o.Token, "token", "", "join token; \"-\" reads it from stdin, which keeps it out of the process list")
	fl.StringVar(&o.Name, "name", "", "name of this member")
	fl.StringVar(&o.Advertise, "advertise", "", "address at which other members reach this one, as IP or IP:PORT (default port 7400)")
	fl.StringArrayVar(&o.Links, "link", nil, "additional address for a redundant network path (repeatable)")
	fl.StringArrayVar(&o.ReachedAt, "reached-at", nil, ReachedAtHelp)
	fl.StringVar(&o.Site, "site", "", "location label; members with the same label are assumed to fail together")
	fl.StringVar(&o.DataDir, "data", dataDir, "state directory")
	for _, n := range []string{"token", "name", "advertise"} {
		_ = cmd.MarkFlagRequired(n) // the flag was defined above
	}
}

// ReadToken reads the token from stdin if the flag says so.
func ReadToken(e *cli.Env, o *api.JoinOptions) error {
	if o.Token != "-" {
		return nil
	}
	b, err := io.ReadAll(io.LimitReader(e.Stdin, 4096))
	if err != nil {
		return fmt.Errorf("cannot read the token from stdin: %w", err)
	}
	if o.Token = strings.TrimSpace(string(b)); o.Token == "" {
		return api.Errorf(api.CodeUsage, "no token on stdin")
	}
	return nil
}

func runJoin(ctx context.Context, e *cli.Env, f Funcs, name string, o joinOptions) error {
	if err := ReadToken(e, &o.JoinOptions); err != nil {
		return err
	}
	o.Role = "witness"
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	res, err := f.Join(ctx, o.JoinOptions, e.Progress())
	if err != nil {
		return err
	}
	next := []string{name + " status"}
	switch unit := Service(name, o.DataDir); {
	case o.start:
		res.Unit, err = unit.Start()
	case o.unit:
		res.Unit, err = unit.Install("")
		next = append([]string{"systemctl enable --now hanode-witness"}, next...)
	default:
		next = append([]string{name + " run --data " + o.DataDir}, next...)
	}
	if err != nil {
		return err
	}
	if len(res.Next) == 0 {
		res.Next = next
	}
	return e.Print(res, func(w io.Writer) {
		fmt.Fprintf(w, "%s is now a witness of cluster %s (%s)\n", res.Name, res.Cluster, res.DataDir)
		e.Next(res.Next...)
	})
}

// Service is the unit of a witness; name is what stands before its commands.
func Service(name, data string) cli.Unit {
	words := strings.Fields(name)
	return cli.Unit{Name: "hanode-witness", Description: "hanode witness", Runtime: "hanode-witness", Exec: append(append([]string{"/usr/bin/" + words[0]}, words[1:]...), "run", "--data", data)}
}

func runCmd(e *cli.Env, f Funcs, name string) *cobra.Command {
	var o api.RunOptions
	var level string
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the witness daemon in the foreground",
		Long: `Runs the witness for all clusters in its state directory, in one process and on one port, until it
receives SIGTERM.`,
		Example: "  " + name + " run",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			log, flush, err := Logger(e.Stderr, level)
			if err != nil {
				return err
			}
			defer flush()
			o.Log, o.Version = log, e.Version
			return f.Run(ctx, o)
		}),
	}
	cmd.Flags().StringVar(&o.DataDir, "data", DataDir, "state directory")
	cmd.Flags().StringVar(&o.Group, "group", api.DefaultGroup, "group whose members may operate the cluster")
	cmd.Flags().StringVar(&level, "log", "info", "log level: debug, info, warn or error")
	socketFlag(cmd, e, &o.Socket)
	return cmd
}

// Logger is a daemon's log: what is at least of a level goes to w, and nobody waits for whoever reads there. flush gives
// that reader a second for the last lines.
func Logger(w io.Writer, level string) (log *slog.Logger, flush func(), err error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, nil, api.Errorf(api.CodeUsage, "invalid --log %s: must be debug, info, warn or error", level)
	}
	logpipe.KeepAlive()
	p := logpipe.New(w)
	return slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: l})), func() { p.Close(time.Second) }, nil
}

type where struct{ socket, data string }

func (o *where) flags(cmd *cobra.Command, e *cli.Env) {
	socketFlag(cmd, e, &o.socket)
	cmd.Flags().StringVar(&o.data, "data", DataDir, "state directory")
}

func statusCmd(e *cli.Env, f Funcs, name string) *cobra.Command {
	var o where
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the witness and its clusters",
		Long: `Shows the state of the witness and of the clusters that it serves. The exit status is 4 if the
witness is not running, a cluster has no quorum or an arbiter has failed.`,
		Example: "  " + name + " status",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			s, err := askStatus(ctx, f, o)
			if err != nil {
				return err
			}
			if len(s.Next) == 0 {
				s.Next = nextFor(s, name)
			}
			if err := e.Print(s, func(w io.Writer) { ui.Witness(w, s, e.Screen()) }); err != nil {
				return err
			}
			for _, c := range s.Clusters {
				if !c.Quorum {
					return &cli.Quiet{Status: api.ExitUnreachable}
				}
			}
			if !s.Running || slices.ContainsFunc(s.Arbiters, func(a api.WitnessArbiter) bool { return a.State == "failed" }) {
				return &cli.Quiet{Status: api.ExitUnreachable}
			}
			return nil
		}),
	}
	o.flags(cmd, e)
	return cmd
}

func askStatus(ctx context.Context, f Funcs, o where) (*api.WitnessStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return f.Status(ctx, o.socket, o.data)
}

func nextFor(s *api.WitnessStatus, name string) []string {
	switch {
	case len(s.Clusters)+len(s.Arbiters) == 0:
		return []string{"hanode token create --role witness     on a node, then here:", name + " join --token TOKEN --name w --advertise IP"}
	case !s.Running:
		return []string{"systemctl start hanode-witness", "journalctl -u hanode-witness -n 50"}
	}
	return []string{"hanode status     on a node"}
}

func listCmd(e *cli.Env, f Funcs, name string) *cobra.Command {
	var o where
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the clusters that this witness serves",
		Example: "  " + name + " list",
		Args:    cli.Args(),
		RunE: cli.Run(func(ctx context.Context, _ []string) error {
			s, err := askStatus(ctx, f, o)
			if err != nil {
				return err
			}
			return e.Print(map[string]any{"clusters": s.Clusters}, func(w io.Writer) {
				ui.WitnessClusters(w, s.Clusters, e.Screen())
			})
		}),
	}
	o.flags(cmd, e)
	return cmd
}

func leaveCmd(e *cli.Env, f Funcs, name string) *cobra.Command {
	var o api.WitnessLeave
	var yes bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "leave CLUSTER",
		Short: "Remove this witness from a cluster",
		Long: `Removes this witness from a cluster. The cluster keeps running, but cannot recover automatically
from another failure. Add a new witness first with "hanode member replace".`,
		Example: "  " + name + " leave shop",
		Args:    cli.Args("CLUSTER"),
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.Cluster = args[0]
			return runLeave(ctx, e, f, name, o, yes, timeout)
		}),
	}
	cmd.Flags().StringVar(&o.DataDir, "data", DataDir, "state directory")
	cmd.Flags().BoolVar(&o.Wipe, "wipe", false, "delete the witness's state for that cluster")
	cmd.Flags().StringVar(&o.Reason, "reason", "", "reason to record in the log")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "maximum time to wait")
	return cmd
}

func runLeave(ctx context.Context, e *cli.Env, f Funcs, name string, o api.WitnessLeave, yes bool, timeout time.Duration) error {
	if err := e.MustAgree(yes, "remove this witness from "+o.Cluster); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := f.Leave(ctx, o, e.Progress())
	if err != nil {
		return err
	}
	if len(out.Next) == 0 {
		out.Next = []string{name + " list"}
	}
	return e.Print(out, func(w io.Writer) {
		ui.Outcome(w, out, e.Screen())
		e.Next(out.Next...)
	})
}
