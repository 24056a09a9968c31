package volume

import "testing"

func TestOperationsGetDistinctTimestamps(t *testing.T) {
	var c opClock
	for _, step := range [][2]int64{{9e9, 9e9}, {9e9, 9e9 + 1}, {9e9 - 500, 9e9 + 2}, {10e9, 10e9}, {5e9, 5e9}, {5e9, 5e9 + 1}} {
		if got := c.next(step[0]); got != step[1] {
			t.Errorf("at %d: got %d, want %d", step[0], got, step[1])
		}
	}
}
