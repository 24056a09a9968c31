package stream

import (
	"context"
	"errors"
	"fmt"

	"github.com/hanode/hanode/cluster"
)

// HandTo returns when a copy at another site is whole and holds every operation durably. The caller
// has called Drain. It takes one round trip for a copy that keeps up.
func (s *Stream) HandTo(ctx context.Context, to cluster.MemberNo) (cluster.Position, error) {
	defer s.wakeAtEnd(ctx, &s.log.quiet)()
	s.mu.Lock()
	defer s.mu.Unlock()
	last, f := s.log.positionLocked(), s.followers.ofMemberLocked(to)
	if f == nil || f.remote == nil {
		return last, errors.New("it is not connected")
	}
	f.syncWant = max(f.syncWant, last.Seq)
	s.followers.letGoLocked()
	for {
		switch {
		case s.failed != nil:
			return last, s.failed
		case !s.log.held:
			return last, errors.New("this node is still accepting writes")
		case f.acked.whole && f.acked.durable >= last.Seq:
			return last, nil
		case f.ended || ctx.Err() != nil:
			return last, fmt.Errorf("it stopped responding after acknowledging operation %d of %d", f.acked.durable, last.Seq)
		}
		s.log.quiet.Wait()
	}
}
