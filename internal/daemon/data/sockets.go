package data

import (
	"path/filepath"

	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/replication/recorder"
)

// rewindRoot holds, for each service, the sockets of the feed and the recorder, and the mount points of snapshots. Only root can enter it.
func rewindRoot(stateDir string) string { return filepath.Join(stateDir, "rewind") }

func feedSocket(d *member.Dir, service string) string {
	return filepath.Join(rewindRoot(d.Path), service, "feed.sock")
}

// Recorder returns the client of a service's recorder on this node. If there is none, its requests fail with recorder.ErrNotRunning.
func Recorder(d *member.Dir, service string) recorder.Client {
	return recorder.Client{Socket: filepath.Join(rewindRoot(d.Path), service, "recorder.sock")}
}
