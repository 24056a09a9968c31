package resync

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/replication"
)

// distant is one end of a channel with a round trip of one second and no limit on its rate.
type distant struct {
	in, out chan delayedFrame
	closed  context.Context
	close   context.CancelFunc
}

type delayedFrame struct {
	at time.Time
	b  []byte
}

func (d distant) Send(frame []byte) error {
	d.out <- delayedFrame{time.Now().Add(time.Second / 2), append([]byte(nil), frame...)}
	return nil
}

func (d distant) Recv() ([]byte, error) {
	select {
	case f := <-d.in:
		time.Sleep(time.Until(f.at))
		return f.b, nil
	case <-d.closed.Done():
		return nil, io.ErrClosedPipe
	}
}

func (d distant) Close() error { d.close(); return nil }

// withinRoundTrips runs the follower's side in simulated time, in which only the channel takes time.
func withinRoundTrips(t *testing.T, most int, what string, from *Tree, follower func(Channel) error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		closed, cancel := context.WithCancel(t.Context())
		defer cancel()
		there, back := make(chan delayedFrame, 1<<16), make(chan delayedFrame, 1<<16)
		src, began := make(chan error, 1), time.Now()
		go func() {
			src <- Source(context.Background(), distant{there, back, closed, cancel}, from, SourceOptions{Volume: 1})
		}()
		must(t, follower(distant{back, there, closed, cancel}), <-src)
		if n := int(time.Since(began) / time.Second); n > most {
			t.Errorf("%s took %d round trips, expected at most %d", what, n, most)
		}
	})
}

func TestRoundTripsDoNotGrowWithTheData(t *testing.T) {
	const dirs, large, sparse = 600, 2, 3
	disk := scratch(t)
	from, to := newTree(t, disk+"/a"), newTree(t, disk+"/b")
	must(t, from.Settle())
	do(t, from, replication.Op{Kind: replication.Create, ID: large, Parent: 1, Name: "large", Mode: fileMode},
		replication.Op{Kind: replication.Create, ID: sparse, Parent: 1, Name: "sparse", Mode: fileMode})
	data := pattern(1<<20, 1)
	for i := range int64(40) {
		do(t, from, replication.Op{Kind: replication.Write, ID: large, Off: i << 20, Data: data},
			replication.Op{Kind: replication.Write, ID: sparse, Off: i * 10 << 20, Data: data[:100]})
	}
	var changes []replication.Op
	for i := range FileID(dirs) {
		dir, file := 10+2*i, 11+2*i
		do(t, from, replication.Op{Kind: replication.Create, ID: dir, Parent: 1, Name: fmt.Sprint(i), Mode: dirMode},
			replication.Op{Kind: replication.Create, ID: file, Parent: dir, Name: "file", Mode: fileMode},
			replication.Op{Kind: replication.Write, ID: file, Data: data[:100]})
		changes = append(changes, replication.Op{Kind: replication.Write, ID: file, Data: []byte("divergent"), Time: 2e18})
	}
	run := func(opt TargetOptions) func(Channel) error {
		return func(ch Channel) error {
			opt.Volume = 1
			_, err := Run(context.Background(), ch, to, opt)
			must(t, err, to.Settle())
			return nil
		}
	}
	compare := func(differences int) func(Channel) error {
		return func(ch Channel) error {
			r, err := Verify(context.Background(), ch, to, VerifyOptions{Volume: 1})
			if len(r.Differences) != differences || r.Undecided != 0 {
				t.Errorf("%d differences and %d undecided, expected %d differences", len(r.Differences), r.Undecided, differences)
			}
			return err
		}
	}
	withinRoundTrips(t, 9, "the first copy", from, run(TargetOptions{}))

	const few = 20 // naming a file that differs scans the tree
	do(t, to, changes[:few]...)
	withinRoundTrips(t, 13, "a verification that finds differences", from, compare(2*few)) // the mtime and the content of each

	var tail Tail
	for i := range changes {
		do(t, to, changes[i])
		tail.note(&changes[i])
	}
	withinRoundTrips(t, 4, "an undo", from, run(TargetOptions{Tail: &tail}))
	withinRoundTrips(t, 8, "a verification after the undo", from, compare(0))
}
