package server

import (
	"encoding/json"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/loss"
)

// OrderDescribe asks a volume server for its replica as a loss.Replica. The history can be long,
// so it is not part of the Status that the daemon polls.
const OrderDescribe = "describe"

func (w *works) describe() (json.RawMessage, error) {
	if err := w.watcher.Check(); err != nil {
		return json.Marshal(loss.Replica{Why: err.Error()})
	}
	r := w.stream.Describe()
	for _, t := range w.trees {
		r.HasData = r.HasData || t.Count() > 1 // adopted files have no position until the first start
	}
	r.Disks = w.disks()
	return json.Marshal(r)
}

// disks returns nil unless all are known.
func (w *works) disks() (out []loss.Disk) {
	for i, t := range w.trees {
		var st unix.Stat_t
		fs, err := t.Statfs()
		if err != nil || unix.Stat(w.start.Volumes[i].Backing, &st) != nil {
			return nil
		}
		out = append(out, loss.Disk{Device: st.Dev, SizeBytes: int64(fs.Blocks) * fs.Bsize, FreeBytes: int64(fs.Bavail) * fs.Bsize})
	}
	return out
}
