package main

import (
	"cmp"
	"context"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

func volumeCmd(e *env) *cobra.Command {
	return cli.Group("volume", "Inspect and repair replicated volumes",
		volumeListCmd(e), volumeStatusCmd(e), volumeBackupCmd(e), volumeBackupsCmd(e),
		volumeOrderCmd(e, api.VolumeVerify, "Verify replicas against the active node while the service runs",
			`Compares every file of each replica with the active node, including content, metadata, extended
attributes and link counts. The command changes nothing. The exit status is 1 if there are
differences. Otherwise, it is 5 if an image volume kept changing and could not be verified.
Replicas at a second site are not compared.`),
		volumeOrderCmd(e, api.VolumeResync, "Resynchronize a replica with a full comparison",
			`Compares every byte of an out-of-sync replica with the active node and transfers only the
differences. If the replica refuses to resynchronize because it has writes that exist nowhere else,
--discard gives up those writes.`),
		volumeOrderCmd(e, api.VolumeReplace, "Recreate a replica after a disk failure",
			`Recreates the missing backing directories on a node and fills them from the active node. The command
is refused while the cluster records this replica as in sync. An existing replica is deleted only if
a reachable replica has all its data, or if you use --discard.`),
		volumeOrderCmd(e, api.VolumeDisconnect, "Stop replicating to a node",
			`Stops replicating to a node until you run "hanode volume connect". The service keeps running in a
degraded state.`),
		volumeOrderCmd(e, api.VolumeConnect, "Resume replicating to a node", `Reconnects a replica after "hanode volume disconnect".`),
		volumeOrderCmd(e, api.VolumeAdopt, "Convert an existing directory to a volume in place",
			`Renames an existing directory so that it becomes the backing directory of a volume. No data is
copied. Run the command on the service's first node before you add the volume to the spec. No
process may have files open in the directory.

After "hanode restore" on a new machine, the command provides the files of a volume that is already
in the spec.`),
		volumeOrderCmd(e, api.VolumeRelease, "Convert a volume back to a plain directory",
			`Renames a volume's backing directory to its former mount point on one node. Remove the volume from
the spec first. Other nodes keep their replicas.`),
		divergentCmd(e))
}

func divergentCmd(e *env) *cobra.Command {
	return cli.Group("divergent", "Inspect and recover divergent writes",
		divergentOrderCmd(e, api.VolumeDivergent, "list SERVICE/VOLUME", 1, "List divergent sets on all nodes"),
		divergentOrderCmd(e, api.VolumeDiff, "diff SERVICE/VOLUME SET", 2, "Compare a divergent set with the current volume"),
		divergentOrderCmd(e, api.VolumeRestore, "restore SERVICE/VOLUME SET FILE", 3, "Extract a file from a divergent set to a directory on the same node"),
		divergentMergeCmd(e),
		divergentOrderCmd(e, api.VolumeDiscard, "discard SERVICE/VOLUME SET", 2, "Delete a volume's files from a divergent set permanently"))
}

func divergentOrderCmd(e *env, action, use string, words int, short string) *cobra.Command {
	var o volumeOptions
	cmd := &cobra.Command{
		Use:               use,
		Short:             short,
		Example:           "  hanode volume divergent " + strings.NewReplacer("SERVICE/VOLUME", "db/data", "FILE", "report.csv --to /root/recovered").Replace(use) + " --node a",
		Args:              cli.Args(strings.Fields(use)[1 : words+1]...),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.set, o.file = strings.Join(args[1:min(2, len(args))], ""), strings.Join(args[min(2, len(args)):], "")
			return runVolume(ctx, e, action, args[0], o)
		}),
	}
	o.register(cmd, 0)
	cmd.Flags().StringVar(&o.node, "node", "", "`NODE` that has the set (default: all nodes)")
	if action == api.VolumeDivergent || action == api.VolumeDiff {
		for _, released := range []string{"plan", "yes", "reason"} { // they have no effect on a command that only reads
			cmd.Flags().Lookup(released).Hidden = true
		}
	}
	if action == api.VolumeDiscard {
		cmd.Long = `Deletes the files of one volume from a divergent set. The set keeps the files of the service's other
volumes, and is deleted with the last of them. To delete the whole set, specify only SERVICE.`
	}
	if action == api.VolumeRestore {
		cmd.Flags().StringVar(&o.dir, "to", "", "destination directory or new file")
	}
	return cmd
}

func volumeStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status [SERVICE]",
		Short: "Show the position, lag and latency of each replica",
		Long: `Shows the position, replication lag and latency of each replica. Without SERVICE, the command shows
every service at this site that has volumes or memory regions.`,
		Example:           "  hanode volume status\n  hanode volume status db",
		Args:              atMostOne("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			if len(args) == 0 {
				return runVolumeStatusAll(ctx, e)
			}
			a, err := e.volumeStatus(ctx, args[0])
			if err != nil {
				return err
			}
			return e.Print(a, func(w io.Writer) { ui.Volume(w, a, e.Screen()) })
		}),
	}
}

