package lab

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/replication/memory/region"
)

// diaryCommand is a hot service with files and memory: it writes lines into a volume, and remembers in a region how many there are. Whoever takes over compares.
const (
	diaryCommand = "diary"
	diaryName    = "diary"
	diaryVIP     = "10.77.0.104"
	diaryPath    = "/srv/diary"
)

// diary is the service. What it says of itself, and what it is told, are files in a directory that all hosts see.
type diary struct {
	dir string
	app *region.App
	r   *region.Region
}

func diaryMain(dir string) int {
	d := &diary{dir: dir}
	if err := d.run(); err != nil {
		fmt.Fprintln(os.Stderr, "diary:", err)
		return 1
	}
	return 0
}

func (d *diary) run() (err error) {
	if d.app, err = region.Dial(""); err != nil {
		return err
	}
	if d.r, err = d.app.Open("count", region.Options{Size: 4096}); err != nil {
		return err
	}
	go d.beat()
	_, epoch := d.app.Role()
	if err := d.app.Ready(epoch); err != nil {
		return err
	}
	if _, err := d.app.WaitActive(context.Background()); err != nil {
		return err
	}
	f, n, err := d.takeOver()
	if err != nil {
		return err
	}
	for ; ; n++ {
		if err := d.write(f, n); err != nil {
			return err
		}
		time.Sleep(time.Millisecond) // a diary is not written in a hurry
	}
}

