package stream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
)

// text is what compresses as logs and tables do.
func text(n int) string {
	var b strings.Builder
	for i := 0; b.Len() < n; i++ {
		fmt.Fprintf(&b, "2026-12-18T04:%02d:%02d host-%d app[%d]: request %d took %d ms\n", i/60%60, i%60, i%7, 1000+i%13, i, i*i%997)
	}
	return b.String()[:n]
}

func noise(n int) string {
	b := make([]byte, n)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return string(b)
}

// reading is a wire that reads b as it is now.
func reading(b []byte) *wire {
	a, z := tcpPair()
	b = bytes.Clone(b)
	go func() { z.Write(b); z.Close() }()
	return newWire(a, func() cluster.Instant { return 0 })
}

func framed(t frameType, payload string) []byte {
	b := make([]byte, frameHead, frameHead+len(payload))
	head{typ: t, n: len(payload)}.put(b)
	return append(b, payload...)
}

func packedLen(b []byte) int { return int(binary.LittleEndian.Uint32(b[plainAt:])) }

func TestWhatIsWorthItIsCompressed(t *testing.T) {
	var p packer
	for _, c := range []struct {
		what    string
		b       []byte
		smaller bool
	}{
		{"records", framed(frameData, text(100_000)), true},
		{"a part of a resync", framed(frameChunk, text(maxChunk)), true},
		{"noise", framed(frameData, noise(100_000)), false},
		{"a few bytes", framed(frameData, text(packLeast-1)), false},
		{"a control frame", framed(frameStart, text(10_000)), false},
	} {
		var sync [frameHead]byte
		head{typ: frameSync, seq: 7}.put(sync[:])
		b := append(c.b, sync[:]...)
		out := p.pack(b)
		if got := len(out) < len(b)/2 && packedLen(out) == len(c.b)-frameHead; got != c.smaller || !got && !bytes.Equal(out, b) {
			t.Errorf("%s: %d bytes became %d", c.what, len(b), len(out))
		}
		w := reading(out)
		h, err := w.next()
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		got, err := w.payload(h, nil)
		if err != nil || !bytes.Equal(got, c.b[frameHead:]) {
			t.Errorf("%s: %d bytes came, %v", c.what, len(got), err)
		}
		if h, err := w.next(); err != nil || h.typ != frameSync || h.seq != 7 {
			t.Errorf("%s: the Sync that goes with it is %+v, %v", c.what, h, err)
		}
		w.conn.Close()
	}
}

// bomb is a small frame that says that it was plain bytes, and becomes n zeros.
func bomb(t *testing.T, h head, plain, n int) []byte {
	t.Helper()
	var z bytes.Buffer
	z.Write(make([]byte, frameHead))
	e, err := zstd.NewWriter(&z, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(packWindow))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(e, zeros{}, int64(n)); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	h.n = z.Len() - frameHead
	h.putPacked(z.Bytes(), plain)
	return z.Bytes()
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

func TestAFrameBecomesNoMoreThanItsHeadSays(t *testing.T) {
	for _, c := range []struct {
		what     string
		plain, n int
		say      string
	}{
		{"more than any frame has", maxData + 1, 1 << 20, "(limit "},
		{"less than what comes", 1 << 20, 256 << 20, "decompressed size exceeds"},
		{"more than what comes", 1 << 20, 1 << 19, "got 524288 bytes"},
	} {
		w := reading(bomb(t, head{typ: frameData}, c.plain, c.n))
		h, err := w.next()
		var b []byte
		if err == nil {
			b, err = w.payload(h, nil)
		}
		if !errors.Is(err, errFrame) || !strings.Contains(err.Error(), c.say) || cap(b) > maxData {
			t.Errorf("%s: %d bytes, %v", c.what, cap(b), err)
		}
		w.conn.Close()
	}
}

// A bit that is flipped within a compressed frame never changes what comes out.
func TestADamagedCompressedFrameIsFound(t *testing.T) {
	var p packer
	plain := framed(frameChunk, text(2000))
	good := bytes.Clone(p.pack(plain))
	if packedLen(good) == 0 {
		t.Fatal("not compressed")
	}
	w := newWire(nil, nil)
	found := 0
	for i := frameHead * 8; i < len(good)*8; i++ {
		b := bytes.Clone(good)
		b[i/8] ^= 1 << (i % 8)
		w.r.Reset(bytes.NewReader(b))
		h, err := readHead(w.r, &w.head)
		if err != nil {
			t.Fatal(err)
		}
		got, err := w.payload(h, nil)
		if err != nil {
			found++
		} else if !bytes.Equal(got, plain[frameHead:]) {
			t.Fatalf("bit %d flipped, and other bytes come out", i)
		}
	}
	if all := (len(good) - frameHead) * 8; found < all*98/100 { // a few say nothing, as those that are reserved
		t.Errorf("%d of %d flipped bits were found", found, all)
	}
	w.r.Reset(bytes.NewReader(good[:len(good)-1]))
	h, err := readHead(w.r, &w.head)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.payload(h, nil); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a torn frame: %v", err)
	}
}

