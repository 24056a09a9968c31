// Package agent is the part of the tests of package vm that runs inside a virtual machine. It executes workloads and
// file operations on request. A call takes a millisecond, where a command over ssh takes an emulated machine a
// hundred times as long.
package agent

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/rpc"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Agent has the methods that Serve offers through net/rpc.
type Agent struct {
	turn *turn // from Prepare until Run
}

// Serve answers calls on a TCP address. It does not authenticate them, so it must run only in a test's machines.
func Serve(address string) error {
	if err := rpc.Register(new(Agent)); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	rpc.Accept(listener)
	return errors.New("cannot accept connections")
}

// ReadFile returns the content of a file.
func (*Agent) ReadFile(path string, content *[]byte) (err error) {
	*content, err = os.ReadFile(path)
	return err
}

var daemon = http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
	return net.Dial("unix", "/run/hanode/hanode.sock")
}}}

// Get returns the response of the local hanode daemon to a GET request.
func (*Agent) Get(route string, body *[]byte) error {
	response, err := daemon.Get("http://hanode" + route)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if *body, err = io.ReadAll(response.Body); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", route, response.Status, *body)
	}
	return err
}

// Sync makes the file system of a directory durable.
func (*Agent) Sync(dir string, _ *struct{}) error { return syncAll(dir) }

// syncAll needs both calls. Before Linux 6.18, syncfs does not reach a FUSE server, but any fsync syncs a whole volume.
func syncAll(dir string) error {
	return with(dir, os.O_RDONLY, func(d *os.File) error {
		return errors.Join(os.NewSyscallError("syncfs", unix.Syncfs(int(d.Fd()))), d.Sync())
	})
}

func with(path string, flags int, use func(*os.File) error) error {
	f, err := os.OpenFile(path, flags, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// Write is one write of pseudorandom data.
type Write struct {
	Offset, Size int
	Seed         uint64
}

// Data returns the bytes of the write.
func (w Write) Data() []byte {
	data := make([]byte, w.Size+7)
	random := rand.NewPCG(w.Seed, 0)
	for i := 0; i < w.Size; i += 8 {
		binary.LittleEndian.PutUint64(data[i:], random.Uint64())
	}
	return data[:w.Size]
}

// Change is a series of writes to one file, followed by a sync.
type Change struct {
	Path     string
	Create   bool // also sync the directory
	DataOnly bool // use fdatasync instead of fsync
	Writes   []Write
}

// Commit returns once the change is durable.
func (*Agent) Commit(c Change, _ *struct{}) error {
	flags := os.O_RDWR
	if c.Create {
		flags |= os.O_CREATE
	}
	err := with(c.Path, flags, func(f *os.File) error {
		for _, w := range c.Writes {
			if _, err := f.WriteAt(w.Data(), int64(w.Offset)); err != nil {
				return err
			}
		}
		if c.DataOnly {
			return unix.Fdatasync(int(f.Fd()))
		}
		return f.Sync()
	})
	if err == nil && c.Create {
		err = with(filepath.Dir(c.Path), os.O_RDONLY, (*os.File).Sync)
	}
	return err
}
