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
	return cli.Group("volume", "look at the data of services, and order something about a copy",
		volumeStatusCmd(e),
		volumeOrderCmd(e, api.VolumeVerify, askNever, "compare copies with the active's, byte for byte, while the service runs",
			"Compares every file of the other nodes' copies with the active's: content, metadata, extended attributes, link counts. Nothing is changed. Ends with status 1 if anything differs."),
		volumeOrderCmd(e, api.VolumeResync, askIfThere, "compare a copy with the active's from end to end",
			"Compares every byte of a copy that is not in sync with the active's. Only what differs crosses the network. "+
				"With --discard it releases a replica that refuses to follow because it has writes that exist nowhere else."),
		volumeOrderCmd(e, api.VolumeReplace, askAlways, "make a lost copy anew",
			"After a lost disk: recreates the missing backing directories on the node, and fills them from the active. Refused while the log calls this copy in sync. "+
				"An existing replica is deleted only if a reachable replica has all its data, or with --discard."),
		volumeOrderCmd(e, api.VolumeDisconnect, askAlways, "keep a copy away from the active",
			"The copy on the node follows no more, until \"hanode volume connect\". The service goes on, degraded."),
		volumeOrderCmd(e, api.VolumeConnect, askNever, "let a copy follow again", "Ends \"hanode volume disconnect\"."),
		volumeOrderCmd(e, api.VolumeAdopt, askAlways, "make an existing directory a volume, in place",
			"Makes a directory with files the backing of a volume, by a rename: nothing is copied. Before the volume is in the spec, on the first node of its service, with nothing having a file of it open."),
		volumeOrderCmd(e, api.VolumeRelease, askAlways, "give a volume's files back as a plain directory",
			"After the volume was taken out of the spec: its files on the node become a plain directory again, where they were mounted, by a rename. Other nodes keep their copies."),
		divergentCmd(e))
}

func divergentCmd(e *env) *cobra.Command {
	return cli.Group("divergent", "what was set aside from a copy, because nobody else had it",
		divergentOrderCmd(e, api.VolumeDivergent, "list SERVICE/VOLUME", askNever, 1, "list what was set aside, on all nodes"),
		divergentOrderCmd(e, api.VolumeDiff, "diff SERVICE/VOLUME SET", askNever, 2, "compare a set with what the volume holds now"),
		divergentOrderCmd(e, api.VolumeRestore, "restore SERVICE/VOLUME SET FILE", askNever, 3, "write a file of a set to a directory outside the volume, on the node that has the set"),
		divergentMergeCmd(e),
		divergentOrderCmd(e, api.VolumeDiscard, "discard SERVICE/VOLUME SET", askAlways, 2, "remove a set for good"))
}

func divergentOrderCmd(e *env, action, use string, ask asking, words int, short string) *cobra.Command {
	var o volumeOptions
	cmd := &cobra.Command{
		Use:               use,
		Short:             short,
		Example:           "  hanode volume divergent list db/data --node a",
		Args:              cobra.ExactArgs(words),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			o.set, o.file = strings.Join(args[1:min(2, len(args))], ""), strings.Join(args[min(2, len(args)):], "")
			return runVolume(ctx, e, action, args[0], ask, o)
		}),
	}
	o.register(cmd, 0)
	cmd.Flags().StringVar(&o.node, "node", "", "on which node; every one")
	if action == api.VolumeRestore {
		cmd.Flags().StringVar(&o.dir, "to", "", "the directory, or the path of a new file")
	}
	return cmd
}

func volumeStatusCmd(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "status SERVICE",
		Short:             "show every copy of a service's data, with position, lag and latency",
		Args:              cli.Args("SERVICE"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			service, volume, _ := strings.Cut(args[0], "/")
			a, err := ask(ctx, e, func(b api.Backend, ctx context.Context) (*api.VolumeAnswer, error) {
				return b.Volume(ctx, api.VolumeRequest{Action: api.VolumeStatus, Service: service, Volume: volume}, nil)
			})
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

func volumeOrderCmd(e *env, action string, ask asking, short, long string) *cobra.Command {
	var o volumeOptions
	cmd := &cobra.Command{
		Use:               action + " SERVICE/VOLUME",
		Short:             short,
		Long:              long,
		Example:           "  hanode volume " + action + " db/data --node b",
		Args:              cli.Args("SERVICE/VOLUME"),
		ValidArgsFunction: e.completeServices,
		RunE:              cli.Run(func(ctx context.Context, args []string) error { return runVolume(ctx, e, action, args[0], ask, o) }),
	}
	whose := "whose copy; the node that is asked"
	if action == api.VolumeVerify {
		whose = "whose copy; every one beside the active's"
	}
	o.register(cmd, 0)
	cmd.Flags().StringVar(&o.node, "node", "", whose)
	if action == api.VolumeResync || action == api.VolumeReplace {
		o.registerDiscard(cmd)
	}
	if action == api.VolumeRelease {
		cmd.Flags().StringVar(&o.dir, "to", "", "another directory on the same file system")
	}
	if action == api.VolumeAdopt {
		cmd.Example = "  hanode volume adopt db/data --from /var/lib/postgresql/15/main --plan"
		cmd.Flags().StringVar(&o.dir, "from", "", "the directory that becomes the volume and its mount point")
		cmd.Flags().StringVar(&o.backing, "backing", "", "where its bytes will live, on the same file system; beside it")
	}
	return cmd
}

func runVolume(ctx context.Context, e *env, action, name string, ask asking, o volumeOptions) error {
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
		if (ask == askAlways || len(o.discard) > 0) && !o.yes {
			ui.Volume(e.Stderr, a, e.Screen())
			if err := e.MustAgree(false, strings.TrimPrefix(action, api.VolumeDivergent+"-")+" "+strings.TrimSpace(name+" "+o.set)); err != nil {
				return err
			}
		}
		r.Plan = false
		if a, err = b.Volume(ctx, r, e.Progress()); err != nil {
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
		return api.Errorf(api.CodeFailed, "set %s is merged except for %s", o.set, api.Counted(int64(a.Merged.Open), "collision"))
	}
	for _, c := range a.Verified {
		if len(c.Differences) > 0 {
			return api.Errorf(api.CodeFailed, "the copy of %s/%s on %s is not what the active has", service, c.Volume, c.Member)
		}
	}
	return incompleteList(a)
}
