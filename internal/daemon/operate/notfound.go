package operate

import "github.com/hanode/hanode/internal/api"

// qualifyNotFound keeps a daemon from denying that something exists before it has the cluster's state. After a start, that state is empty
// until a leader has confirmed the log.
func (b *Backend) qualifyNotFound(err error) error {
	if api.AsError(err).Code != api.CodeNotFound {
		return err
	}
	if c := b.cfg.Member.Snapshot(); c.Err() != nil || c.Joined() {
		return err
	}
	return api.StateNotCurrent()
}
