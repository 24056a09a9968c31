package server

import (
	"strings"
	"testing"
	"time"
)

// stuck is an engine that does not come back from an order.
type stuck struct {
	*twin
	until chan struct{}
}

func (s *stuck) Undrain() { <-s.until }

func TestAVolumeServerThatHangsIsAFailureForAsLong(t *testing.T) {
	ca := authority(t)
	dir, _ := member(t, ca, "a")
	failed := make(chan string, 1000)
	e := &stuck{&twin{}, make(chan struct{})}
	k := rigOf(t, Start{Service: "db", PKI: dir, Cluster: ca.ClusterID}, Events{Failed: func(text string) { failed <- text }}, func(*host, Start) (engine, error) { return e, nil })
	if _, err := k.s.begin(soon(t)); err != nil {
		t.Fatal(err)
	}
	k.s.wg.Go(func() { k.s.watch(10 * time.Millisecond) })
	k.s.Undrain()
	for range 2 { // the standby may not have been heard when it was told first
		select {
		case text := <-failed:
			if !strings.Contains(text, "has not responded") {
				t.Error(text)
			}
		case <-soon(t).Done():
			t.Fatal("nobody was told that it hangs")
		}
	}
	close(e.until)
	if _, err := k.s.Status(soon(t)); err != nil {
		t.Error("it goes on, and does not answer: ", err)
	}
}
