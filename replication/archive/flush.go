package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/replication/delta"
)

// pause is an error after which recording continues where it stopped, once the cause is gone.
type pause struct{ error }

func (p pause) Unwrap() error { return p.error }

// flush makes the pending changes durable. If it fails, nothing may be applied until a later call has succeeded. mu is held.
//
// The delta file is durable before the mirror changes, so the next start can roll back a flush that meta does not know.
func (a *Archive) flush() error {
	if a.broken != nil { // the files may belong to another archive by now
		return a.broken
	}
	if err := a.damage.frozen(); err != nil {
		return err
	}
	if !a.written && !a.pending.empty() {
		if err := a.makeSpace(a.pending.bytes); err != nil {
			return err
		}
	}
	if err := a.write(); err != nil {
		return pause{fmt.Errorf("cannot write to %s: %w", a.cfg.Dir, err)}
	}
	return nil
}

func (a *Archive) write() error {
	a.countTime()
	if !a.written && !a.pending.empty() {
		if err := a.writePending(); err != nil {
			return err
		}
	}
	if a.written {
		if err := a.step("delta"); err != nil {
			return err
		}
		grown, err := a.mirror.store(a.pending.Layer)
		if a.st.MirrorBytes += grown; err != nil {
			return err
		}
		f := &a.files[len(a.files)-1]
		f.Volumes = max(f.Volumes, a.st.MirrorBytes)
		for _, content := range a.pending.freed {
			size := a.mirror.allocated(content)
			f.Freed, f.Bytes = append(f.Freed, content), f.Bytes+size
			a.historyBytes, a.st.MirrorBytes = a.historyBytes+size, max(a.st.MirrorBytes-size, 0)
		}
		a.pending.freed = nil
		if err := a.step("mirror"); err != nil {
			return err
		}
	}
	if err := a.commit(); err != nil {
		return err
	}
	a.reader.closeFiles()
	a.pending.release()
	a.pending, a.written, a.flushed = newPending(&a.reader, a.st.NextContent), false, a.st.Running
	return nil
}

func (a *Archive) step(name string) error {
	if a.cfg.step == nil {
		return nil
	}
	return a.cfg.step(name)
}

// writePending writes the delta file and adds it to the open snapshots, which then no longer read those values from the mirror.
func (a *Archive) writePending() error {
	no := a.st.NextFile
	x, size, err := writeDelta(a.deltaPath(no), no, a.st.NextContent, a.pending.sections, a.pending.block)
	if err == nil {
		err = syncDir(a.path(deltasName))
	}
	if err != nil {
		os.Remove(a.deltaPath(no)) // if it stays, the next attempt or the next start replaces it
		return err
	}
	size = delta.Blocks(size) * delta.BlockSize
	a.files, a.historyBytes = append(a.files, delta.File{No: no, Bytes: size, Ended: a.st.Running, Volumes: a.st.MirrorBytes}), a.historyBytes+size
	a.st.NextFile++
	a.written = true
	for _, sum := range a.pending.lost {
		a.damage.addBlock(summedBlock{File: no, Sum: sum}, fmt.Errorf("%s: %w", a.deltaPath(no), errDamaged))
	}
	a.view.Lock()
	defer a.view.Unlock()
	for s := range a.snapshots {
		if s.next == no {
			s.add(x)
		}
	}
	return nil
}

// commit stores the pending inodes and entries, the restore points and the state in one transaction.
func (a *Archive) commit() error {
	firstFile := a.st.NextFile
	if len(a.files) > 0 {
		firstFile = a.files[0].No
	}
	files, points := batch{}, batch{}
	if a.written {
		f := a.files[len(a.files)-1]
		files.addJSON(number(f.No), f)
	}
	for i := a.savedPoints; i < len(a.points); i++ {
		points.addJSON(number(a.firstPoint+uint64(i)), &a.points[i])
	}
	err := a.mirror.update(func(tx *bolt.Tx) error {
		storeFrom := func(bucket []byte, b batch, first uint64) error {
			t := table{tx.Bucket(bucket)}
			return cmp.Or(b.deleteRange(t, 0, first), b.store(t))
		}
		return cmp.Or(putNamespace(tx, a.pending.Layer), a.putSums(table{tx.Bucket(bucketSums)}), putState(tx, &a.st),
			storeFrom(bucketFiles, files, firstFile), storeFrom(bucketRepairs, batch{}, firstFile), storeFrom(bucketPoints, points, a.firstPoint))
	})
	if err == nil {
		a.savedPoints, a.savedPos, a.expired = len(a.points), a.st.Pos, map[uint64]bool{}
		a.unsavedMarks, a.board.stale = nil, true
	}
	return err
}

// saveMirrorPoint stores the restore point that the mirror shows, without the pending changes. It is stored without its seconds,
// which are recorded again after a crash. The next commit replaces it. mu is held.
func (a *Archive) saveMirrorPoint() error {
	return a.mirror.update(func(tx *bolt.Tx) error {
		t, points := table{tx.Bucket(bucketPoints)}, batch{}
		for i := a.savedPoints; i < len(a.points); i++ {
			p, key := a.points[i], number(a.firstPoint+uint64(i))
			if t.Get(key) != nil {
				continue
			} else if p.Pos != a.savedPos {
				break
			}
			p.MarkedAt, p.Until = p.Found().Time.UnixNano(), p.From-1
			points.addJSON(key, &p)
		}
		return points.store(t)
	})
}

// rollBack undoes the writes to the mirror of a flush that was not committed.
func (a *Archive) rollBack() error {
	no := a.st.NextFile
	x, err := readIndex(a.deltaPath(no), no)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for i := 0; err == nil && i < len(x.frames); i++ {
		x.frames[i].sums = nil // a block that was damaged in the mirror returns there
		_, err = readFrame(a.deltaPath(no), x.frames[i])
	}
	if err == nil {
		err = a.restoreMirror(x)
	}
	if err != nil && !errors.Is(err, errDamaged) { // an incomplete file was never synced, so the mirror is unchanged
		return fmt.Errorf("cannot roll back an interrupted flush: %w", err)
	}
	return errors.Join(os.Remove(a.deltaPath(no)), syncDir(a.path(deltasName)))
}

func (a *Archive) restoreMirror(x *index) error {
	before := a.newSnapshot(delta.Found{Place: delta.Place{File: a.st.NextFile}})
	before.add(x)
	for content := a.st.NextContent; content < x.nextContent; content++ {
		before.layer.DropContent(content)
		if err := a.mirror.remove(content); err != nil {
			return err
		}
	}
	if _, err := a.mirror.store(before.layer); err != nil {
		return err
	}
	return syncFS(a.cfg.Dir) // the numbers of the deleted contents are used again
}

// countTime adds to the running time. mu is held.
func (a *Archive) countTime() {
	now := a.cfg.uptime()
	a.st.Running, a.counted = a.st.Running+now-a.counted, now
}
