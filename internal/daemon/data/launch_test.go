package data

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/server"
)

func TestAServerDoesNotRunUnlessItsPreparationIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.wantText(r.tryLaunch(), "deadline exceeded") // there are no facts yet
		r.v.SetFacts(heldBy(2, 2))
		r.wantFault("^open .*mountinfo", r.tryLaunch)
		r.stopped = errors.New("stopped")
		r.wantText(r.tryLaunch(), "stopped")
		r.want("")

		r.stopped, r.exitTakes = nil, time.Second
		r.whileOpening(func() { r.must(os.WriteFile(r.v.file(), []byte("damaged"), 0o600)) })
		r.equal("wait for the killed server", timed(func() { r.wantText(r.tryLaunch(), "cannot read") }), time.Second)
	})
}

// whileOpening calls f during each later start of a server.
func (r *rig) whileOpening(f func()) {
	r.v.Launch = func(ctx context.Context, cfg server.Config) (*server.Server, server.Ready, error) {
		f()
		return r.launch(ctx, cfg)
	}
}

func TestChangesDuringTheStartOfAServerAreNotLost(t *testing.T) {
	withRig(t, func(r *rig) {
		r.whileOpening(func() {
			r.v.SetFacts(heldBy(7))
			r.set(func() { r.spec.Volumes[0].Mode = "async" })
		})
		r.process.exit()
		r.pass(3 * time.Second)
		r.want("start stop start")
		r.equal("active node", r.facts.Holder.Member, 7)
	})
}

func TestTheCoreLearnsAtOnceWhetherTheReplicaIsOpen(t *testing.T) {
	withRig(t, func(r *rig) {
		wantClosed := func(closed bool) {
			r.Helper()
			r.equal("closed", lastEvent[decide.OwnReplica](r).State == cluster.ReplicaClosed, closed)
		}
		r.equal("reported with a status", lastEvent[decide.OwnReplica](r).Before != nil, true)
		r.inject("status", hangs)
		r.set(func() { r.status.Patch = true })
		r.whileOpening(func() { time.Sleep(time.Second) })
		r.process.exit()
		r.pass(time.Second)
		wantClosed(true)
		r.want("start")
		wantClosed(false)
		r.equal("rewind in progress", r.rewinding, true)
		r.inject("exit", hangs)
		r.must(r.v.Fence(r.Context(), "a move"))
		wantClosed(true)
	})
}

func TestAFailedStartEndsTheWaitForTheReplica(t *testing.T) {
	withRig(t, func(r *rig) {
		r.inject("start", "bad header")
		r.process.exit()
		synctest.Wait()
		r.equal("timed out", timed(func() { r.wantText(r.v.Replica(r.Context()), "bad header") }) >= standingWait, false)
		r.wantText(errOf(r.v.spare()), "has just exited")
	})
}

func TestAVolumeThatLeavesTheSpecIsRecordedAsRemoved(t *testing.T) {
	withRig(t, func(r *rig) {
		all := append(r.v.Spec().Volumes, cluster.VolumeSpec{Name: "logs", Path: r.TempDir(), Backing: r.TempDir()})
		for _, n := range []int{2, 1} {
			r.set(func() { r.spec.Volumes = all[:n] })
			r.restart()
			r.equal("removed", r.v.remember().Had["logs"].Removed, n == 1)
		}
	})
}

// useCore answers queries from a cluster in which b is active, and which had other IDs before.
func (r *rig) useCore(formerIDs ...string) {
	c := daemontest.New(r.T, daemontest.Config{Spec: daemontest.DB})
	c.Grant("db", "b")
	c.Edit(func(st *state.State) { st.Was = formerIDs })
	core, err := c.Core()
	r.must(err)
	r.set(func() { r.core = core })
}

func TestASpecChangeSendsTheCurrentFactsToTheServer(t *testing.T) {
	withRig(t, func(r *rig) {
		r.useCore()
		r.v.SpecChanged()
		r.want("")
		r.equal("replicas in sync", r.facts.InSync, cluster.SetOf(1, 2))
	})
}

// writeHeader makes the backing directory a replica.
func (r *rig) writeHeader(clusterID string) (backing string) {
	backing = r.v.backings()[0]
	r.must(errors.Join(os.RemoveAll(backing), os.Mkdir(backing, 0o700)))
	r.must(journal.WriteHeader(disk.OS{}, backing, journal.Header{Cluster: clusterID, Service: "db", Volume: "v", Number: 1}))
	return backing
}

func TestAReplicaKeepsTheClusterIDWithWhichItWasCreated(t *testing.T) {
	r := newRig(t)
	r.useCore("first", "second")
	for header, want := range map[string]string{"5e": "5e", "second": "second", "foreign": "first"} {
		backing := r.writeHeader(header)
		for _, r.stopped = range []error{nil, io.EOF} {
			id, err := r.v.ID(backing)
			r.equal("ID", id, want)
			r.equal("error", err, r.stopped)
		}
	}
}

func TestAPromotionEndsWithItsTenure(t *testing.T) {
	withRig(t, func(r *rig) {
		r.inject("lead", hangs)
		for _, epoch := range []cluster.Epoch{3, 4} { // it waits for the server, or for the facts
			r.equal("wait", timed(func() {
				r.wantText(errOf(r.v.Lead(r.Context(), epoch, func() bool { return false })), "canceled")
			}), 20*time.Millisecond)
		}
	})
}
