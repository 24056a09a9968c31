// Package faketime runs tests that use Raft in a testing/synctest bubble.
package faketime

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test, but permits one kind of goroutine to outlive the test.
//
// When hashicorp/raft shuts down, it never answers the futures of entries that are still queued for the state
// machine, and a future cannot be canceled. Group.await returns anyway, and leaves one goroutine behind.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer func() {
		if p := recover(); p != nil && !(strings.Contains(fmt.Sprint(p), "blocked goroutines remain") && onlyFuturesRemain()) {
			panic(p)
		}
	}()
	synctest.Test(t, f)
}

func onlyFuturesRemain() (found bool) {
	stacks := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if header, _, _ := strings.Cut(stack, "\n"); strings.Contains(header, "synctest bubble") {
			if !strings.Contains(stack, "cluster/raft.(*Group).await.func") {
				return false
			}
			found = true
		}
	}
	return found
}
