package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

// Offer describes an undamaged archive that can be copied.
type Offer struct {
	Volumes   []string
	History   replication.History
	First     cluster.Position // of its oldest restore point
	Last      cluster.Position
	Ranges    []delta.Range
	Bookmarks []delta.Found
	Bytes     int64
}

// export is the whole archive as it was at one flush. Recording continues meanwhile.
type export struct {
	latest *Snapshot // shows the contents, and owns the copy of meta
	oldest *Snapshot // only keeps the delta files from expiring
	idle   *time.Timer
}

// exportIdle ends an export whose receiver has gone.
const exportIdle = 2 * time.Minute

func (a *Archive) offer(ctx context.Context, begin bool) (out Fetched, err error) {
	a.catchUp(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.head(); len(a.damage.list()) > 0 || a.damage.frozen() != nil || a.st.Damaged != "" {
		return out, errors.New("its archive is damaged too")
	} else if !ok || a.st.Legacy != nil {
		return out, errors.New("its archive is being synchronized")
	}
	t := a.timeline()
	ranges, _ := t.Ranges()
	out.Offer = Offer{a.st.Volumes, a.st.History, t[0].Pos, a.st.Pos, ranges, t.Bookmarks(), a.st.MirrorBytes + a.historyBytes}
	if !begin {
		return out, nil
	}
	if err := a.flush(); err != nil {
		return out, err
	}
	meta, err := a.scratchFile()
	if err != nil {
		return out, err
	}
	if err := a.mirror.view(func(tx *bolt.Tx) error { _, err := tx.WriteTo(meta); return err }); err != nil {
		return out, errors.Join(err, meta.Close())
	}
	id, e := rand.Text(), &export{latest: a.newSnapshot(delta.Found{Place: delta.Place{File: a.st.NextFile}}), oldest: a.newSnapshot(delta.Found{})}
	e.latest.scratch = meta
	a.register(e.latest)
	a.register(e.oldest)
	e.idle = time.AfterFunc(exportIdle, func() { a.readExport(Fetch{Export: id}) })
	a.exports.Store(id, e)
	out.Export = id
	return out, nil
}

func (a *Archive) readExport(q Fetch) (data []byte, err error) {
	found, ok := a.exports.Load(q.Export)
	if !ok {
		return nil, errors.New("the transfer was interrupted")
	}
	e := found.(*export)
	e.idle.Reset(exportIdle)
	switch {
	case q.File != nil:
		f := e.latest.scratch
		if q.File.No != 0 {
			if f, err = os.Open(a.deltaPath(q.File.No)); err != nil {
				a.index(q.File.No) // reports a missing file
				return nil, err
			}
			defer f.Close()
		}
		return io.ReadAll(io.NewSectionReader(f, q.File.Off, pageBlocks*delta.BlockSize))
	case len(q.Blocks) > 0:
		data = make([]byte, len(q.Blocks)*delta.BlockSize)
		for i := 0; i < len(q.Blocks) && err == nil; i++ {
			err = e.latest.Read(q.Blocks[i], data[i*delta.BlockSize:][:delta.BlockSize])
		}
		return data, err
	}
	a.exports.Delete(q.Export)
	e.idle.Stop()
	e.latest.Close()
	e.oldest.Close()
	return nil, nil
}

// offerLag is how far behind another recorder may be. Those seconds are recorded again from the journal.
const offerLag = 5

// mayReplace returns why the archive that was offered at the given time cannot take the place of this one. mu is held.
func (a *Archive) mayReplace(o *Offer, at time.Time) error {
	if a.broken != nil {
		return a.broken
	}
	if len(a.snapshots) > 0 {
		return errors.New("the whole archive has to be replaced, but a snapshot is open on this node")
	}
	if !a.st.Started {
		return nil
	}
	fork, related := replication.Fork(a.st.History, a.st.Pos.Seq, o.History, o.Last.Seq)
	if !related || fork < min(a.st.Pos.Seq, o.Last.Seq) || !slices.Equal(a.st.Volumes, o.Volumes) {
		return errors.New("its archive has another history")
	}
	if p := a.points.FirstMissing(o.Ranges, o.Bookmarks, at.Unix()-offerLag); p != nil {
		return fmt.Errorf("a copy of its archive would lose the restore point at %s", delta.FormatTime(p.Found().Time))
	}
	if t := a.timeline(); len(t) > 0 && o.First.Compare(t[0].Pos) >= 0 && len(a.damage.list()) == 0 && a.damage.frozen() == nil && a.damage.unreadableIndex() == 0 {
		return errors.New("it does not have the deleted restore points")
	}
	return nil
}

// checkKeepsSource refuses a copy without the exact position that a patch refers to (R10). An Offer shows only ranges. mu is held.
func (a *Archive) checkKeepsSource(copied delta.Timeline) error {
	staging, has := a.cfg.Staging(), map[cluster.Position]bool{}
	for _, p := range copied {
		has[p.Pos] = true
	}
	for _, p := range a.points {
		if staging.Needs(p) && !has[p.Pos] {
			return fmt.Errorf("a copy of its archive would lose the restore point %s, which an unfinished rewind may need", delta.FormatPosition(p.Pos))
		}
	}
	return nil
}

// withOffer calls use with mu held if the peer's archive may replace this one.
func (a *Archive) withOffer(p Peer, use func(*Offer) error) error {
	got, err := p.Fetch(Fetch{})
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.mayReplace(&got.Offer, a.cfg.now()); err != nil {
		return err
	}
	return use(&got.Offer)
}

func (a *Archive) checkCopySpace(bytes int64) error {
	if missing := bytes - a.Available(); missing > 0 {
		return fmt.Errorf("a copy of its archive needs %s more free space in %s", human.Bytes(human.RoundUp(missing)), a.cfg.Dir)
	}
	return nil
}

var errCopyOutdated = errors.New("a bookmark was set during the transfer, so the transfer will be repeated")

// copyFrom replaces the archive with a peer's. It deletes nothing before the copy is complete and verified.
func (a *Archive) copyFrom(ctx context.Context, p Peer) error {
	if err := a.withOffer(p, func(o *Offer) error { return errors.Join(a.claim(), a.checkCopySpace(o.Bytes)) }); err != nil {
		return err
	}
	began := a.cfg.now()
	begun, err := p.Fetch(Fetch{Begin: true})
	if err != nil {
		return err
	}
	defer p.Fetch(Fetch{Export: begun.Export})
	a.damage.with(func() { a.damage.outcome = "It is being replaced with a copy from " + p.Name })
	incoming := &Archive{cfg: Config{Dir: a.path(incomingName)}, damage: damage{log: slog.New(slog.DiscardHandler), blocks: map[summedBlock]bool{}}}
	swapping := false
	defer func() {
		if !swapping { // otherwise it may be the only copy
			os.RemoveAll(incoming.cfg.Dir)
		}
	}()
	err = incoming.receive(func(q Fetch) ([]byte, error) {
		q.Export = begun.Export
		got, err := p.Fetch(q)
		return got.Data, errors.Join(err, a.checkCopySpace(int64(len(got.Data))), ctx.Err())
	})
	if err != nil {
		return err
	}
	return a.withOffer(p, func(fresh *Offer) error {
		// The copy ends where the export began. Backups may set their bookmarks more often than a copy can finish.
		for _, b := range fresh.Bookmarks {
			if slices.Contains(a.cfg.Limits.Routine, b.Bookmark) {
				begun.Offer.Bookmarks = append(begun.Offer.Bookmarks, b)
			}
		}
		if err := a.mayReplace(&begun.Offer, began); err != nil { // the peer has that point by now
			return errCopyOutdated
		}
		if err := errors.Join(a.claim(), a.checkKeepsSource(incoming.points)); err != nil {
			return err
		}
		was := a.st
		err := a.replace(func() error {
			if err := os.Rename(incoming.path(metaName), a.path(verifiedName)); err != nil {
				return err
			}
			swapping = true
			return a.finishSwap()
		})
		if err != nil {
			return err
		}
		// The copy continues from this node's journal.
		a.st.Lineage, a.st.Full, a.st.LostUntil = was.Lineage, was.Full || !was.Started || incoming.st.Full, 0
		a.publish()
		return a.commit()
	})
}

// finishSwap installs a verified copy, or deletes an incomplete one. It can be repeated after a crash at any step.
func (a *Archive) finishSwap() error {
	incoming := a.path(incomingName)
	if _, err := os.Stat(a.path(verifiedName)); errors.Is(err, fs.ErrNotExist) {
		return os.RemoveAll(incoming)
	} else if err := errors.Join(err, syncDir(incoming)); err != nil {
		return err
	}
	if err := a.remove(metaName); err != nil {
		return err
	}
	for _, name := range []string{dataName, deltasName, metaName} {
		from := filepath.Join(incoming, name)
		if name == metaName {
			from = a.path(verifiedName)
		}
		_, err := os.Stat(from)
		if errors.Is(err, fs.ErrNotExist) { // already moved
			continue
		}
		if err == nil {
			err = a.remove(name)
		}
		if err == nil {
			err = errors.Join(os.Rename(from, a.path(name)), syncDir(a.cfg.Dir), syncDir(incoming))
		}
		if err != nil {
			return err
		}
	}
	return os.RemoveAll(incoming)
}

// receive fills an empty directory from an export, and verifies everything.
func (a *Archive) receive(fetch func(Fetch) ([]byte, error)) error {
	err := errors.Join(os.RemoveAll(a.cfg.Dir), os.MkdirAll(a.path(dataName), 0o700), os.Mkdir(a.path(deltasName), 0o700))
	if err := errors.Join(err, receiveFile(a.path(metaName), 0, fetch)); err != nil {
		return err
	}
	err = a.readMeta()
	defer a.mirror.close()
	proceed := func() error { return nil }
	if err == nil {
		err = a.mirror.verifyMeta(proceed)
	}
	for i := 0; err == nil && i < len(a.files); i++ {
		no := a.files[i].No
		if a.unreachable(no) { // load treats it as expired
			continue
		}
		var x *index
		if err = receiveFile(a.deltaPath(no), no, fetch); err == nil {
			x, err = readIndex(a.deltaPath(no), no)
		}
		if err == nil {
			err = a.mirror.verifyFrames(a.deltaPath(no), x, func(int64) error { return nil })
		}
	}
	if len(a.damage.list()) > 0 {
		return errors.New("its archive is damaged too")
	}
	for at := (delta.Block{}); err == nil; {
		var page []summedBlock
		if page, err = a.mirror.page(&at); len(page) == 0 || err != nil {
			break
		}
		var q Fetch
		for _, b := range page {
			q.Blocks = append(q.Blocks, b.Block)
		}
		data, err := fetch(q)
		if err != nil {
			return err
		}
		if n, err := a.heal(page, data); n != len(page) {
			return errors.Join(errors.New("the transfer is incomplete"), err)
		}
	}
	return errors.Join(err, syncFS(a.cfg.Dir))
}

func receiveFile(path string, no uint64, fetch func(Fetch) ([]byte, error)) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for off := int64(0); ; off += pageBlocks * delta.BlockSize {
		data, err := fetch(Fetch{File: &FilePart{no, off}})
		if err == nil {
			_, err = f.Write(data)
		}
		if err := errors.Join(err, writeBack(f)); err != nil || len(data) < pageBlocks*delta.BlockSize {
			return err
		}
	}
}
