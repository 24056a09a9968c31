package server

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/resync"
)

// diskFullCode precedes the description of a full disk. It is part of the replication protocol, which sends the
// failure of a replica as one string, so it must not be reworded.
const diskFullCode = "full: " // released name

// IsDiskFull reports whether the failure of a replica carries the code of a full disk.
func IsDiskFull(failure string) bool { return strings.HasPrefix(failure, diskFullCode) }

// worded is an error of this copy as people are told of it. One of a full disk says how full it is, and where.
func (w *works) worded(err error) string {
	var no *resync.NoRoom
	switch {
	case errors.As(err, &no):
		return diskFullCode + fmt.Sprintf("the resync needs %s more on %s, which has %s free%s", counted(no.Need, no.Of), w.start.Name, counted(no.Free, no.Of), w.fullest())
	case journal.NoRoom(err):
		return diskFullCode + w.room()
	}
	return err.Error()
}

// counted is a number of bytes or inodes. Small sizes are exact.
func counted(n int64, of string) string {
	if of == "bytes" && n >= 1<<20 {
		return human.Bytes(n)
	}
	return fmt.Sprintf("%d %s", n, of)
}

// room is what the fullest disk of this copy has left.
func (w *works) room() string {
	dir, fs := w.least()
	text := counted(int64(fs.Bavail)*fs.Bsize, "bytes")
	if fs.Files > 0 { // else the file system makes them as they are needed
		text += fmt.Sprintf(", %d inodes", fs.Ffree)
	}
	return text + " free on " + w.start.Name + at(dir)
}

func (w *works) fullest() string {
	dir, _ := w.least()
	return at(dir)
}

func at(dir string) string {
	if dir == "" {
		return ""
	}
	return " (" + dir + ")"
}

// least finds the backing directory whose disk has the smallest part of its bytes or inodes left.
func (w *works) least() (dir string, least unix.Statfs_t) {
	part := 2.0
	for i := range w.start.Volumes {
		var fs unix.Statfs_t
		if unix.Statfs(w.start.Volumes[i].Backing, &fs) != nil || fs.Blocks == 0 {
			continue
		}
		p := float64(fs.Bavail) / float64(fs.Blocks)
		if fs.Files > 0 {
			p = min(p, float64(fs.Ffree)/float64(fs.Files))
		}
		if p < part {
			part, dir, least = p, w.start.Volumes[i].Backing, fs
		}
	}
	return dir, least
}
