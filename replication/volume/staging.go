package volume

import (
	"github.com/hanode/hanode/replication"
)

// reserved reports whether a name is that of the staging directory of a rewind. Promotions trust its content, so no client may create it (R6).
func reserved(dir replication.FileID, name string) bool {
	return dir == replication.RootID && name == replication.RewindDir
}

// busy reports whether a standby must refuse reads, because its files may be a mixture of two states (R5).
func (v *FS) busy() bool { return v.cfg.Busy != nil && v.cfg.Busy() }