func TestCompressionAllocatesNothingForAFrame(t *testing.T) {
	var p packer
	b := framed(frameData, text(64<<10))
	z := bytes.Clone(p.pack(b))
	if n := testing.AllocsPerRun(100, func() { p.pack(b) }); n > 0 {
		t.Errorf("%v allocations to compress a frame", n)
	}
	w := newWire(nil, nil)
	r := bytes.NewReader(nil)
	var into []byte
	if n := testing.AllocsPerRun(100, func() {
		r.Reset(z)
		w.r.Reset(r)
		h, err := readHead(w.r, &w.head)
		if err == nil {
			into, err = w.payload(h, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}); n > 0 {
		t.Errorf("%v allocations to undo it", n)
	}
}

// The setting of each side counts for what that side sends, and may change at any time.
func TestCompressedAndPlainSidesUnderstandEachOther(t *testing.T) {
	for _, on := range [][2]bool{{false, false}, {true, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprint(on), func(t *testing.T) {
			g := newGroup(t, 2)
			for i, n := range g.nodes {
				n.s.SetCompress(on[i])
			}
			g.lead(1)
			g.awaitInSync(1, 2)
			a := g.nodes[0]
			fill := func(from int) (saved float64) {
				before := a.s.Status()
				for i := range 8 {
					if err := a.write(1, replication.FileID(10+from+i), 0, text(50_000)); err != nil {
						t.Fatal(err)
					}
				}
				if err := a.s.Log(1).Sync(); err != nil {
					t.Fatal(err)
				}
				after := a.s.Status()
				return float64(after.Sent-before.Sent) / float64(after.Wire-before.Wire)
			}
			if saved := fill(0); saved > 3 != on[0] {
				t.Errorf("the bytes on the wire are %.1f times fewer", saved)
			}
			a.s.SetCompress(!on[0])
			if saved := fill(8); saved > 3 == on[0] {
				t.Errorf("after a change of the setting the bytes on the wire are %.1f times fewer", saved)
			}
			g.sameTrees(1, 2)
			g.lead(2)
			if err := g.nodes[1].write(1, 5, 0, text(50_000)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A follower that is served from the journal gets a Sync from there, too, and another may be asked for at that moment.
func TestSyncsMeetInAFeeder(t *testing.T) {
	g := newGroup(t, 2, insync.SyncOnFsync)
	g.nodes[0].stop()
	g.nodes[0].tweak = func(c *Config) { c.Window = 1 << 10 } // the flusher writes hardly anything by itself
	g.nodes[0].start()
	g.nodes[0].s.SetCompress(true)
	g.lead(1)
	g.awaitInSync(1, 2)
	var wg sync.WaitGroup
	for w := range 16 {
		wg.Go(func() {
			for i := range 400 {
				err := g.nodes[0].write(1, replication.FileID(10+w), int64(i%8), "x")
				if err == nil {
					err = g.nodes[0].s.Log(1).Sync()
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// A side that speaks an older version of the stream is sent nothing compressed: neither records nor what a resync sends.
func TestAnOlderPeerIsSentNothingCompressed(t *testing.T) {
	g := newGroup(t, 2, insync.Async)
	g.nodes[0].s.SetCompress(true)
	g.lead(1)
	if err := g.nodes[0].write(1, 10, 0, text(200_000)); err != nil {
		t.Fatal(err)
	}
	g.sameTrees(1, 2)
	g.cutBetween(1, 2, true)
	s := g.nodes[0].s
	alone := func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.followers.all) == 0 }
	for _, version := range []int{protoPacked - 1, protoPacked} {
		eventually(t, "the last session has ended", alone)
		a, b := tcpPair()
		h := g.nodes[1].s.hello(0, false)
		h.Max, h.Dirty = version, true
		x, err := control(frameHello, h.Epoch, h.Gen, h)
		if err != nil {
			t.Fatal(err)
		}
		a.Write(x)
		go s.AddConn(0, b)
		seen, packed := map[frameType]bool{}, map[frameType]bool{}
		var head [frameHead]byte
		for !seen[frameData] || !seen[frameChunk] {
			f, err := readHead(a, &head)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.CopyN(io.Discard, a, int64(f.n)); err != nil {
				t.Fatal(err)
			}
			if f.typ == frameStart {
				go g.nodes[0].write(1, 11, 0, text(50_000))
			}
			if f.typ.packs() {
				seen[f.typ] = true
				packed[f.typ] = packed[f.typ] || packedLen(head[:]) != 0
			}
		}
		a.Close()
		for _, typ := range []frameType{frameData, frameChunk} {
			if packed[typ] != (version >= protoPacked) {
				t.Errorf("version %d: frames of type %d are compressed: %v", version, typ, packed[typ])
			}
		}
	}
}

func TestAResyncOfTextTakesFarFewerBytesCompressed(t *testing.T) {
	var wire [2]uint64
	for i, on := range []bool{false, true} {
		g := newGroup(t, 2)
		n := g.nodes[1]
		n.stop()
		g.lead(1)
		g.degrade(2)
		a := g.nodes[0]
		a.s.SetCompress(on)
		for f := range 20 {
			if err := a.write(1, replication.FileID(10+f), 0, text(100_000)); err != nil {
				t.Fatal(err)
			}
		}
		n.dirty = true // it must be made anew
		n.start()
		g.awaitInSync(1, 2)
		g.sameTrees(1, 2)
		wire[i] = a.s.Status().Wire
	}
	if wire[1] > wire[0]/3 || wire[0] < 2_000_000 {
		t.Errorf("%d bytes, and compressed %d", wire[0], wire[1])
	}
}

func BenchmarkPack(b *testing.B) {
	for _, c := range []struct {
		what string
		b    []byte
	}{{"text", framed(frameData, text(64<<10))}, {"noise", framed(frameData, noise(64<<10))}, {"text4K", framed(frameData, text(4<<10))}} {
		b.Run(c.what, func(b *testing.B) {
			var p packer
			b.SetBytes(int64(len(c.b)))
			for b.Loop() {
				p.pack(c.b)
			}
		})
		b.Run(c.what+"/undone", func(b *testing.B) {
			var p packer
			z := bytes.Clone(p.pack(c.b))
			w := newWire(nil, nil)
			r := bytes.NewReader(nil)
			var into []byte
			b.SetBytes(int64(len(c.b)))
			for b.Loop() {
				r.Reset(z)
				w.r.Reset(r)
				h, err := readHead(w.r, &w.head)
				if err == nil {
					into, err = w.payload(h, into)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// deadlineConn discards writes, and reports each new write deadline.
type deadlineConn struct {
	net.Conn
	deadlineSet func()
}

func (c deadlineConn) Write(b []byte) (int, error)      { return len(b), nil }
func (c deadlineConn) SetWriteDeadline(time.Time) error { c.deadlineSet(); return nil }

// A busy node can need longer to compress a frame than the peer may take to accept it.
func TestTheWriteTimeoutBeginsAfterCompression(t *testing.T) {
	var w *wire
	var savedAtDeadline uint64
	w = newWire(deadlineConn{deadlineSet: func() { savedAtDeadline = w.all.saved.Load() }}, func() cluster.Instant { return 1 })
	w.peerUnpacks = true
	w.all.on.Store(true)
	frame := append(make([]byte, frameHead), text(50_000)...)
	head{typ: frameData, n: len(frame) - frameHead}.put(frame)
	for i := range 2 {
		w.writeWithin(frame, shortForWait)
		if saved := w.all.saved.Load(); saved == 0 || savedAtDeadline != saved {
			t.Errorf("frame %d: compression has saved %d bytes, but had saved %d when the deadline was set", i, saved, savedAtDeadline)
		}
	}
}
