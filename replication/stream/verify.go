package stream

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hanode/hanode/cluster"
)

// Verify lets compare look at the source's tree of a volume, over the connection by which this copy follows. Nothing is interrupted by it. rate bounds
// the bytes of content that the source reads per second; 0: as it likes.
func (s *Stream) Verify(ctx context.Context, volume uint8, rate int64, compare func(ctx context.Context, ch io.ReadWriter) error) error {
	return s.copy.verify(ctx, volume, rate, compare)
}

// Reached returns when the operations up to seq are applied to this copy.
func (s *Stream) Reached(ctx context.Context, seq uint64) error {
	return s.copy.awaitApplied(ctx, seq, func() bool { return true }, func() bool { return s.copy.source != nil })
}

// CatchUp returns when everything in this copy's journal is applied, and its trees are settled: until then something may wait in limbo for its place.
func (s *Stream) CatchUp(ctx context.Context) error {
	return s.copy.awaitApplied(ctx, s.cfg.Journal.Last().Seq, func() bool { return s.copy.trees.settled }, func() bool { return !s.copy.trees.paused })
}

func (s *standbyCopy) verify(ctx context.Context, volume uint8, rate int64, compare func(ctx context.Context, ch io.ReadWriter) error) error {
	src, mux, err := s.beginVerify()
	if err != nil {
		return err
	}
	defer func() {
		s.mu.Lock()
		src.verifying = false
		s.mu.Unlock()
	}()
	stop := context.AfterFunc(ctx, func() { mux.Close() })
	defer stop()
	if err := src.frame(head{typ: frameVerify, gen: cluster.Generation(volume), seq: uint64(max(rate, 0))}); err != nil {
		return err
	}
	err = compare(ctx, mux)
	if e := src.frame(head{typ: frameEnd}); e != nil {
		return errors.Join(err, e)
	}
	return errors.Join(err, mux.awaitOther())
}

func (s *standbyCopy) beginVerify() (*source, *channel, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	src := s.source
	switch {
	case s.active.Leads():
		return nil, nil, errors.New("this is the active replica, which is the reference for all comparisons")
	case src == nil || !src.begun:
		return nil, nil, errors.New("this replica is not connected to an active node, so there is nothing to compare it with")
	case src.relay != 0:
		return nil, nil, errors.New("this replica is catching up from another node at its site: try again when it replicates from the active node")
	case src.resyncing:
		return nil, nil, errors.New("this replica is being resynced, which already includes a comparison")
	case src.verifying:
		return nil, nil, errors.New("this replica is already being verified")
	case src.max < protoVerify:
		return nil, nil, fmt.Errorf("the active node (member %d) runs an older version of hanode that cannot verify replicas: upgrade that node and try again", src.run.Member)
	}
	src.verifying = true
	src.mux = newChannel(src.wire)
	return src, src.mux, nil
}

// awaitApplied waits for the applier while there is hope, which is asked for with mu held, as is whether it is also done.
func (s *standbyCopy) awaitApplied(ctx context.Context, seq uint64, done, hope func() bool) error {
	defer s.wakeAtEnd(ctx, &s.news)()
	s.mu.Lock()
	defer s.mu.Unlock()
	for (s.trees.applied < seq || !done()) && s.failed == nil && s.trees.err == nil && ctx.Err() == nil && hope() {
		s.news.Wait()
	}
	if s.trees.applied >= seq && done() {
		return nil
	}
	return errors.Join(fmt.Errorf("this replica has applied operations up to %d, but must reach %d", s.trees.applied, seq), s.failed, s.trees.err, ctx.Err())
}
