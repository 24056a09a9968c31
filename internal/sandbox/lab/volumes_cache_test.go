package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// The cache is turned on in a running cluster. A failover then keeps the fsynced entries, and a switchover also those that were only written.
func TestTheWritebackCacheKeepsItsPromises(t *testing.T) {
	if os.Getenv("HANODE_CACHE") == "" {
		t.Skip("run by make test-cache")
	}
	l := &ledger{mode: "sync-on-fsync", fsync: true}
	s := openStore(t, l)
	cached := func() int {
		out, _ := s.command(s.ctx, s.active, "volume", "status", ledgerName) // the count is 0 after an error
		return strings.Count(strings.Join(strings.Fields(string(out)), " "), "the write-back cache is on")
	}
	switchover := func() {
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
		old, at := s.active, probe.Now()
		s.must(s.switchover(s.ctx, ledgerName, old, otherNode(old)))
		s.moved(old, at)
	}

	l.keys = "    cache = \"writeback\"\n"
	s.must(s.apply(s.ctx))
	s.until("the standby has the cache", 60*time.Second, func() bool { return cached() == 1 })
	switchover()
	s.until("both nodes have the cache", 60*time.Second, func() bool { return cached() == 2 })

	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	old, at := s.active, probe.Now()
	s.must(s.host(old).Die(s.ctx))
	s.moved(old, at)
	s.must(s.revive(s.ctx, old))
	s.kept()

	// hanode does not stop this writer, and it never closes its file. Each line is appended to the volume before it is counted.
	s.again(t, "s")
	old = s.active
	count := filepath.Join(s.host(old).Dir(), "written")
	_, err := s.shell(old, `setsid bash -c 'exec 3>>%s; while echo; do echo >&3; done >%s/open' </dev/null >/dev/null 2>&1 &`, count, ledgerPath)
	s.must(err)
	size := func(path string) int64 {
		st, err := os.Stat(path)
		if err != nil {
			return 0
		}
		return st.Size()
	}
	s.until("the writer writes", 30*time.Second, func() bool { return size(count) > 100 })
	switchover()
	s.kept()
	s.alike()
	written, kept := size(count), size(filepath.Join(s.backing(s.active), "tree", "open"))
	s.check(kept >= written-1, "the switchover kept %d of %d writes; only one that was in progress may be lost", kept, written)
	t.Logf("the switchover kept %d of %d writes that were not fsynced", kept, written)
}
