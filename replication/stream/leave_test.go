package stream

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/journal/disk"
)

// badDisk fails what is written to it while err is set.
type badDisk struct {
	disk.OS
	err *atomic.Pointer[error]
}

type badFile struct {
	disk.File
	err *atomic.Pointer[error]
}

func (d badDisk) Create(name string) (disk.File, error) { return d.file(d.OS.Create(name)) }
func (d badDisk) Open(name string) (disk.File, error)   { return d.file(d.OS.Open(name)) }
func (d badDisk) file(f disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return badFile{f, d.err}, nil
}

func (f badFile) WriteVec(v [][]byte, off int64) error {
	if err := f.err.Load(); err != nil {
		return *err
	}
	return f.File.WriteVec(v, off)
}

// The group of this test leaves a standby behind only when the active asks for it, so that a writer goes on because of what the standby has said.
func TestWritersGoOnAtOnceWhenTheStandbysDiskTakesNothingMore(t *testing.T) {
	for name, c := range map[string]struct {
		files, journal error
	}{
		"its files are full":       {files: unix.ENOSPC},
		"its files fail":           {files: unix.EIO},
		"its journal's disk fails": {journal: unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 2)
			a, b := g.nodes[0], g.nodes[1]
			b.stop()
			var bad atomic.Pointer[error]
			b.disk = badDisk{err: &bad}
			b.start()
			g.lead(1)
			g.awaitInSync(1, 2)
			if c.journal != nil {
				bad.Store(&c.journal)
			}
			b.tree.mu.Lock()
			b.tree.fail = c.files
			b.tree.mu.Unlock()
			defer time.AfterFunc(tier.Hang, func() { g.degrade(2) }).Stop() // else the writer would wait for ever
			longest := time.Duration(0)
			for i := int64(0); g.inSync().Has(2); i++ {
				began := time.Now()
				if err := a.write(1, 5, i%4096, "x"); err != nil {
					t.Fatal(err)
				}
				longest = max(longest, time.Since(began))
			}
			tier.AtMost(t, "the slowest write", longest, time.Second)
			why := errors.Join(c.files, c.journal).Error()
			g.mu.Lock()
			defer g.mu.Unlock()
			if !strings.Contains(strings.Join(g.asked, "; "), why) {
				t.Errorf("it was left behind because of %q, want %q in it", g.asked, why)
			}
		})
	}
}

// An active of an older version ends its tenure at a refusal with an epoch that it has not heard of, as that of a Bump which the standby knows first.
func TestTheLastWordsOfAStandbyNameNoEpochAndAreNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		src := &source{wire: newWire(far, boottime), turn: make(chan struct{}, 1)}
		go func() {
			src.leave("full")
			far.Close()
		}()
		w := newWire(near, boottime)
		h, err := w.next()
		var r refusal
		if err == nil {
			err = w.control(h, &r)
		}
		if want := (refusal{Why: "full", Later: true, AfterMs: backSoon.Milliseconds()}); err != nil || h.typ != frameRefuse || h.epoch != 0 || r != want {
			t.Errorf("%+v %+v, %v; want %+v", h, r, err, want)
		}
		if _, err := near.Write(make([]byte, 1<<20)); err != nil {
			t.Errorf("what the source was sending is not read any more: %v", err)
		}
		if _, err := near.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("a source that does not hang up: %v", err)
		}
	})
}
