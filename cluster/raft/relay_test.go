package raft

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/link/linktest"
)

func TestRelayFramesComeBackAsTheyWere(t *testing.T) {
	q := relayRequest{kind: relayPropose, hops: 1, millis: 77, data: []byte("command")}
	b, err := readFrame(bytes.NewReader(q.encode()))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeRequest(b); err != nil || got.kind != q.kind || got.hops != 1 || got.millis != 77 || string(got.data) != "command" {
		t.Fatalf("%+v %v", got, err)
	}
	a := relayAnswer{code: codeNotLeader, index: 9, leader: "a-1", data: []byte("why")}
	b, err = readFrame(bytes.NewReader(a.encode()))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeAnswer(b); err != nil || got.code != a.code || got.index != 9 || got.leader != "a-1" || string(got.data) != "why" {
		t.Fatalf("%+v %v", got, err)
	}
}

func TestALongFrameIsRefusedBeforeItIsRead(t *testing.T) {
	head := binary.BigEndian.AppendUint32(nil, maxFrame+1)
	if _, err := readFrame(io.MultiReader(bytes.NewReader(head), neverEnding{})); !errors.Is(err, errFrame) {
		t.Fatalf("%v", err)
	}
	head = binary.BigEndian.AppendUint32(nil, maxFrame)
	if allocs := testing.AllocsPerRun(10, func() { readFrame(bytes.NewReader(head)) }); allocs > 4 {
		t.Fatalf("%v allocations for a promise", allocs)
	}
}

type neverEnding struct{}

func (neverEnding) Read(b []byte) (int, error) { return len(b), nil }

func TestAMemberThatIsSilentIsLeftBeforeAnythingIsSentToIt(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		r := NewRelay(func(context.Context, string) (net.Conn, error) {
			silent, _ := linktest.Pipe()
			return silent, nil
		}, 50*time.Millisecond)
		defer r.Close()
		start := time.Now()
		_, err := r.call(context.Background(), "x", relayRequest{kind: relayPropose, data: []byte("x")})
		if !errors.Is(err, errNotSent) || time.Since(start) > 100*time.Millisecond {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
	})
}

// lateInterrupt is a connection on which a deadline in the past takes 15 ms to be set.
type lateInterrupt struct{ net.Conn }

func (c lateInterrupt) SetDeadline(t time.Time) error {
	if t.Before(time.Now()) {
		time.Sleep(15 * time.Millisecond)
	}
	return c.Conn.SetDeadline(t)
}

func TestACanceledRequestDoesNotInterruptTheNextOne(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		client, server := linktest.Pipe()
		defer client.Close()
		go func() {
			for _, err := readFrame(server); err == nil; _, err = readFrame(server) {
				time.Sleep(10 * time.Millisecond)
				server.Write(relayAnswer{code: codeUnknown}.encode())
			}
		}()
		r, c := NewRelay(nil, 0), &relayConn{Conn: lateInterrupt{client}}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for i, ctx := range []context.Context{canceled, t.Context()} {
			if _, err := r.exchange(ctx, c, relayRequest{kind: relayAsk}); err != nil {
				t.Fatalf("request %d: %v", i+1, err)
			}
		}
	})
}

func FuzzRelayFrames(f *testing.F) {
	f.Add(relayRequest{kind: relayPropose, hops: 2, millis: 5, data: []byte("x")}.encode())
	f.Add(relayRequest{kind: relayAsk}.encode())
	f.Add(relayAnswer{code: codeUnknown, index: 1, leader: "a-1", data: []byte("why")}.encode())
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		body, err := readFrame(bytes.NewReader(b))
		if err != nil {
			return
		}
		if q, err := decodeRequest(body); err == nil && !bytes.Equal(q.encode()[4:], body) {
			t.Fatalf("request %x became %x", body, q.encode()[4:])
		}
		if a, err := decodeAnswer(body); err == nil && !bytes.Equal(a.encode()[4:], body) {
			t.Fatalf("answer %x became %x", body, a.encode()[4:])
		}
	})
}

func FuzzSnapshotFrame(f *testing.F) {
	whole, _ := snapFrame{cluster: "c", index: 5, confIndex: 1, state: []byte("state")}.encode()
	f.Add(whole)
	f.Add(whole[:20])
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := readSnapFrame(bytes.NewReader(b))
		if err != nil {
			return
		}
		again, err := s.encode()
		if err != nil || !bytes.HasPrefix(b, again) {
			t.Fatalf("%x became %x, %v", b, again, err)
		}
	})
}

func TestACallStopsConnectingWhenAnotherMemberLeads(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		r := NewRelay(func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, time.Second)
		defer r.Close()
		start := time.Now()
		_, err := r.callWhile(context.Background(), "x", relayRequest{kind: relayPropose}, func() bool { return time.Since(start) < 100*time.Millisecond })
		if took := time.Since(start); !errors.Is(err, errNotSent) || took < 100*time.Millisecond || took > 120*time.Millisecond {
			t.Fatalf("after %v: %v", took, err)
		}
	})
}
