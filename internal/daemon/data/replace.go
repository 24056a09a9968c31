package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/server"
	"github.com/hanode/hanode/replication/tree"
)

// roomRemedy is what to do about a copy that says that its disk is full; "" if it says something else.
func roomRemedy(why string) string {
	if !server.IsDiskFull(why) {
		return ""
	}
	return "free up space on that disk, or delete files in the volume; replication then resumes automatically"
}

// copyFailed raises the alarm about this node's copy, which does not lead.
func (v *Copy) copyFailed(cause string) {
	text, remedy := failure(cause)
	v.Raise(alarm.CopyFailed.Do(cmp.Or(roomRemedy(cause), remedy)), v.Service, text)
}

// watchCopy raises the alarm about this node's copy, and ends it with its cause: when the copy is served, or whole again.
func (v *Copy) watchCopy(st *server.Status) {
	if st.Role == "standby" && st.Own.Why != "" {
		v.Raise(alarm.ReplicaHeld, v.Service, v.Dir.Identity.Name, st.Own.Why)
	} else {
		v.Clear(alarm.ReplicaHeld, v.Service)
	}
	if st.Distrusted != "" {
		v.Raise(alarm.ReplicaDistrusted, v.Service, v.Dir.Identity.Name, st.Distrusted)
	} else {
		v.Clear(alarm.ReplicaDistrusted, v.Service)
	}
	switch {
	case st.Failed != "" && st.Role == "active":
		text, remedy := failure(st.Failed)
		v.Raise(alarm.WriteFailed.Do(remedy), v.Service, text)
	case st.Failed != "" && st.Role == "standby":
		v.copyFailed(st.Failed)
	case st.Failed == "" && st.Inconsistent == "" && (st.Role == "active" || st.Role == "standby"):
		v.Clear(alarm.DiskFailed, v.Service)
	}
}

// fullDisk names the file system of the active that has no room left; "": each has some. Its programs hear of it by their errors, and nobody else would.
func fullDisk(st *server.Status) string {
	if st.Role != "active" {
		return ""
	}
	for _, x := range st.Volumes {
		if x.Mounted && x.UsedBytes > 0 && (x.FreeBytes == 0 || x.FreeInodes != nil && *x.FreeInodes == 0) {
			inodes := ""
			if x.FreeInodes != nil {
				inodes = fmt.Sprintf(", %d inodes", *x.FreeInodes)
			}
			return fmt.Sprintf("the disk holding %s is full: %d bytes%s free", x.Backing, x.FreeBytes, inodes)
		}
	}
	return ""
}

// orderedFor is how long an order about a copy waits for what it has ordered to begin, not counting the start of a volume server. A source that was refused comes again within 10 s.
const orderedFor = 25 * time.Second

// settledFor is how long a comparison has to be under way to count as begun: one for which there is no room ends within that, as a rule.
const settledFor = 2 * time.Second

// opened waits until a volume server has opened its copy, or there is no hope for one.
func (v *Copy) opened(ctx context.Context) error {
	began, hopeless := time.Now(), ""
	err := v.wait(ctx, func() bool {
		hopeless = v.hopeless(began)
		return hopeless != "" || v.isOpen()
	})
	if hopeless != "" {
		return errors.New(hopeless)
	}
	return err
}

// CompareAnew marks this copy, so that all of it is compared, starts the server anew, and waits until the comparison has begun.
func (v *Copy) CompareAnew(ctx context.Context) error {
	ctx, cancel := server.UntilStalled(ctx, orderedFor, v.opening.Load)
	defer cancel()
	if err := v.opened(ctx); err != nil {
		return fmt.Errorf("no volume server is running on this node: %w", err)
	}
	if st, _, _ := v.Status(); st.Own.Why != "" { // it would be marked, and never compared
		return errors.New("replication to this replica is suspended: " + st.Own.Why)
	}
	srv, err := v.spare()
	if err != nil {
		return err
	}
	_, err = srv.Order(ctx, server.Order{What: "distrust", Volume: "a full resync was requested"})
	srv.Kill()
	if err != nil {
		return err
	}
	return v.begun(ctx, srv)
}

