package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/hashicorp/go-msgpack/v2/codec"
	hraft "github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// DamagedError says that a file under the group's directory cannot be used, and what to do.
type DamagedError struct {
	File string
	What string
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("%s is corrupt: %s; %s", e.File, e.What, joinAnew)
}

// joinAnew is what leads out of a damaged log. A copy of the directory must not come back: it has forgotten what this member promised.
const joinAnew = "move the whole state directory away and join this machine as a new member (run hanode member replace NAME on another node). If no other member is left, use hanode restore with a file from hanode backup"

// explainOpen turns what bbolt says about opening path into what an operator can act on.
func explainOpen(path string, err error) error {
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s is locked by another daemon; stop that daemon first, because two daemons must never share a directory: %w", path, err)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return &DamagedError{File: path, What: "both of its meta pages are invalid (" + err.Error() + ")"}
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("cannot open %s: %w; the file must be owned by the daemon's user and have mode 0600", path, err)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("cannot open %s: %w; free up space on its file system", path, err)
	}
	if errors.As(err, new(syscall.Errno)) {
		return fmt.Errorf("cannot open %s: %w", path, err)
	}
	return &DamagedError{File: path, What: err.Error()} // bbolt has looked into it: cut short, say
}

// checkFile reads the whole of a raft.db that exists, read-only, and returns the first thing that is wrong with it: first
// the pages, without bbolt, which trusts the numbers in them and would crash the process; then the records.
func checkFile(path string) error {
	if st, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && st.Size() == 0 {
		return nil
	}
	db, err := bbolt.Open(path, 0o600, boltOptions(true)) // maps the file, touches only the head pages
	if err != nil {
		return explainOpen(path, err)
	}
	defer db.Close()
	if err := checkPages(path); err != nil {
		return err
	}
	found := make(chan error)
	go func() { found <- guarded(func() error { return walk(db) }) }()
	if err := <-found; err != nil {
		return &DamagedError{File: path, What: err.Error()}
	}
	return nil
}

// guarded turns panics of bbolt, and faults on what it took for a page, into errors.
func guarded(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // of this goroutine only
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return fn()
}

// walk reads every record and checks order, contiguity and checksums.
func walk(db *bbolt.DB) error {
	tx, err := db.Begin(false)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	logs, conf := tx.Bucket([]byte("logs")), tx.Bucket([]byte("conf"))
	if logs == nil || conf == nil {
		return errors.New("the log or settings bucket is missing")
	}
	var prev []byte
	err = conf.ForEach(func(k, v []byte) error {
		if prev != nil && bytes.Compare(prev, k) >= 0 {
			return errors.New("the settings keys are out of order")
		}
		prev = k
		if string(k) == keyProbe {
			return nil
		}
		_, err := unsealValue(string(k), v)
		return err
	})
	if err != nil {
		return err
	}
	var last uint64
	return logs.ForEach(func(k, v []byte) error {
		if len(k) != 8 {
			return errors.New("a log entry has no valid index")
		}
		index := binary.BigEndian.Uint64(k)
		if last != 0 && index != last+1 {
			return fmt.Errorf("log entry %d is followed by %d", last, index)
		}
		last = index
		var l hraft.Log
		if err := codec.NewDecoderBytes(v, &codec.MsgpackHandle{}).Decode(&l); err != nil {
			return fmt.Errorf("log entry %d cannot be read: %w", index, err)
		}
		return unseal(index, &l)
	})
}
