package desk

import (
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/replication/recorder"
)

// Recorder returns the client of a service's recorder on this node. If there is none, its requests fail with recorder.ErrNotRunning.
func (b *Desk) Recorder(service string) recorder.Client { return data.Recorder(b.Cfg.Dir, service) }
