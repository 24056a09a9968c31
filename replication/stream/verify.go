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
		return nil, nil, errors.New("this copy is the active's: the others are compared with it")
	case src == nil || !src.begun:
		return nil, nil, errors.New("this copy follows nobody at the moment, so there is nothing to compare it with")
	case src.relay != 0:
		return nil, nil, errors.New("this copy is catching up from its neighbour: order it again when it follows the active")
	case src.resyncing:
		return nil, nil, errors.New("a resync of this copy is under way: it compares everything itself")
	case src.verifying:
		return nil, nil, errors.New("this copy is being compared already")
	case src.max < protoVerify:
		return nil, nil, fmt.Errorf("the active, member %d, runs an older version of hanode, which cannot compare copies: upgrade that node, and order it again", src.run.Member)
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
	return errors.Join(fmt.Errorf("operation %d is not applied here, and %d is wanted", s.trees.applied, seq), s.failed, s.trees.err, ctx.Err())
}
