package vm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is a virtual disk in the host's memory, which the test serves to qemu over the NBD protocol. The test
// therefore sees each request from outside the machine. It can count requests, delay them, and lose a write cache.
type Disk struct {
	file     *os.File
	size     int64
	socket   string
	listener net.Listener

	mu      sync.Mutex
	speed   DiskSpeed
	counts  DiskCounts
	dirty   bool
	flushed map[int64][]byte // by offset, what each block written since the last flush contained before; nil without a volatile cache
}

// DiskSpeed limits a Disk, which serves one request at a time. The zero value sets no limit.
type DiskSpeed struct {
	Flush          time.Duration // unless nothing was written since the previous flush
	BytesPerSecond int64
}

// DiskCounts is what a Disk has received.
type DiskCounts struct {
	Bytes, Flushes int64
	LostBlocks     int64 // in power cuts
}

const diskBlock = 4096

// AddDisk gives the machine a disk with a copy of an image file, and returns it with its device name.
// The disk appears at the next PowerOn.
func (m *Machine) AddDisk(t testing.TB, image string) (d *Disk, device string) {
	t.Helper()
	device = fmt.Sprintf("vd%c", 'e'+len(m.disks))
	d = newDisk(t, image, m.path(device))
	m.disks = append(m.disks, d)
	m.Devices = append(m.Devices, "-drive", "if=virtio,format=raw,cache=writeback,file="+d.url())
	return d, "/dev/" + device
}

func newDisk(t testing.TB, image, socket string) *Disk {
	t.Helper()
	fd, err := unix.MemfdCreate(filepath.Base(socket), unix.MFD_CLOEXEC)
	must(t, err)
	d := &Disk{file: os.NewFile(uintptr(fd), socket), socket: socket}
	run(t, exec.Command("cp", "--sparse=always", image, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd)))
	d.size, err = d.file.Seek(0, io.SeekEnd)
	must(t, err)
	d.listener, err = net.Listen("unix", socket)
	must(t, err)
	go func() {
		for {
			conn, err := d.listener.Accept()
			if err != nil {
				return
			}
			if d.negotiate(conn) == nil {
				d.serve(conn)
			}
			conn.Close()
			d.losePower()
		}
	}()
	return d
}

func (d *Disk) close() { d.listener.Close(); d.file.Close() }

func (d *Disk) url() string { return "nbd+unix:///?socket=" + d.socket }

// SetSpeed takes effect with the next request.
func (d *Disk) SetSpeed(s DiskSpeed) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.speed = s
}

// UseVolatileCache makes each later power cut lose a random half of the blocks that were written since the last flush.
func (d *Disk) UseVolatileCache() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushed = map[int64][]byte{}
}

// Counts returns the totals since the disk was created.
func (d *Disk) Counts() DiskCounts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.counts
}

func (d *Disk) losePower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for offset, old := range d.flushed {
		if rand.N(2) == 0 {
			d.file.WriteAt(old, offset) // fails only after the test has closed the file
			d.counts.LostBlocks++
		}
	}
	clear(d.flushed)
}

// The constants of the NBD protocol, with fixed newstyle negotiation and simple replies.
const (
	nbdGreeting         = "NBDMAGICIHAVEOPT\x00\x03" // fixed newstyle, no padding
	nbdOptionExportName = 1
	nbdOptionReplyMagic = 0x3e889045565a9
	nbdUnsupported      = 1<<31 + 1
	nbdSupportsFlush    = 1<<0 | 1<<2
	nbdReplyMagic       = 0x67446698

	nbdRead, nbdWrite, nbdFlush = 0, 1, 3
)

// negotiate refuses all options until the client selects the export.
func (d *Disk) negotiate(conn net.Conn) error {
	if _, err := io.WriteString(conn, nbdGreeting); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, conn, 4); err != nil { // the client's flags
		return err
	}
	for {
		var option struct {
			Magic      uint64
			Kind, Size uint32
		}
		if err := binary.Read(conn, binary.BigEndian, &option); err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, conn, int64(option.Size)); err != nil {
			return err
		}
		if option.Kind == nbdOptionExportName {
			return binary.Write(conn, binary.BigEndian, struct {
				Size  int64
				Flags uint16
			}{d.size, nbdSupportsFlush})
		}
		if err := binary.Write(conn, binary.BigEndian, struct {
			Magic            uint64
			Kind, Code, Size uint32
		}{nbdOptionReplyMagic, option.Kind, nbdUnsupported, 0}); err != nil {
			return err
		}
	}
}

// serve returns when qemu disconnects or is killed.
func (d *Disk) serve(conn net.Conn) {
	var buffer []byte
	for {
		var request struct {
			Magic       uint32
			Flags, Kind uint16
			Handle      uint64
			Offset      int64
			Size        uint32
		}
		if binary.Read(conn, binary.BigEndian, &request) != nil {
			return
		}
		if len(buffer) < int(request.Size) {
			buffer = make([]byte, request.Size)
		}
		data := buffer[:request.Size]
		if request.Kind == nbdWrite {
			if _, err := io.ReadFull(conn, data); err != nil {
				return
			}
		}
		if d.execute(request.Kind, request.Offset, data) != nil {
			return
		}
		header := binary.BigEndian.AppendUint64(nil, nbdReplyMagic<<32) // and no error
		reply := net.Buffers{binary.BigEndian.AppendUint64(header, request.Handle)}
		if request.Kind == nbdRead {
			reply = append(reply, data)
		}
		if _, err := reply.WriteTo(conn); err != nil {
			return
		}
	}
}

func (d *Disk) execute(kind uint16, offset int64, data []byte) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	done := time.Now()
	if d.speed.BytesPerSecond > 0 {
		done = done.Add(time.Duration(len(data)) * time.Second / time.Duration(d.speed.BytesPerSecond))
	}
	switch kind {
	case nbdRead:
		_, err = d.file.ReadAt(data, offset)
	case nbdWrite:
		d.counts.Bytes += int64(len(data))
		d.dirty, err = true, d.write(data, offset)
	case nbdFlush:
		d.counts.Flushes++
		clear(d.flushed)
		if d.dirty {
			d.dirty, done = false, done.Add(d.speed.Flush)
		}
	default:
		return errors.New("the client has disconnected")
	}
	// time.Sleep would round up to a millisecond.
	for left := time.Until(done); left > 0; left = time.Until(done) {
		wait := unix.NsecToTimespec(int64(left))
		unix.Nanosleep(&wait, nil)
	}
	return err
}

func (d *Disk) write(data []byte, offset int64) error {
	for at := offset - offset%diskBlock; d.flushed != nil && at < offset+int64(len(data)); at += diskBlock {
		if d.flushed[at] == nil {
			d.flushed[at] = make([]byte, diskBlock)
			if _, err := d.file.ReadAt(d.flushed[at], at); err != nil {
				return err
			}
		}
	}
	_, err := d.file.WriteAt(data, offset)
	return err
}