// takeOver compares what is in the volume with what is in memory, and says so.
func (d *diary) takeOver() (f *os.File, n uint64, err error) {
	b, err := os.ReadFile(diaryPath + "/lines")
	if err != nil && !os.IsNotExist(err) {
		return nil, 0, err
	}
	lines := uint64(bytes.Count(b, []byte("\n")))
	memory := binary.LittleEndian.Uint64(d.r.Bytes())
	if err := d.r.Replay(func(rec []byte) error { memory = binary.LittleEndian.Uint64(rec); return nil }); err != nil {
		return nil, 0, err
	}
	acked := uint64(0)
	if b, err := os.ReadFile(d.dir + "/acked"); err == nil && len(b) == 8 {
		acked = binary.LittleEndian.Uint64(b)
	}
	says, err := os.OpenFile(d.dir+"/takeovers", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, 0, err
	}
	defer says.Close()
	if _, err := fmt.Fprintf(says, "%d %d %d\n", lines, memory, acked); err != nil {
		return nil, 0, err
	}
	f, err = os.OpenFile(diaryPath+"/lines", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	return f, lines + 1, err
}

// write writes line n, and only then says in memory that it is there: by a record, and at every tenth, which is synced, by a checkpoint.
func (d *diary) write(f *os.File, n uint64) (err error) {
	b := binary.LittleEndian.AppendUint64(nil, n)
	if _, err = fmt.Fprintln(f, n); err != nil {
		return err
	}
	if n%10 != 0 {
		err = d.r.Append(b)
	} else if err = f.Sync(); err == nil {
		d.r.Update(func(mem []byte) { copy(mem, b) })
		err = d.r.Checkpoint()
	}
	if err != nil {
		return err
	}
	tmp := d.dir + "/acked.new"
	if err := os.WriteFile(tmp, b, 0o644); err != nil {
		return err
	}
	return os.Rename(tmp, d.dir+"/acked")
}

// beat says that all is well, until it is told to be silent, or to give up.
func (d *diary) beat() {
	for ; ; time.Sleep(50 * time.Millisecond) {
		active := d.app.MayAct()
		if active && os.Remove(d.dir+"/fail") == nil {
			_ = d.app.Fail("there is no ink")
		}
		if active && os.Remove(d.dir+"/silent") == nil { // the next active does not find it
			return
		}
		_ = d.app.Heartbeat()
	}
}

func diarySpec(self []string, dir string) string {
	var argv []string
	for _, a := range append(append([]string(nil), self...), diaryCommand, dir) {
		argv = append(argv, fmt.Sprintf("%q", a))
	}
	return fmt.Sprintf(`
service %q {
  nodes = [%q, %q]

  vip "%s/24" {}

  volume "lines" {
    path = %q
    mode = "sync-on-fsync"
  }

  memory "count" {
    size = "64KiB"
  }

  process "diary" {
    start   = [%s]
    standby = "hot"
    ready   = "notify"
  }

  check "alive" {
    heartbeat = "diary"
    every     = "200ms"
    timeout   = "1s"
    failures  = 2
  }

  on_failure {
    restarts = 0
    then     = "failover"
  }
}
`, diaryName, nodeA, nodeB, diaryVIP, diaryPath, strings.Join(argv, ", "))
}

// diaries is a cluster with the diary.
type diaries struct {
	*play
	dir  string
	seen int // takeovers that were looked at
}

func (d *diaries) where() string {
	d.Helper()
	st, err := d.status(d.ctx)
	d.must(err)
	return st.service(diaryName).Active
}

// agrees waits for the next takeover on a node, and checks that nothing acknowledged is missing, and that memory speaks of no line that the volume lacks.
func (d *diaries) agrees(node string) {
	d.Helper()
	lines, memory, acked := d.tookOver(node)
	d.check(acked <= memory && memory <= lines && lines <= memory+1, "files have %d lines, memory speaks of %d, and %d were acknowledged", lines, memory, acked)
	d.goesOn()
}

// takeovers are what each start of the diary has said, one a line.
func (d *diaries) takeovers() []string {
	b, _ := os.ReadFile(d.dir + "/takeovers")
	all := strings.SplitAfter(string(b), "\n")
	return all[:len(all)-1]
}

func (d *diaries) tookOver(node string) (lines, memory, acked uint64) {
	d.Helper()
	d.until("the diary is written on "+node, 30*time.Second, func() bool {
		all := d.takeovers()
		if len(all) <= d.seen || d.where() != node {
			return false
		}
		_, err := fmt.Sscan(all[len(all)-1], &lines, &memory, &acked)
		d.seen = len(all)
		return err == nil
	})
	d.Logf("on %s: %d lines, memory of %d, %d acknowledged", node, lines, memory, acked)
	return lines, memory, acked
}

// goesOn waits until more lines are acknowledged.
func (d *diaries) goesOn() {
	d.Helper()
	read := func() uint64 {
		b, err := os.ReadFile(d.dir + "/acked")
		if err != nil || len(b) != 8 {
			return 0
		}
		return binary.LittleEndian.Uint64(b)
	}
	before := read()
	d.until("lines are acknowledged", 30*time.Second, func() bool { return read() > before+50 })
}

// isProtected waits until the next failure may come.
func (d *diaries) isProtected() {
	d.Helper()
	d.must(d.await(d.ctx, diaryName, "protected", 60*time.Second))
}

// TestFilesAndMemoryOfAServiceAgree lets a service with a volume and a region meet what such a service can meet, on one cluster of the real programs.
func TestFilesAndMemoryOfAServiceAgree(t *testing.T) {
	dir := t.TempDir()
	d := &diaries{play: openCluster(t, 5*time.Minute, func(p *product) { p.slowDisks, p.more = true, diarySpec(testSelf(t), dir) }), dir: dir}
	ctx := d.ctx
	d.isProtected()
	d.agrees(d.where())

	run := func(name string, f func(active, standby string)) {
		if t.Failed() {
			return
		}
		t.Run(name, func(t *testing.T) {
			d.T = t
			began := probe.Now()
			d.isProtected()
			active := d.where()
			d.seen = len(d.takeovers())
			f(active, otherNode(active))
			t.Logf("took %v", probe.Now().Sub(began).Round(time.Millisecond))
		})
		d.T = t
	}
	run("the active dies, the other goes on alone, and the first returns", func(active, standby string) {
		d.must(d.host(active).Die(ctx))
		d.agrees(standby)
		d.must(d.revive(ctx, active))
		d.isProtected()
	})
	run("switchover", func(active, standby string) {
		d.must(d.switchover(ctx, diaryName, active, standby))
		d.agrees(standby)
	})
	run("the standby dies and returns", func(active, standby string) {
		d.must(d.host(standby).Die(ctx))
		d.until("the service is known to be alone", 30*time.Second, func() bool {
			st, err := d.status(ctx)
			return err == nil && st.service(diaryName).Protection != "protected"
		})
		d.goesOn()
		d.must(d.revive(ctx, standby))
		d.isProtected()
		d.check(d.where() == active, "it moved")
	})
	run("the application says that it cannot go on", func(active, standby string) {
		d.must(os.WriteFile(dir+"/fail", nil, 0o644))
		d.agrees(standby)
		d.tells(standby, "there is no ink")
	})
	run("the application is silent", func(active, standby string) {
		d.must(os.WriteFile(dir+"/silent", nil, 0o644))
		d.until("it is active elsewhere", 30*time.Second, func() bool { return d.where() == standby })
		d.agrees(standby)
		d.tells(standby, "the last heartbeat from process diary was")
	})
	run("images that are gone are not taken for empty ones", func(active, standby string) {
		d.must(d.signalDaemon(ctx, standby, syscall.SIGKILL)) // so that it does not take over before
		d.must(d.host(active).Die(ctx))
		res, err := d.host(standby).Exec(ctx, world.Cmd{Argv: []string{"/bin/sh", "-c", // the old server ends with its daemon, and keeps its images until then
			"for i in $(seq 200); do grep -qs 'volume-serve[r]' /proc/[0-9]*/cmdline || break; sleep 0.05; done; rm /dev/shm/hanode-*/" + diaryName + "/count.image"}})
		d.must(err)
		d.check(res.Exit == 0, "rm: %s", res.Stderr)
		d.must(d.startDaemon(ctx, standby))
		d.until("it says what is missing and what leads out", 30*time.Second, func() bool {
			out, err := d.command(ctx, standby, "status", "--json")
			return err == nil && strings.Contains(string(out), "the image of region count is missing") && strings.Contains(string(out), "hanode force "+diaryName)
		})
		_, err = d.command(ctx, standby, "force", diaryName, "--to", standby, "--accept-loss", "--yes", "--i-have-verified-off", active)
		d.must(err)
		lines, memory, acked := d.tookOver(standby)
		d.check(memory == 0 && lines >= acked, "files have %d lines, memory speaks of %d, and %d were acknowledged", lines, memory, acked)
		d.goesOn()
		d.must(d.revive(ctx, active))
		d.isProtected()
	})
}

// tells checks that the reason of the last move has these words.
func (d *diaries) tells(node, words string) {
	d.Helper()
	st, err := d.status(d.ctx, node)
	d.must(err)
	out, err := d.command(d.ctx, node, "explain", st.service(diaryName).LastMove.Decision)
	d.must(err)
	d.check(strings.Contains(strings.Join(strings.Fields(string(out)), " "), words), "hanode explain does not say %q:\n%s", words, out)
}