// spare is the server of a copy that does not count, which nobody begins anything with from now on. The copy may have come into sync since the order was given: marked,
// it would be missing at the next failure.
func (v *Copy) spare() (*server.Server, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.mayChange(); err != nil {
		return nil, err
	}
	if v.server == nil {
		return nil, errors.New("the volume server has just exited: run the command again")
	}
	v.ending = true
	return v.server, nil
}

// begun waits until another server than old compares its copy with the active's, or has done so.
func (v *Copy) begun(ctx context.Context, old *server.Server) error {
	why := ""
	var since time.Time
	for {
		v.mu.Lock()
		srv, off := v.server, v.off
		why = cmp.Or(v.why, why)
		v.mu.Unlock()
		if off {
			return nil // it is compared when it may follow
		}
		if srv != nil && srv != old {
			st, err := srv.Status(ctx)
			switch {
			case err != nil:
			case st.Failed != "" && (st.Inconsistent != "" || st.RepairWaits != ""):
				return fmt.Errorf("the resync was interrupted and will be retried automatically: %s", st.Failed)
			case st.Inconsistent == "" && !st.Unverified && st.Pos.Seq > 0:
				return nil
			case st.Own.Resync == nil:
				since, why = time.Time{}, "the active node has not connected to it yet"
			case since.IsZero():
				since = time.Now()
			case time.Since(since) > settledFor:
				return nil
			}
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("this replica is marked for a resync, but the resync did not start within %v: %s", orderedFor, why)
		}
	}
}

// A copy that is being deleted keeps its identity under another name to the end: nobody takes the rest for a copy, and the next order finishes it.
const deletingName = "header.deleting"

// partsOfCopy are the entries of a backing directory that go with the copy. What was set aside stays, and what is not hanode's.
var partsOfCopy = []string{"state", "state.tmp", "index", "index.tmp", "journal", "tree", "limbo", "header.tmp", deletingName}

// Present are the backing directories of the service that are here, whole or half deleted.
func (v *Copy) Present() (out []string) {
	for _, dir := range v.backings() {
		for _, name := range []string{"header", deletingName, "tree", "journal"} {
			// A stamp identifies a replica whose header another program has deleted.
			if _, err := os.Lstat(filepath.Join(dir, name)); err == nil && (name == "header" || name == deletingName || tree.HasStamp(dir)) {
				out = append(out, dir)
				break
			}
		}
	}
	return out
}

// ours refuses a backing directory that belongs to another volume.
func (v *Copy) ours(dir string) error {
	data, err := v.ID(disks.FirstBacking(v.Spec()))
	if err != nil {
		return err
	}
	for i, vol := range v.Spec().Volumes {
		if vol.Backing == dir {
			err = journal.CheckHeader(disk.OS{}, dir, journal.Header{Cluster: data, Service: v.Service, Volume: vol.Name, Number: uint8(i + 1)})
		}
	}
	if errors.As(err, new(*journal.Foreign)) {
		return err
	}
	return nil // also a damaged one: that is what copies are replaced for
}

// Tenure returns the latest Grant that this node knows of, at the site that has the service.
func (v *Copy) Tenure() cluster.Epoch {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.far.source; v.facts.Away && s != nil {
		return s.Facts.Grant
	}
	return v.facts.Grant
}

