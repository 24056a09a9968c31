package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
)

func divergentMergeCmd(e *env) *cobra.Command {
	o := volumeOptions{merge: &api.MergeChoices{Files: map[string]string{}}}
	byHand := map[string]*[]string{}
	cmd := &cobra.Command{
		Use:   "merge SERVICE/VOLUME SET",
		Short: "Merge a divergent set into the volume",
		Long: `Replays the operations of a divergent set on the active volume, for files that have not changed
since the replicas diverged. Any other change is a collision between "ours" (the current volume) and
"theirs" (the set). The set is kept, so you can repeat the command. The exit status is 1 if
collisions remain unresolved.`,
		Example:           "  hanode volume divergent merge db/data SET --plan\n  hanode volume divergent merge db/data SET --policy both --theirs notes",
		Args:              cli.Args("SERVICE/VOLUME", "SET"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			for choice, paths := range byHand {
				for _, path := range *paths {
					if other := o.merge.Files[path]; other != "" && other != choice {
						return api.Errorf(api.CodeUsage, "%q was given to both --%s and --%s: choose one", path, min(choice, other), max(choice, other))
					}
					o.merge.Files[path] = choice
				}
			}
			o.set = args[1]
			return runVolume(ctx, e, api.VolumeMerge, args[0], o)
		}),
	}
	o.register(cmd, 0)
	f := cmd.Flags()
	f.StringVar(&o.node, "node", "", "`NODE` that has the set (default: search all nodes)")
	f.StringVar(&o.merge.Policy, "policy", "", "how to resolve collisions: newer, ours, theirs or both")
	f.BoolVar(&o.merge.Databases, "databases", false, "also merge database files")
	f.BoolVar(&o.merge.ListAll, "all", false, "list every change instead of the first 1000")
	byHand["ours"] = f.StringArray("ours", nil, "keep the current version of this `FILE`")
	byHand["theirs"] = f.StringArray("theirs", nil, "use the set's version of this `FILE`")
	byHand["both"] = f.StringArray("both", nil, "keep both versions of this `FILE`")
	return cmd
}
