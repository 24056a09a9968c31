package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/loss"
)

// This file maintains the evidence that the data gate needs in addition to the history (D22).

const (
	receiptEvery = 200 * time.Millisecond
	receiptSize  = 512 // one sector: a checksum in hexadecimal, JSON, and padding
	// receiptWait bounds the wait for the last receipt, because its disk is not the replica's and may hang.
	receiptWait = time.Second
)

// examine updates the state of a replica that is being opened from its receipt and serial numbers. made: a backing directory was just created.
func (s *Start) examine(st *journal.State, j *journal.Journal, made bool) error {
	if s.Recreated || made || slices.Contains(s.Adopted, s.Volumes[0].Name) { // the receipt belongs to other data
		if err := os.Remove(s.Receipt); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("cannot delete the receipt of the previous replica: %w", err)
		}
	}
	st.ID = cmp.Or(st.ID, rand.Text())
	r, found := readReceipt(s.Receipt), j.Receipt(st)
	if s.Recreated || s.Receipt != "" && r == (loss.Receipt{}) {
		st.Unproven = max(st.Unproven, st.Epoch)
	}
	if !st.Inconsistent && st.History.AlteredAfter(j.Last().Seq) {
		st.Distrusted, st.Clean, st.Boot = "it was changed outside hanode, and its forced promotion was interrupted", false, ""
	}
	older, newer, err := s.compareSerials(st)
	switch {
	case err != nil:
		return err
	case r.Contradicts(found, s.doubts(st)):
		st.Distrusted = fmt.Sprintf("its journal is older than the data that this node had stored (its last operation is %d of epoch %d instead of %d of epoch %d), as after a restore of %s",
			found.Accepted.Seq, found.Accepted.Epoch, r.Accepted.Seq, r.Accepted.Epoch, s.Volumes[0].Backing)
		st.Clean, st.Boot, st.Reached = false, "", r.Accepted
		if newer != "" { // a replay would overwrite it
			st.MarkDamaged(newer+" is newer than the first volume, which has the journal", r.Accepted)
		}
	case older != "" && !made:
		st.Distrusted = older + " is older than the other volumes, as after a restore of that directory"
		st.Clean, st.Boot = false, ""
	}
	return s.numberNewVolumes(st, made)
}

// noteAdopted records which volumes have files although the replica has never led or followed.
func (w *works) noteAdopted(st *journal.State) {
	if st.Epoch != 0 || len(st.History) > 0 || st.Inconsistent {
		return
	}
	for i, t := range w.trees {
		if name := w.start.Volumes[i].Name; t.Count() > 1 && !slices.Contains(st.Adopted, name) {
			st.Adopted, st.Discard = append(st.Adopted, name), nil
		}
	}
}

// Reached returns the last position that a receipt has recorded, or zero.
func Reached(receipt string) cluster.Position { return readReceipt(receipt).Accepted }

// readReceipt returns the zero receipt, which contradicts nothing, if the file is missing or damaged.
func readReceipt(path string) (r loss.Receipt) {
	b, err := os.ReadFile(path)
	if err != nil || len(b) != receiptSize || string(b[:8]) != receiptSum(b[8:]) || json.Unmarshal(b[8:], &r) != nil {
		return loss.Receipt{}
	}
	return r
}

func receiptSum(text []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) }

// writeReceipt overwrites the file in place. It does not sync, because that would delay the cluster log, and an older receipt is still true.
func writeReceipt(path string, r loss.Receipt) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	text = fmt.Appendf(nil, " %-*s\n", receiptSize-10, text)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append([]byte(receiptSum(text)), text...))
	return errors.Join(err, f.Close())
}

// startReceipts keeps the receipt current. The returned function writes the last one.
func (w *works) startReceipts() (finish func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if w.start.Receipt != "" {
			w.writeReceipts(ctx)
		}
	}()
	return func() {
		cancel()
		select {
		case <-done:
		case <-time.After(receiptWait):
		}
	}
}

func (w *works) writeReceipts(ctx context.Context) {
	tick := time.NewTicker(receiptEvery)
	defer tick.Stop()
	var written loss.Receipt
	for failing, last := false, false; !last; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			last = true
		}
		r, ok := w.stream.Receipt()
		if !ok || r == written {
			continue
		}
		err := writeReceipt(w.start.Receipt, r)
		if err == nil {
			written = r
		} else if !failing {
			w.h.log.Warn("cannot record the position of this replica, so a restore of its backing directory may go unnoticed", "why", err)
		}
		failing = err != nil
	}
}
