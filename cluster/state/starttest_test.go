package state

import "testing"

func TestReadinessOfARemovedServiceDoesNotCount(t *testing.T) {
	s := &State{Decisions: []Decision{
		{ID: 1, Kind: "start", Service: "db", EpochTo: 1, ReadyMs: 5},
		{ID: 2, Kind: "failover", Service: "db", EpochFrom: 1, EpochTo: 2},
		{ID: 3, Kind: "start", Service: "db", EpochFrom: 2, EpochTo: 3},
	}}
	for lastMove, want := range []bool{0: false, 1: true, 2: true, 3: false} {
		if got := s.WasReady(&Service{Name: "db", LastMove: uint64(lastMove)}); got != want {
			t.Errorf("with the last move %d: got %v, want %v", lastMove, got, want)
		}
	}
}