// Replace deletes the given backing directories, and lets the next volume server recreate all that are missing. The caller has asked
// the loss rule during the tenure judgedIn. Its answer ends with that tenure, because the next one may start from less data (D24).
func (v *Copy) Replace(ctx context.Context, here []string, judgedIn cluster.Epoch) error {
	old, err := v.whileStopped(ctx, func() error {
		for _, dir := range here {
			if err := cmp.Or(v.mayDelete(), v.ours(dir)); err != nil {
				return err
			}
			if v.Tenure() != judgedIn {
				return errors.New(dir + " was kept because the service has moved or restarted since the replicas were compared; run the command again")
			}
			if err := deleteCopy(dir); err != nil {
				return fmt.Errorf("cannot delete the replica in %s: %w", dir, err)
			}
		}
		if err := os.RemoveAll(v.receiptFile()); err != nil { // the new replica would be behind it
			return err
		}
		_, err := v.keep(func(k *disks.Kept) { k.Made = nil })
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := server.UntilStalled(ctx, orderedFor, v.opening.Load)
	defer cancel()
	if err := v.opened(ctx); err != nil {
		return fmt.Errorf("the replica has not been rebuilt yet: %w", err)
	}
	if len(here) == 0 {
		return nil // an active may come later
	}
	if err := v.begun(ctx, old); err != nil {
		return fmt.Errorf("the old replica was deleted, and the new one is incomplete: %w", err)
	}
	return nil
}

// whileStopped ends the volume server, runs change on its files, and lets the next server start. It returns the old one, if any.
func (v *Copy) whileStopped(ctx context.Context, change func() error) (*server.Server, error) {
	v.mu.Lock()
	srv := v.server
	if v.grant != 0 {
		v.mu.Unlock()
		return nil, errors.New("this node has become active in the meantime, so nothing was changed")
	}
	v.held, v.ending = true, v.ending || srv != nil
	v.mu.Unlock()
	defer func() {
		v.mu.Lock()
		v.held, v.since = false, time.Time{}
		v.changed()
		v.mu.Unlock()
	}()
	if srv != nil {
		srv.Kill()
		gone, cancel := context.WithTimeout(ctx, orderedFor)
		defer cancel()
		if err := v.wait(gone, func() bool { return v.server != srv }); err != nil {
			return nil, fmt.Errorf("nothing was changed because the volume server (pid %d) did not exit; its disk may be hanging: %w", srv.Pid(), err)
		}
	}
	v.unprotect()
	if first, err := os.Open(v.backings()[0]); err == nil { // a server that is just opening the copy has this lock (replication/server)
		defer first.Close()
		if err := unix.Flock(int(first.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
			return nil, fmt.Errorf("%s is in use: try again in a moment (%w)", first.Name(), err)
		}
	}
	return srv, change()
}

// mayDelete refuses as soon as this copy counts, or nobody else has one that does.
func (v *Copy) mayDelete() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mayChange()
}

// mayChange is mayDelete with mu held.
func (v *Copy) mayChange() error {
	if v.facts.Away && v.grant == 0 {
		if s := v.far.source; s == nil || s.Facts.Holder.Member == 0 {
			return errors.New("the replica was kept because the other site has no known active node, so it may be needed here")
		}
		return nil
	}
	if f := &v.facts; f.Holder.Member == 0 || f.Holder.Member == f.Self.Member || f.InSync.Has(f.Self.Member) || v.grant != 0 {
		return errors.New("the replica was kept because the service has moved in the meantime, so it may have the only current data")
	}
	return nil
}

// deleteCopy deletes the copy in a backing directory.
func deleteCopy(dir string) error {
	if err := os.Rename(filepath.Join(dir, "header"), filepath.Join(dir, deletingName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return err
	}
	for _, name := range partsOfCopy {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return d.Sync()
}

// rebuildRemedy is the remedy for a replica that cannot be opened, or "" if it only waits for its initial files.
// A replica cannot be replaced while it counts as in sync.
func (v *Copy) rebuildRemedy(cause error) string {
	if errors.As(cause, new(noFiles)) {
		return ""
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.facts.InSync.Has(v.facts.Self.Member) {
		return alarm.Volume.Remedy + ". If the replica is lost or damaged, first start the service on another node (see hanode status)"
	}
	replace := api.OpVolume.Command(api.VolumeRequest{Action: api.VolumeReplace, Service: v.Service, Node: v.Dir.Identity.Name})
	return alarm.Volume.Remedy + ". If the replica is lost or damaged, run " + replace.String()
}
