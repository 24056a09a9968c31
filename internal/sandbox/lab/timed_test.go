package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// ticker counts in a timed region, and says in a file with what it begins and where it is. It never asks for a checkpoint. Without "update" it does not say when it changes the region.
const ticker = `
import os, struct, sys, time
sys.path.insert(0, sys.argv[1])
from hanode_memory import App

app = App()
r = app.open(sys.argv[2], 8)
app.wait_active()
with open(sys.argv[3], "a") as out:
    print("begin", struct.unpack_from("<Q", r.mem)[0], file=out, flush=True)
    while True:
        if sys.argv[2] == "ticks":
            with r.update() as mem:
                n = struct.unpack_from("<Q", mem)[0] + 1
                struct.pack_into("<Q", mem, 0, n)
        else:
            n = struct.unpack_from("<Q", r.mem)[0] + 1
            struct.pack_into("<Q", r.mem, 0, n)
        print("at", n, file=out, flush=True)
        time.sleep(0.005)
`

// TestATimedRegionMovesWithItsService: what an application in Python never asked to be held is there after a planned move, and one whose region cannot be held that way has an alarm.
func TestATimedRegionMovesWithItsService(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("no python3 on this machine")
	}
	if python, err = filepath.EvalSymlinks(python); err != nil {
		t.Fatal(err)
	}
	library, err := filepath.Abs("../../../contrib/python")
	if err != nil {
		t.Fatal(err)
	}
	dir, services := t.TempDir(), ""
	script := filepath.Join(dir, "ticker.py")
	if err := os.WriteFile(script, []byte(ticker), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ticks", "silent"} {
		services += fmt.Sprintf(`
service %[1]q {
  nodes = [%[2]q, %[3]q]

  memory %[1]q {
    size       = "4KiB"
    checkpoint = "timed"
    every      = "100ms"
  }

  process "ticker" {
    start   = [%[4]q, "-B", %[5]q, %[6]q, %[1]q, %[7]q]
    ready   = "started"
    standby = "hot"
  }
}
`, name, nodeA, nodeB, python, script, library, filepath.Join(dir, name))
	}
	c := openWithServices(t, services)
	for _, name := range []string{"ticks", "silent"} {
		c.must(c.await(c.ctx, name, "protected", 60*time.Second))
	}
	said := func(name, word string) (all []int) {
		b, _ := os.ReadFile(filepath.Join(dir, name))
		for line := range strings.Lines(string(b)) {
			if n, found := strings.CutPrefix(strings.TrimSpace(line), word+" "); found {
				i, _ := strconv.Atoi(n)
				all = append(all, i)
			}
		}
		return all
	}
	c.until("both have counted", 60*time.Second, func() bool { return len(said("ticks", "at")) > 200 && len(said("silent", "at")) > 200 })
	st, err := c.status(c.ctx)
	c.must(err)
	c.alarmed(st.service("silent").Active, "checkpoint-late", 30*time.Second)
	old := st.service("ticks").Active
	_, err = c.command(c.ctx, old, "switchover", "ticks", "--to", otherNode(old), "--yes", "--timeout", "20s")
	c.must(err)
	c.until("it goes on", 30*time.Second, func() bool { return len(said("ticks", "begin")) == 2 })
	begun, last := said("ticks", "begin")[1], 0
	for i, n := range said("ticks", "at") {
		if i > 0 && n <= last {
			break
		}
		last = n
	}
	t.Logf("it goes on with %d after %d", begun, last)
	if begun == 0 || tier.IsTiming() && last-begun > 100 {
		t.Errorf("it goes on with %d after %d: half a second is lost, and every = 100ms", begun, last)
	}
}
