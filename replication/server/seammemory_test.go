package server_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Checkpoint n writes n to block 0 of the region and to one of the seamSlots blocks after it, in turn.
// An image that lacks a checkpoint, or mixes two, has a wrong number in some block.
const (
	seamRegion     = "state"
	seamSlots      = 3
	seamRegionSize = (1 + seamSlots) * image.Block
)

// seamRegionClient speaks the applications' protocol (docs/internals/memory.md). The Go library cannot be used, because it waits on sockets.
type seamRegionClient struct {
	conn   memory.AppConn
	files  []*os.File // the page, the region's memory and its staging memory
	region uint32
	buf    []byte
}

// checkpoints makes one checkpoint after another, and reconnects after an error.
func (a *seamApp) checkpoints() {
	for !a.over() {
		c := &seamRegionClient{conn: a.server.DialMemory(), buf: make([]byte, 4096)}
		stop := context.AfterFunc(a.ctx, func() { c.conn.Close() })
		if err := a.useRegion(c); err != nil && !a.over() {
			a.r.n.s.note("%s: region: %v", a.r.n.name, err)
			a.r.n.s.failed(a.r, "a checkpoint ("+err.Error()+")")
		}
		stop()
		c.conn.Close()
		for _, f := range c.files {
			f.Close()
		}
		a.pause(100 * time.Millisecond)
	}
}

func (a *seamApp) useRegion(c *seamRegionClient) error {
	s := a.r.n.s
	acked := s.checkpoint.Load()
	blocks, err := c.open()
	if err != nil || !a.r.mayAct() { // without its lease it may have read an old image
		return err
	}
	n := blocks[0]
	if n < acked {
		s.violated("checkpoint", "%s serves checkpoint %d, and %d was acknowledged", a.r.n.name, n, acked)
	}
	for m := n; m > 0 && m+seamSlots > n; m-- {
		if blocks[1+m%seamSlots] != m {
			s.violated("torn image", "the blocks of the image on %s hold %v", a.r.n.name, blocks)
		}
	}
	if acked > 0 {
		s.imagesChecked.Add(1)
	}
	for ; !a.over(); a.pause(s.pace) {
		n++
		if err := c.checkpoint(n); err != nil {
			return err
		}
		s.mu.Lock()
		s.lastCheckpoint = time.Now()
		s.checkpoint.Store(max(n, s.checkpoint.Load()))
		s.mu.Unlock()
	}
	return nil
}

// open returns the number in each block of the newest image.
func (c *seamRegionClient) open() (blocks [1 + seamSlots]uint64, err error) {
	if _, err := c.ask(wire.App{Kind: wire.Hello, Flags: wire.HelloQuestions, Value: wire.Version}); err != nil {
		return blocks, err
	}
	opened, err := c.ask(wire.App{Kind: wire.Open, Value: seamRegionSize, Body: (&wire.Opening{Name: seamRegion}).Append(nil)})
	if err != nil {
		return blocks, err
	}
	c.region = opened.Region
	var number [8]byte
	for i := range blocks {
		if _, err := c.files[1].ReadAt(number[:], int64(i)*image.Block); err != nil {
			return blocks, err
		}
		blocks[i] = binary.LittleEndian.Uint64(number[:])
	}
	return blocks, nil
}

func (c *seamRegionClient) checkpoint(n uint64) error {
	table := store.TableRoom(2)
	staged := make([]byte, table+2*image.Block)
	binary.LittleEndian.PutUint32(staged[store.EntrySize:], uint32(1+n%seamSlots))
	binary.LittleEndian.PutUint64(staged[table:], n)
	binary.LittleEndian.PutUint64(staged[table+image.Block:], n)
	if _, err := c.files[2].WriteAt(staged, 0); err != nil {
		return err
	}
	_, err := c.ask(wire.App{Kind: wire.Checkpoint, Body: wire.AppendParts(nil, []wire.Part{{Region: c.region, Blocks: 2}})})
	return err
}

// ask sends a request and returns its answer. It keeps the descriptors that come with it.
func (c *seamRegionClient) ask(m wire.App) (answer wire.App, err error) {
	m.ID = 1
	if err := c.conn.WriteMsg(wire.AppendApp(nil, &m), nil); err != nil {
		return answer, err
	}
	var oob [64]byte
	n, oobn, _, err := c.conn.ReadMsg(c.buf, oob[:])
	if err != nil {
		return answer, err
	}
	if msgs, _ := unix.ParseSocketControlMessage(oob[:oobn]); len(msgs) > 0 {
		fds, _ := unix.ParseUnixRights(&msgs[0]) // the queue passes nothing else
		for _, fd := range fds {
			c.files = append(c.files, os.NewFile(uintptr(fd), "region"))
		}
	}
	switch err := wire.ParseApp(c.buf[:n], &answer); {
	case err != nil:
		return answer, err
	case answer.Kind != m.Kind|wire.Answer:
		return answer, fmt.Errorf("request %d is answered with kind %d", m.Kind, answer.Kind)
	case answer.Status != wire.OK:
		return answer, errors.New(string(answer.Body))
	}
	return answer, nil
}
