package patch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// Log is the replication stream of one volume, as volume.Log describes it.
type Log interface {
	Submit(op *replication.Op) (uint64, error)
	Wait(uint64) error
	Done(uint64, error)
	Sync() error
}

// Volume is one volume of a service on the node that is being promoted. Its tree is settled.
type Volume struct {
	Tree *tree.Tree
	Log  Log
}

// A batch shares its round trips to the standby. It must stay far below the smallest journal.
const (
	batchOps   = 256
	batchBytes = 2 << 20
)

// writer submits operations in batches, and applies them in the same order.
type writer struct {
	*Promotion
	ctx   context.Context
	batch []submitted
	bytes int
	last  uint64 // sequence number of the last operation
}

type submitted struct {
	op  replication.Op
	seq uint64
}

// do submits an operation. The tree shows it only after flush.
func (w *writer) do(volume uint8, op replication.Op) error {
	v := &w.Volumes[volume-1]
	op.Volume, op.Flags = volume, op.Flags|replication.FlagRewind
	if now := time.Now().UnixNano(); op.Valid&replication.ValidMtime != 0 {
		op.Off = now // Time is the mtime to restore
	} else {
		op.Time = now
	}
	n := len(w.batch)
	needsTree := op.Kind == replication.SetXattr && n > 0 && w.batch[n-1].op.Kind == replication.DelXattr // Reserve tests whether it fits
	if n >= batchOps || w.bytes >= batchBytes || needsTree {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if err := w.ctx.Err(); err != nil {
		return err
	}
	if err := v.Tree.Reserve(&op); err != nil {
		return fmt.Errorf("%v: %w", op.Kind, err)
	}
	seq, err := v.Log.Submit(&op)
	if err != nil {
		return err
	}
	op.Data = bytes.Clone(op.Data)
	w.batch, w.bytes, w.last = append(w.batch, submitted{op, seq}), w.bytes+len(op.Data), seq
	return nil
}

// flush applies what was submitted.
func (w *writer) flush() error {
	batch := w.batch
	w.batch, w.bytes = w.batch[:0], 0
	for i := range batch {
		op, seq := &batch[i].op, batch[i].seq
		v := &w.Volumes[op.Volume-1]
		if err := v.Log.Wait(seq); err != nil {
			return err
		}
		if op.Flags&replication.FlagDurable != 0 {
			if err := w.Barrier(); err != nil {
				v.Log.Done(seq, err)
				return err
			}
		}
		err := w.Disk(bulk(v.Tree, op), func() error {
			_, err := v.Tree.ApplyRecord(op, seq)
			return err
		})
		if v.Log.Done(seq, err); err != nil {
			return err
		}
	}
	return nil
}

// finish ends a step. Operations that were submitted are replicated, so they are applied here even after an error.
func (w *writer) finish(err error) error { return errors.Join(err, w.flush()) }

// bulk is how many bytes an operation may free or allocate.
func bulk(t *tree.Tree, op *replication.Op) int64 {
	if op.Kind == replication.Fallocate {
		return op.Len
	}
	if op.Kind != replication.Unlink && op.Valid&replication.ValidSize == 0 {
		return 0
	}
	st, _ := t.Stat(op.ID) // Apply reports the error
	return st.Blocks * 512
}

// create makes an empty file or directory that belongs to root.
func (w *writer) create(volume uint8, dir ID, name string, mode uint32) (ID, error) {
	id := w.Volumes[volume-1].Tree.NextID()
	return id, w.finish(w.do(volume, replication.Op{Kind: replication.Create, ID: id, Parent: dir, Name: name, Mode: mode}))
}

// advance renames the patch file, and returns when that is as durable as the modes of the volumes allow (R4).
func (w *writer) advance(dir, file ID, from, to string) error {
	if err := w.flush(); err != nil {
		return err
	}
	op := replication.Op{Kind: replication.Rename, Flags: replication.FlagDurable, ID: file, Parent: dir, Name: from, NewParent: dir, NewName: to}
	if err := w.finish(w.do(1, op)); err != nil {
		return err
	}
	return w.sync()
}

func (w *writer) sync() error {
	for _, v := range w.Volumes {
		if err := v.Log.Sync(); err != nil {
			return err
		}
	}
	return nil
}
