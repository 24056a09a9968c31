package operate

import (
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
)

// qualifyNotFound keeps a daemon from denying that something exists before it has the cluster's state. After a start, that state is empty
// until a leader has confirmed the log.
func (b *Backend) qualifyNotFound(err error) error {
	if api.AsError(err).Code != api.CodeNotFound {
		return err
	}
	c := b.cfg.Member.Snapshot()
	if c.Err() != nil || c.Joined() {
		return err
	}
	return admit.NotJoined(c)
}
