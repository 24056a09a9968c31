package witness

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
)

func arbiterCmd(e *cli.Env, name string) *cobra.Command {
	return cli.Group("arbiter", "Act as the arbiter for pairs of sites", arbiterAddCmd(e, name), arbiterRemoveCmd(e, name))
}

type arbiterOptions struct {
	advertise, reachedAt, dataDir string
	ttl                           time.Duration
	start                         bool
}

func arbiterAddCmd(e *cli.Env, name string) *cobra.Command {
	var o arbiterOptions
	cmd := &cobra.Command{
		Use:   "add NAME --advertise IP[:PORT]",
		Short: "Create an arbiter for a pair of sites",
		Long: `Creates an arbiter for a pair of sites on this machine, and prints a single-use token for "hanode
site arbiter join" on stdout. The machine must be at a third location, and all nodes of both sites
must be able to reach it on TCP port 7400. A running witness starts the new arbiter automatically.`,
		Example: "  " + name + " arbiter add paris-lyon --advertise 192.0.2.9 --start",
		Args:    cli.Args("NAME"),
		RunE: cli.Run(func(_ context.Context, args []string) error {
			t, err := addArbiter(args[0], o)
			if err != nil {
				return err
			}
			if !o.start {
				t.Next = []string{name + " run --data " + o.dataDir + "     unless it is already running"}
			}
			t.Next = append(t.Next, "hanode site arbiter join --token TOKEN     on one node of either site")
			err = e.Print(t, func(w io.Writer) {
				fmt.Fprintln(w, t.Token)
				e.Say("token for one pair of sites, valid until %s", e.Screen().Clock(t.Expires.Time))
				e.Next(t.Next...)
			})
			if err == nil && o.start {
				_, err = Service(name, o.dataDir).Start()
			}
			return err
		}),
	}
	fl := cmd.Flags()
	fl.StringVar(&o.advertise, "advertise", "", "local address to listen on, as IP or IP:PORT (default port 7400)")
	fl.StringVar(&o.reachedAt, "reached-at", "", "HOST:PORT that the nodes connect to, if it differs from --advertise (for example behind NAT)")
	fl.StringVar(&o.dataDir, "data", DataDir, "state directory")
	fl.DurationVar(&o.ttl, "ttl", time.Hour, "how long the token is valid")
	fl.BoolVar(&o.start, "start", false, "install the binary and systemd unit if needed, then enable and start the daemon")
	_ = cmd.MarkFlagRequired("advertise") // the flag was defined above
	return cmd
}

func addArbiter(name string, o arbiterOptions) (*api.Token, error) {
	if o.ttl < time.Second || o.ttl > 24*time.Hour {
		return nil, api.Errorf(api.CodeUsage, "invalid --ttl %v: must be between 1s and 24h", o.ttl)
	}
	addrs, err := member.ListensAt(member.JoinOptions{Name: name, Advertise: o.advertise})
	if err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	called := cmp.Or(o.reachedAt, addrs[0].String())
	if u, err := url.Parse("//" + called); err != nil || u.Host != called || u.Hostname() == "" || u.Port() == "" {
		return nil, api.Errorf(api.CodeUsage, "invalid --reached-at %s: expected a host and port, such as 192.0.2.9:7400", called)
	}
	seat := arbiter.Seat{Name: name, Listen: addrs[0], Expires: time.Now().Add(o.ttl)}
	token, err := arbiter.Add(o.dataDir, seat, called)
	if err != nil {
		return nil, api.Errorf(api.CodeRefused, "%v", err)
	}
	return &api.Token{Token: token, Role: "arbiter", Expires: api.At(seat.Expires)}, nil
}

func arbiterRemoveCmd(e *cli.Env, name string) *cobra.Command {
	var dataDir string
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Delete an arbiter and its votes",
		Long: `Deletes an arbiter and its votes. Sites that still use it lose their tiebreaker, so first run
"hanode site arbiter remove" at one of them, or connect them to another arbiter.`,
		Example: "  " + name + " arbiter remove paris-lyon",
		Args:    cli.Args("NAME"),
		RunE: cli.Run(func(_ context.Context, args []string) error {
			if err := e.MustAgree(yes, "delete the arbiter "+args[0]); err != nil {
				return err
			}
			if err := arbiter.Remove(dataDir, args[0]); err != nil {
				return api.Errorf(api.CodeRefused, "%v", err)
			}
			out := &api.Outcome{Text: "the arbiter " + args[0] + " was deleted"}
			return e.Print(out, func(w io.Writer) { ui.Outcome(w, out, e.Screen()) })
		}),
	}
	cmd.Flags().StringVar(&dataDir, "data", DataDir, "state directory")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// describeArbiters adds the seats to a status; w is nil when no witness runs.
func describeArbiters(out *api.WitnessStatus, seats []arbiter.Seat, w *Witness) {
	for _, s := range seats {
		a := api.WitnessArbiter{Name: s.Name, ID: s.ID, State: "up", Sites: s.Sites, HeardMs: api.Ms(s.Heard)}
		switch {
		case s.Err != nil:
			a.State, a.Note = "failed", s.Err.Error()
		case w == nil:
			a.State = "stopped"
		case !w.listensOn(s.Listen):
			a.State, a.Note = "failed", fmt.Sprintf("the witness is not listening on %v yet: run systemctl restart hanode-witness", s.Listen)
		case len(s.Sites) > 0:
		case time.Now().After(s.Expires):
			a.State, a.Note = "expired", "the token expired unused: remove the arbiter and add it again"
		default:
			a.State = "invited"
		}
		if out.Arbiters = append(out.Arbiters, a); s.Err == nil {
			out.Listen = cmp.Or(out.Listen, s.Listen.String())
		}
	}
}
