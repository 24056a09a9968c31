package main

import (
	"github.com/spf13/cobra"

	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/node"
	"github.com/hanode/hanode/internal/daemon/witness"
)

func memberReaddressCmd(e *env) *cobra.Command {
	var data, site string
	cmd := witness.Readdressing{
		Unit: "hanode",
		Dir:  func() (string, error) { return data, nil },
		Write: func(d *member.Dir, to map[string]membership.Location) ([]member.Move, error) {
			if site != "" {
				return node.ReaddressSite(d, site, to)
			}
			return d.Readdress(to)
		},
	}.Command(e.Env, "hanode member")
	cmd.Flags().StringVar(&data, "data", dataDir, "state directory")
	cmd.Flags().StringVar(&site, "site", "", "treat the names as nodes of this remote `SITE`; needed only if both sites have moved")
	return cmd
}
