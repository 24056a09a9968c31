package upkeep

import (
	"context"
	"errors"
	"io"
	"runtime"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
)

// maxBundled is how many of the newest decisions a bundle shows in words; state.pb holds all that are kept.
const maxBundled = 50

// DebugBundle writes what is needed to look into a problem elsewhere.
func (b *Handlers) DebugBundle(ctx context.Context, w io.Writer) error {
	decisions := api.ForCaller(ctx, b.Reporter.Newest(maxBundled))
	c := b.Cluster.Snapshot()
	st := api.ForCaller(ctx, c.State().Redacted())
	status, err := b.Reporter.Status(ctx, api.StatusQuery{})
	if err != nil {
		return err
	}
	bw := api.NewBundle(w, "hanode-"+b.Self, time.Now())
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return errors.Join(bw.AddJSON("status.json", api.ForCaller(ctx, status)), bw.AddJSON("decisions.json", decisions), bw.AddJSON("events.json", st.Events), bw.AddJSON("health.json", b.Member.Health()), bw.Add("state.pb", st.Snapshot()), bw.AddJSON("raft.json", b.Raft.Stats()), bw.Add("stacks.txt", stacks), bw.Close())
}

// The format of a backup, as backup.json in it says, and the file with the agreed state.
const (
	backupFormat = 1
	backupState  = "state.pb"
)

// Backup writes what a cluster is made anew from: the agreed state, the spec as it was written, and the authority.
func (b *Handlers) Backup(_ context.Context, w io.Writer) error {
	ca := b.Authority
	if ca == nil {
		return api.Refusal("backup refused", "this node does not have the key of the cluster's certificate authority", "run the backup on a node that has ca.key")
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return api.Errorf(api.CodeFailed, "%v", err)
	}
	st := c.State().Redacted()
	bw := api.NewBundle(w, "hanode-backup-"+st.Name, time.Now())
	return errors.Join(bw.AddJSON("backup.json", map[string]any{"format": backupFormat, "cluster": st.Name, "cluster_id": st.ClusterID, "fork_count": st.ForkCount, "node": b.Self,
		"at": api.At(time.Now()), "version": b.Release, "feature_level": st.FeatureLevel, "spec_version": st.Spec.N}),
		bw.Add(backupState, st.Snapshot()), bw.Add("spec.hcl", st.Spec.Source), bw.Add(pki.CAKeyFile, key), bw.Add(pki.CAFile, pki.EncodeCerts(ca.Cert)), bw.Close())
}
