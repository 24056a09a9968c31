// Package drain reads what a child process has written to a pipe, to the last byte.
//
// A grandchild may keep the pipe open for ever, so its owner sets a read deadline when the child has ended.
// Past that deadline os.File returns nothing, not even what lies in the pipe. On a busy machine the reader
// may not have run yet, and the child's last words, or all of them, would be lost without an error.
package drain

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Reader reads a pipe of os.Pipe. When the pipe's read deadline has passed, it still returns what the
// pipe holds at that moment, and then the deadline's error.
func Reader(pipe *os.File) io.Reader { return &reader{pipe: pipe} }

type reader struct {
	pipe *os.File
	late error // of the deadline, once it has passed
	left int   // bytes that were in the pipe then, and are not read yet
}

func (r *reader) Read(b []byte) (n int, err error) {
	if r.late == nil {
		if n, err = r.pipe.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		r.late = err
		if err := r.raw(func(fd int) (err error) { r.left, err = unix.IoctlGetInt(fd, unix.TIOCINQ); return err }); err != nil {
			return 0, err
		}
	}
	if r.left == 0 {
		return 0, r.late
	}
	if err := r.raw(func(fd int) (err error) { n, err = unix.Read(fd, b[:min(len(b), r.left)]); return err }); err != nil {
		return 0, err
	}
	r.left -= n
	return n, nil
}

// raw makes a system call on the pipe, whatever its deadline is.
func (r *reader) raw(call func(fd int) error) error {
	conn, err := r.pipe.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = conn.Control(func(fd uintptr) { failed = call(int(fd)) })
	return errors.Join(err, failed)
}
