package data

import (
	"context"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/server"
)

// unprotect removes the write protection that volume servers have left on backing directories (D26), other than those in keep.
func (v *Copy) unprotect(keep ...cluster.VolumeSpec) {
	dirs := slices.DeleteFunc(append(v.remember().Made, v.backings()...), func(dir string) bool {
		return slices.ContainsFunc(keep, func(k cluster.VolumeSpec) bool { return k.Backing == dir })
	})
	if err := server.Unprotect(dirs); err != nil {
		v.Log.Warn("a backing directory remains read-only", "service", v.Service, "err", err)
	}
}

// launchProtected starts a volume server that write-protects its backing directories.
func launchProtected(ctx context.Context, cfg server.Config) (*server.Server, server.Ready, error) {
	cfg.Start.Protect = true
	return server.Launch(ctx, cfg)
}