type volumeOptions struct {
	orderFlags
	node, dir string
	backing   string
	set, file string
	merge     *api.MergeChoices
}

func volumeOrderCmd(e *env, action, short, long string) *cobra.Command {
	var o volumeOptions
	cmd := &cobra.Command{
		Use:               action + " SERVICE/VOLUME",
		Short:             short,
		Long:              long,
		Example:           "  hanode volume " + action + " db/data --node b",
		Args:              cli.Args("SERVICE/VOLUME"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runVolume(ctx, e, action, args[0], o) }),
	}
	switch action {
	case api.VolumeResync, api.VolumeReplace, api.VolumeDisconnect, api.VolumeConnect:
		cmd.Use, cmd.Args, cmd.Example = action+" SERVICE", cli.Args("SERVICE"), "  hanode volume "+action+" db --node b"
		cmd.Long += "\n\nThe command applies to all volumes of the service. SERVICE/VOLUME is accepted too, unless it would discard data in another volume."
	}
	whose := "`NODE` of the replica (default: the node that receives the command)"
	if action == api.VolumeVerify {
		whose = "`NODE` of the replica (default: all except the active node)"
	}
	o.register(cmd, 0)
	cmd.Flags().StringVar(&o.node, "node", "", whose)
	if action == api.VolumeResync || action == api.VolumeReplace {
		o.registerDiscard(cmd)
	}
	if action == api.VolumeRelease {
		cmd.Flags().StringVar(&o.dir, "to", "", "destination directory on the same file system (default: the former mount point)")
	}
	if action == api.VolumeAdopt {
		cmd.Example = "  hanode volume adopt db/data --from /var/lib/postgresql/15/main --plan"
		cmd.Flags().StringVar(&o.dir, "from", "", "existing directory, which becomes the volume's mount point")
		cmd.Flags().StringVar(&o.backing, "backing", "", "backing directory on the same file system (default: next to the --from directory)")
	}
	return cmd
}

func runVolume(ctx context.Context, e *env, action, name string, o volumeOptions) error {
	service, volume, _ := strings.Cut(name, "/")
	for _, p := range []*string{&o.dir, &o.backing} { // the daemon works elsewhere
		if abs, err := filepath.Abs(*p); err == nil && *p != "" {
			*p = abs
		}
	}
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.timeout, noTimeout)) // the work grows with the data
	defer cancel()
	r := api.VolumeRequest{Order: o.order(), Action: action, Service: service, Volume: volume, Node: o.node, Dir: o.dir, Backing: o.backing, Set: o.set, File: o.file, Merge: o.merge}
	r.Plan = action != api.VolumeDivergent && action != api.VolumeDiff // those only look
	o.plan = o.plan || !r.Plan
	a, err := askVolume(ctx, e, b, r) // refused before anybody is asked
	if err != nil {
		return err
	}
	if !o.plan {
		if c := api.OpVolume.Confirmation(r); e.mustConfirm(c, o.yes) {
			ui.VolumePrompt(e.Stderr, a, e.Screen())
			if err := e.confirm(c, strings.TrimPrefix(action, api.VolumeDivergent+"-")+" "+strings.TrimSpace(name+" "+o.set)); err != nil {
				return err
			}
		}
		r.Plan = false
		if a, err = api.CallVolume(ctx, b, r, e.Progress()); err != nil {
			return err
		}
		if len(a.Next) == 0 {
			a.Next = append(a.Next, "hanode volume status "+service)
		}
	}
	if err := e.Print(a, func(w io.Writer) {
		ui.Volume(w, a, e.Screen())
		e.Next(a.Next...)
	}); err != nil {
		return err
	}
	if a.Merged != nil && a.Merged.Open > 0 && !a.Plan {
		return api.Errorf(api.CodeFailed, "set %s was merged except for %s", o.set, api.Counted(int64(a.Merged.Open), "collision"))
	}
	for _, c := range a.Verified {
		if len(c.Differences) > 0 {
			return api.Errorf(api.CodeFailed, "the replicas of %s/%s on %s and on the active node differ. The comparison does not show which one is correct, "+
				"so inspect the listed files on both nodes before you overwrite either with hanode volume resync", service, c.Volume, c.Member)
		}
	}
	for _, c := range a.Verified {
		if c.Unverified() {
			return api.Errorf(api.CodeTimeout, "the replica of %s/%s on %s was not verified, because its image kept changing", service, c.Volume, c.Member)
		}
	}
	return incompleteList(a)
}
