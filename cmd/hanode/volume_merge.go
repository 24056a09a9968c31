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
		Short: "bring a set back into the volume",
		Long: "Repeats the operations of a set on the active's volume, where nobody has touched the same file since the fork. " +
			"Every other change is a collision between ours (the volume now) and theirs (the set). " +
			"The set stays, and the order may be repeated. Ends with status 1 if collisions stay open.",
		Example:           "  hanode volume divergent merge db/data SET --plan\n  hanode volume divergent merge db/data SET --policy both --theirs notes",
		Args:              cli.Args("SERVICE/VOLUME", "SET"),
		ValidArgsFunction: e.completeServices,
		RunE: cli.Run(func(ctx context.Context, args []string) error {
			for choice, paths := range byHand {
				for _, path := range *paths {
					if other := o.merge.Files[path]; other != "" && other != choice {
						return api.Errorf(api.CodeUsage, "%q is named by --%s and by --%s: choose one", path, min(choice, other), max(choice, other))
					}
					o.merge.Files[path] = choice
				}
			}
			o.set = args[1]
			return runVolume(ctx, e, api.VolumeMerge, args[0], askAlways, o)
		}),
	}
	o.register(cmd, 0)
	f := cmd.Flags()
	f.StringVar(&o.node, "node", "", "which node has the set; it is looked for")
	f.StringVar(&o.merge.Policy, "policy", "", "settle collisions: newer, ours, theirs or both")
	f.BoolVar(&o.merge.Databases, "databases", false, "merge files of databases too")
	f.BoolVar(&o.merge.ListAll, "all", false, "list every change instead of the first 1000")
	byHand["ours"] = f.StringArray("ours", nil, "leave this `file` as it is")
	byHand["theirs"] = f.StringArray("theirs", nil, "take the set's version of this `file`")
	byHand["both"] = f.StringArray("both", nil, "put the set's version beside this `file`")
	return cmd
}
