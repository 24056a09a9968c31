package stream

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
)

// Where the spec has compress = true, records and what a resync sends are compressed, each frame by itself, so that any of them can go as it is: a small one, one that
// gets hardly smaller, and all of them to a side that does not understand it. A head says how long its payload was before, which bounds what it may become.
const (
	packLeast  = 512       // bytes of a payload that are worth the trouble
	packSaves  = 8         // ... as is a part of it that is saved
	packWindow = 512 << 10 // how far back repetitions are found; it bounds the encoder's memory
	plainAt    = 32        // in the head: the length of the payload before it was compressed; 0: it was not
)

// packing is what the connections of a stream share. It has cache lines of its own: it is written with each frame.
type packing struct {
	on    atomic.Bool   // compress = true
	sent  atomic.Uint64 // bytes of frames since the start, before they were compressed
	saved atomic.Uint64 // ... by which fewer went out
	_     [104]byte
}

// packer compresses what one connection sends, and undoes what the other side has compressed.
type packer struct {
	all         *packing
	peerUnpacks bool // the other side undoes it

	// With wire.wmu.
	enc *zstd.Encoder
	out []byte

	// Of whoever reads.
	dec *zstd.Decoder
	in  []byte
}

func (t frameType) packs() bool { return t == frameData || t == frameChunk }

// pack returns frames as they are sent: the first one compressed, if that is worth it. They are valid until the next call.
func (p *packer) pack(b []byte) []byte {
	h, err := parseHead(b)
	if err != nil || !h.typ.packs() || h.n < packLeast {
		return b
	}
	if p.enc == nil {
		p.enc, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(packWindow))
		if err != nil {
			panic(err) // of the options, which are constant
		}
		p.out = make([]byte, frameHead, frameHead+maxChunk)
	}
	end := frameHead + h.n
	p.out = p.enc.EncodeAll(b[frameHead:end], p.out[:frameHead])
	n := len(p.out) - frameHead
	if n > h.n-h.n/packSaves {
		return b
	}
	plain := h.n
	h.n = n
	h.putPacked(p.out, plain)
	p.out = append(p.out, b[end:]...)
	return p.out
}

// plainLen is how long the payload is that follows the head which was read last, once its compression is undone.
func (w *wire) plainLen(h head) int {
	if n := int(binary.LittleEndian.Uint32(w.head[plainAt:])); n != 0 {
		return n
	}
	return h.n
}

// payload reads what follows the head which was read last, as it was before it was compressed: into b, if it has room.
func (w *wire) payload(h head, b []byte) ([]byte, error) {
	n := w.plainLen(h)
	if cap(b) < n {
		b = make([]byte, n)
	}
	b = b[:n]
	if n == h.n {
		return b, w.readFull(b)
	}
	if w.dec == nil {
		var err error
		w.dec, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxData), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			panic(err) // of the options, which are constant
		}
	}
	if cap(w.in) < h.n {
		w.in = make([]byte, h.n)
	}
	w.in = w.in[:h.n]
	if err := w.readFull(w.in); err != nil {
		return b, err
	}
	out, err := w.dec.DecodeAll(w.in, b[:0:n])
	if err == nil && len(out) != n {
		err = fmt.Errorf("got %d bytes", len(out))
	}
	if err != nil {
		return b, fmt.Errorf("%w: %d compressed bytes of type %d do not expand to the declared %d bytes: %w", errFrame, h.n, h.typ, n, err)
	}
	return out, nil
}

// SetCompress says whether the spec asks for compression. It counts from the next frame on.
func (s *Stream) SetCompress(on bool) { s.packing.on.Store(on) }
