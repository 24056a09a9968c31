package server

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/seed"
)

var bulkScale = flag.Int("bulk-scale", 0, "divides the sizes of the bulk path in the crash tests; at 4096, nearly every write is detached")

// sectorsWritten counts what has reached the block device below a directory.
func sectorsWritten(t *testing.T, dir string) int64 {
	var st unix.Stat_t
	noErr(t, unix.Stat(dir, &st))
	noErr(t, syncFileSystem(dir))
	b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		t.Skip("needs the statistics of block devices:", err)
	}
	n, err := strconv.ParseInt(strings.Fields(string(b))[6], 10, 64)
	noErr(t, err)
	return n
}

// A stalled machine sends some writes through the journal, so the best of a few rounds counts. Without the bulk path, each round writes twice the data.
func TestLargeWritesReachEachDiskOnce(t *testing.T) {
	const size = 16 << 20
	g := newPowerRig(t, newStoppedWorld(t, 1, "sync-on-fsync"), 512<<20)
	best := map[*crashNode]float64{g.active: 9, g.standby: 9}
	for round := 0; round < 8 && max(best[g.active], best[g.standby]) > 1.2; round++ {
		before := map[*crashNode]int64{}
		for n, d := range g.disks {
			before[n] = sectorsWritten(t, d.Dir)
		}
		g.scribble(g.active, "stream", 0, size)
		noErr(t, syncThrough(g.active.base+"/mnt"))
		g.settle()
		for n, d := range g.disks {
			best[n] = min(best[n], float64(sectorsWritten(t, d.Dir)-before[n])*512/size)
		}
	}
	for n, ratio := range best {
		if t.Logf("%s wrote %.2f bytes to its disk per byte", n.name, ratio); ratio > 1.2 {
			t.Fail()
		}
	}
}

// streamer rewrites a file in large blocks, and remembers how many of them were acknowledged and synced.
type streamer struct {
	round         uint64
	acked, synced int
}

const streamBlock = 16 << 10

func (s *streamer) block(n int) []byte {
	b := make([]byte, streamBlock)
	_, _ = rand.NewChaCha8([32]byte{byte(s.round), byte(s.round >> 8), byte(n), byte(n >> 8)}).Read(b)
	return b
}

// run begins with a truncation and a small write. A replay of those would destroy the blocks, whose data the journal no longer has.
func (s *streamer) run(path string, syncEvery int, started chan<- struct{}) {
	defer close(started)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	_, err = f.WriteAt([]byte("overwritten"), 40*streamBlock)
	for n := 0; n < 2000 && err == nil; n++ {
		if _, err = f.WriteAt(s.block(n), int64(n)*streamBlock); err == nil {
			s.acked = n + 1
		}
		if err == nil && s.acked%syncEvery == 0 {
			if err = f.Sync(); err == nil {
				s.synced = s.acked
			}
		}
		if n == syncEvery+syncEvery/2 {
			started <- struct{}{}
		}
	}
}

func (s *streamer) require(t *testing.T, n *crashNode, blocks int) {
	t.Helper()
	have, err := os.ReadFile(n.base + "/mnt/stream")
	noErr(t, err)
	for i := range blocks {
		if end := (i + 1) * streamBlock; len(have) < end || !bytes.Equal(have[end-streamBlock:end], s.block(i)) {
			t.Fatalf("round %d: block %d of %d is wrong on %s, whose file has %d bytes:\n%s", s.round, i, blocks, n.name, len(have), &n.log)
		}
	}
}

// Both servers are killed, or lose power, while a program streams. Each replica must have what was promised before it has seen the other one.
func TestStreamsSurviveKillsAndPowerCuts(t *testing.T) {
	seed := seed.Choose(t, *crashSeed)
	for _, mode := range []string{"sync", "sync-on-fsync"} {
		t.Run(mode, func(t *testing.T) {
			w := newStoppedWorld(t, seed, mode)
			w.bulkScale = 32
			g, detached := newPowerRig(t, w, 512<<20), 0
			for round := 0; round < max(2, *powerCuts) || detached == 0 && round < 20; round++ { // a stalled machine discards nothing
				s, started := &streamer{round: uint64(round)}, make(chan struct{})
				go s.run(g.active.base+"/mnt/stream", 60+g.r.IntN(100), started)
				if _, ok := <-started; !ok {
					t.Fatalf("round %d: the writer failed:\n%s", round, &g.active.log)
				}
				time.Sleep(time.Duration(g.r.IntN(20_000)) * time.Microsecond) // a random instant
				g.kill(g.active, g.standby)
				<-started
				if _, err := os.Stat(g.backing(g.standby) + "/journal/replay"); err == nil {
					detached++
				}
				promised := s.synced
				if round%2 == 1 {
					g.writeBack = []float64{0, 1}[g.r.IntN(2)]
					g.cut(g.active, g.standby)
				} else if mode == "sync" {
					promised = s.acked
				}
				if g.r.IntN(2) == 0 && round%2 == 0 {
					g.active, g.standby = g.standby, g.active
				}
				g.start(g.active)
				g.promote(g.active, false)
				s.require(t, g.active, promised)
				g.start(g.standby)
				g.settle()
				requireEqual(t, g.active, g.standby)
			}
			if detached == 0 {
				t.Error("no data was discarded")
			}
		})
	}
}
