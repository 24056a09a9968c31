package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Readdressing is the command readdress, of a node and of a witness alike.
type Readdressing struct {
	Unit string // of the daemon
	// Dir returns the state directory.
	Dir func() (string, error)
	// Write stores the addresses.
	Write func(*member.Dir, map[string]membership.Location) ([]member.Move, error)
}

// readdressed is the result of readdress.
type readdressed struct {
	Members  api.List[member.Move] `json:"members"`
	Warnings api.List[string]      `json:"warnings"`
	Next     api.List[string]      `json:"next"`
}

// Command returns the command. name is what stands before it on the command line.
func (r Readdressing) Command(e *cli.Env, name string) *cobra.Command {
	var reachedAt []string
	cmd := &cobra.Command{
		Use:   "readdress NAME=IP[:PORT][,LINK...]...",
		Short: "Change the addresses of several members without a quorum",
		Long: `Records new member addresses in this machine's state directory. Use it when a cluster moves to
another network; no quorum is needed. On every node and witness, stop the daemon, run this command
with the same arguments, and start the daemon. The cluster stores the addresses once it has a quorum
again. Data, votes and certificates are not changed.

Name every member whose address changes. List additional links after a member's address, separated
by commas. You can repeat the command to correct a mistake or to return to the old addresses.`,
		Example: "  " + name + " readdress a=10.5.0.11 b=10.5.0.12 w=10.5.0.13",
		RunE: cli.Run(func(_ context.Context, args []string) error {
			to, err := parseMoves(args, reachedAt)
			if err != nil {
				return api.Errorf(api.CodeUsage, "%v", err)
			}
			return r.run(e, to)
		}),
	}
	cmd.Flags().StringArrayVar(&reachedAt, "reached-at", nil, "public addresses of a member behind NAT, as NAME=IP[:PORT][,...] (repeatable)")
	return cmd
}

func parseMoves(args, reachedAt []string) (map[string]membership.Location, error) {
	if len(args) == 0 {
		return nil, errors.New("specify the members and their new addresses, such as a=10.5.0.11 b=10.5.0.12")
	}
	private, err := byName(args)
	if err != nil {
		return nil, err
	}
	public, err := byName(reachedAt)
	if err != nil {
		return nil, fmt.Errorf("--reached-at %w", err)
	}
	for name := range public {
		if private[name] == nil {
			return nil, fmt.Errorf("--reached-at names %s, but its private address is missing: add %[1]s=IP", name)
		}
	}
	to := map[string]membership.Location{}
	for name, addrs := range private {
		if to[name], err = membership.ParseLocation(addrs[0], addrs[1:], public[name]); err != nil {
			return nil, fmt.Errorf("%s: %s", name, strings.NewReplacer("--advertise", "address", "--link", "link").Replace(err.Error()))
		}
	}
	return to, nil
}

func byName(args []string) (map[string][]string, error) {
	out := map[string][]string{}
	for _, arg := range args {
		name, addrs, ok := strings.Cut(arg, "=")
		switch {
		case !ok || name == "" || addrs == "":
			return nil, fmt.Errorf("%q: expected NAME=IP, such as a=10.5.0.11", arg)
		case out[name] != nil:
			return nil, fmt.Errorf("%s is listed twice: separate a member's addresses with commas", name)
		}
		out[name] = strings.Split(addrs, ",")
	}
	return out, nil
}

func (r Readdressing) run(e *cli.Env, to map[string]membership.Location) error {
	dir, err := r.Dir()
	if err != nil {
		return err
	}
	out := readdressed{Next: []string{"systemctl start " + r.Unit}}
	err = member.WhileStopped(dir, func(d *member.Dir) (err error) {
		out.Members, err = r.Write(d, to)
		for _, m := range out.Members {
			if absent := member.Absent(m.To); m.Name == d.Identity.Name && len(absent) > 0 {
				out.Warnings = append(out.Warnings, fmt.Sprintf("%s is not assigned to this machine yet, so %s is unreachable at that address", strings.Join(absent, ", "), m.Name))
			}
			if len(m.From.ReachedAt) > 0 && len(m.To.ReachedAt) == 0 {
				out.Warnings = append(out.Warnings, fmt.Sprintf("%s no longer has a public address: if it stays behind NAT, add --reached-at %[1]s=IP", m.Name))
			}
		}
		return err
	})
	switch {
	case errors.Is(err, member.ErrDaemonRuns):
		return api.Refusal("readdress refused", "the daemon is running", "systemctl stop "+r.Unit+", then run this command again")
	case errors.As(err, new(member.Misuse)):
		return api.Errorf(api.CodeUsage, "%v", err)
	case err != nil:
		return api.Errorf(api.CodeFailed, "%v", err)
	}
	return e.Print(out, func(w io.Writer) {
		for _, m := range out.Members {
			if m.To.Equal(m.From) {
				fmt.Fprintf(w, "%s stays at %v\n", m.Name, m.To)
			} else {
				fmt.Fprintf(w, "%s moves from %v to %v\n", m.Name, m.From, m.To)
			}
		}
		for _, warning := range out.Warnings {
			e.Say("note: %s", warning)
		}
		e.Next(out.Next...)
	})
}

func readdressCmd(e *cli.Env, name string) *cobra.Command {
	var dataDir, cluster string
	cmd := Readdressing{Unit: Program, Dir: func() (string, error) { return dirOf(dataDir, cluster) }, Write: (*member.Dir).Readdress}.Command(e, name)
	cmd.Flags().StringVar(&dataDir, "data", DataDir, "state directory")
	cmd.Flags().StringVar(&cluster, "cluster", "", "name or ID of the cluster, if this witness serves several")
	return cmd
}

// dirOf finds the state directory of a cluster. An empty name stands for the only one.
func dirOf(dataDir, cluster string) (string, error) {
	dirs, err := Dirs(dataDir)
	if err != nil {
		return "", api.Errorf(api.CodeFailed, "%v", err)
	}
	var found, served []string
	for _, d := range dirs {
		var id member.Identity
		if err := member.ReadIdentity(d, &id); err != nil {
			return "", api.Errorf(api.CodeFailed, "%v", err)
		}
		served = append(served, id.Cluster+" ("+id.ClusterID+")")
		if cluster == "" || cluster == id.Cluster || cluster == id.ClusterID {
			found = append(found, d)
		}
	}
	switch {
	case len(served) == 0:
		return "", api.Errorf(api.CodeUsage, "no cluster found in %s: specify the witness's state directory with --data", dataDir)
	case len(found) != 1:
		return "", api.Errorf(api.CodeUsage, "choose one cluster with --cluster: this witness serves %s", strings.Join(served, ", "))
	}
	return found[0], nil
}
