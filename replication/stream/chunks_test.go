package stream

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAChannelAllocatesLittleForItsChunks(t *testing.T) {
	const mib = 64
	var sides [2]*channel
	a, b := net.Pipe()
	for i, conn := range []net.Conn{a, b} {
		defer conn.Close()
		c := newChannel(newWire(conn, func() cluster.Instant { return 0 }))
		sides[i] = c
		go func() {
			for h, err := c.w.next(); err == nil && c.receive(c.w, h) == nil; {
				h, err = c.w.next()
			}
			c.close(io.ErrUnexpectedEOF)
		}()
	}
	sent, got := make([]byte, 1<<20), make([]byte, 1<<20)
	for i := range sent {
		sent[i] = byte(i % 251)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	go func() {
		for range mib {
			sides[0].Write(sent) // the reader reports what is missing
		}
	}()
	for range mib {
		for part := range slices.Chunk(got, 50_000) { // reads end inside chunks
			if _, err := io.ReadFull(sides[1], part); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(got, sent) {
			t.Fatal("the data has changed")
		}
	}
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > mib*3/4 {
		t.Errorf("receiving %d MiB allocated %d MiB", mib, n)
	}
}
