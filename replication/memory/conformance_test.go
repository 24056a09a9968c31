package memory_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
	"github.com/hanode/hanode/replication/memory/store"
)

// The libraries of all languages do the same: one script of cases, run through a small driver program in each.

// driver is a program that speaks to a library: a command a line, "ok VALUE" or "err STATUS TEXT" a line.
type driver struct {
	t   *testing.T
	in  io.WriteCloser
	out *bufio.Reader
	cmd *exec.Cmd
}

func drive(t *testing.T, language string) *driver {
	t.Helper()
	var cmd *exec.Cmd
	switch language {
	case "go":
		cmd = exec.Command("/proc/self/exe", "-test.run", "TestDriver")
		cmd.Env = append(os.Environ(), "HANODE_DRIVER=1")
	case "c":
		gcc, err := exec.LookPath("gcc")
		if err != nil {
			t.Skip("no C compiler (gcc) on this machine")
		}
		bin, err := cDriver(gcc)
		if err != nil {
			t.Fatal(err)
		}
		cmd = exec.Command(bin)
	case "python":
		python, err := exec.LookPath("python3")
		if err != nil {
			t.Skip("no python3 on this machine")
		}
		cmd = exec.Command(python, "-B", "../../contrib/python/driver.py")
	}
	d := &driver{t: t, cmd: cmd}
	cmd.Stderr = os.Stderr
	var err error
	if d.in, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	d.out = bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	return d
}

// cDriver compiles the driver program of the C library, once.
var cDriver = func() func(gcc string) (string, error) {
	var once sync.Once
	var bin string
	var err error
	return func(gcc string) (string, error) {
		once.Do(func() {
			const dir = "../../contrib/c/"
			var tmp string
			if tmp, err = os.MkdirTemp("", "hanode-driver-"); err != nil {
				return
			}
			bin = filepath.Join(tmp, "driver")
			out, e := exec.Command(gcc, "-O2", "-Wall", "-Wextra", "-Werror", "-std=gnu11", "-o", bin, dir+"driver.c", dir+"hanode_memory.c").CombinedOutput()
			if e != nil {
				err = fmt.Errorf("gcc: %w\n%s", e, out)
			}
		})
		return bin, err
	}
}()

func TestMain(m *testing.M) {
	code := m.Run()
	if bin, _ := cDriver("true"); bin != "" {
		os.RemoveAll(filepath.Dir(bin))
	}
	os.Exit(code)
}

func (d *driver) try(format string, args ...any) (value string, status int) {
	d.t.Helper()
	line := fmt.Sprintf(format, args...)
	defer time.AfterFunc(tier.Hang, func() { d.cmd.Process.Kill() }).Stop()
	if _, err := fmt.Fprintln(d.in, line); err != nil {
		d.t.Fatalf("%s: %v", line, err)
	}
	answer, err := d.out.ReadString('\n')
	if err != nil {
		d.t.Fatalf("%s: %v", line, err)
	}
	word, rest, _ := strings.Cut(strings.TrimSpace(answer), " ")
	if word == "ok" {
		return rest, 0
	}
	n, text, _ := strings.Cut(rest, " ")
	status, _ = strconv.Atoi(n)
	return text, max(status, 1)
}

func (d *driver) do(want, format string, args ...any) {
	d.t.Helper()
	if got, status := d.try(format, args...); status != 0 || want != "*" && got != want {
		d.t.Fatalf("%s: %d %q, want %q", fmt.Sprintf(format, args...), status, got, want)
	}
}

func (d *driver) refused(says, format string, args ...any) {
	d.t.Helper()
	if got, status := d.try(format, args...); status == 0 || !strings.Contains(got, says) {
		d.t.Errorf("%s: %d %q, want an error that says %q", fmt.Sprintf(format, args...), status, got, says)
	}
}

func TestEveryLibraryDoesTheSame(t *testing.T) {
	for l, language := range []string{"go", "c", "python"} {
		for i, tracking := range []string{"auto", "kernel", "declared", "compare"} {
			t.Run(language+"/"+tracking, func(t *testing.T) {
				if i != []int{0, 3, 2}[l] { // the gate runs each language with one kind of tracking
					tier.Cluster(t)
				}
				conform(t, language, i)
			})
		}
	}
}

func conform(t *testing.T, language string, tracking int) {
	regions := func(c *memory.Config) {
		c.Regions = append(slices.Clone(specs), memory.Spec{Name: "rare", Size: 64 << 10, Checkpoint: "timed", Every: time.Hour},
			memory.Spec{Name: "small", Size: 4096, Checkpoint: "async"}, memory.Spec{Name: "wide", Size: 64 << 20, Checkpoint: "async"})
	}
	l, a, b := pair(t, regions)
	act, hot := drive(t, language), drive(t, language)
	act.do("db", "dial %s", a.sock)
	hot.do("db", "dial %s", b.sock)
	if v, status := act.try("open calls %d 1 0 %d", 1<<20, tracking); status != 0 {
		if tracking == 1 && strings.Contains(v, "6.7") {
			t.Skip(v)
		}
		t.Fatal(v)
	}
	act.do("65536", "open more 65536 1 0 %d", tracking)
	hot.do("*", "open calls %d 1 0 %d", 1<<20, tracking)
	act.do("*", "active")
	act.do("1", "mayact")
	hot.do("0", "mayact")
	hot.refused("standby", "checkpoint calls")
	// Content, alone and together.
	for i := range 30 {
		act.do("", "put calls %d %d", i*4096*7+16, i+1)
		act.do("", "put more %d %d", i*8, i+1)
		if i%2 == 0 {
			act.do("", "checkpoint calls more")
		} else {
			act.do("", "checkpoint calls")
		}
	}
	within(t, "the hot standby sees the image", func() bool { v, _ := hot.try("get calls %d", 29*4096*7+16); return v == "30" })
	act.do("", "checkpoint calls") // nothing has changed
	act.do("", "async calls 1000")
	act.do("", "checkpoint calls more")
	byItself(t, act, hot, a, tracking)
	act.do("4096", "open small 4096 1 0 %d", tracking)
	notWaiting(t, l, act, a, b)
	act.do("4096", "open wide 4096 1 0 %d", tracking)
	act.do("", "pipeline wide %d", tier.Size(1200, 3000)) // there is always one under way
	if n := staged(t, act, store.BufferSize(64<<20)); n > 4<<20 {
		t.Errorf("checkpoints of one block have taken %d KiB of staging memory", n>>10)
	}
	torn(t, act, hot)
	// What was written since the checkpoint can be thrown away.
	act.do("", "put calls 0 5")
	act.do("", "restore calls")
	act.do("1019", "get calls 0")
	// Growth.
	act.do("", "grow calls %d", 2<<20)
	act.do("", "put calls %d 77", 2<<20-8)
	act.do("", "checkpoint calls")
	act.refused("spec", "grow calls %d", 1<<30)
	// Bad input.
	act.refused("must be between 1 and", "open ticks 0 1 0 0")
	act.refused("spec", "open ticks %d 1 0 0", 1<<30)
	act.refused("add memory", "open nosuch 1 1 0 0")
	act.refused("already", "open calls 1 1 0 0")
	other := drive(t, language)
	other.do("db", "dial %s", a.sock)
	other.refused("in use by process", "open calls 1 1 0 0")
	other.do("*", "open ticks 100 1 0 0")
	other.do("", "release ticks")
	// Other processes and threads.
	act.do("*", "open rare 65536 1 0 %d", tracking) // with a thread of the library
	act.do("", "put calls 8 98")
	if language != "go" {
		act.do("1", "child calls more")
	}
	act.do("", "checkpoint calls")
	within(t, "a child has not taken what its parent had written", func() bool { v, _ := hot.try("get calls 8"); return v == "98" })
	if language == "c" {
		act.do("", "cancel calls")
	}
	act.do("", "release rare")
	// The daemon's side.
	act.do("", "ready")
	act.do("", "heartbeat")
	act.do("", "fail out-of-luck")
	// Message log.
	for i := range 5 {
		act.do("", "append calls r%d", i)
	}
	// The server ends and comes back; the application brings its memory along.
	a.end(t)
	within(t, "the library notices", func() bool { _, status := act.try("checkpoint calls"); return status == 10 })
	act.do("", "put calls 8 99")
	a2 := start(t, 1, a.dir, regions)
	l.gen++
	l.lead(t, a2, b)
	connect(t, a2, b)
	l.inSyncNow(t, a2, b)
	act.do("", "redial")
	act.do("*", "active")
	act.do("1019", "get calls 0")
	act.do("", "append calls r5")
	act.do("", "checkpoint calls")
	act.do("", "append calls r6")
	act.do("", "append calls r7")
	// Fenced by the deadline, then by the log.
	a2.page.Set(l.epoch, 1, page.Active)
	act.do("0", "mayact")
	act.refused("fenced", "checkpoint calls")
	act.do("", "checkpoint more") // does not wait, and so does not know
	act.refused("fenced", "wait more")
	act.do("", "wait more") // it was told
	l.lead(t, b, a2)
	act.refused("fenced", "checkpoint calls")
	within(t, "the application learns that it is fenced", func() bool { v, _ := act.try("role"); return strings.HasPrefix(v, "4 ") })
	act.refused("fenced", "active")
	// The hot one takes over in place.
	hot.do("", "active")
	hot.do("1", "mayact")
	for i := range 30 {
		hot.do(strconv.Itoa(i+1), "get calls %d", i*4096*7+16)
	}
	hot.do("1019", "get calls 0")
	hot.do("99", "get calls 8")
	hot.do("77", "get calls %d", 2<<20-8)
	hot.do("7236,7237,", "replay calls")
	hot.do("65536", "open more 65536 1 0 %d", tracking)
	hot.do("30", "get more %d", 29*8)
	hot.do("", "put more 0 4")
	hot.do("", "checkpoint calls more")
}

// byItself: of a timed region the library makes the checkpoints, and no image has half of a change. The last one comes before a planned move.
func byItself(t *testing.T, act, hot *driver, a *member, tracking int) {
	for _, d := range []*driver{act, hot} {
		d.do("65536", "open ticks 65536 1 0 %d", tracking)
		d.do("65536", "open rare 65536 1 0 %d", tracking)
	}
	most := 0
	for try := 0; try < tier.Timed(20, 1) && most < 5; try++ { // a machine that stalls shows fewer, never more
		changed := make(chan string)
		go func() {
			last, _ := act.try("change ticks 150")
			changed <- last
		}()
		last, images := "", map[string]bool{}
		within(t, "the standby has the last change", func() bool {
			select {
			case last = <-changed:
			default:
			}
			both, _ := hot.try("both ticks")
			x, y, _ := strings.Cut(both, " ")
			if x != y {
				t.Fatalf("an image has %s and %s", x, y)
			}
			images[x] = true
			return x == last
		})
		most = max(most, len(images))
	}
	if tier.IsTiming() && most < 5 {
		t.Errorf("the standby saw at most %d images in 150 ms, one is due every 5 ms", most)
	}
	act.do("*", "change rare 0")
	begun := time.Now()
	a.Save(tier.Timeout(10 * time.Second))
	tier.AtMost(t, "the last checkpoint before a move", time.Since(begun), 5*time.Second)
	within(t, "the standby has what was written before the move", func() bool { v, _ := hot.try("both rare"); return v == "1 1" })
	for _, d := range []*driver{act, hot} {
		d.do("", "release ticks")
		d.do("", "release rare")
	}
}

// torn: staging memory that is used again has nothing of the next checkpoint in it before the server has read the last one.
func torn(t *testing.T, act, hot *driver) {
	done := make(chan int)
	go func() {
		_, status := act.try("pipeline calls 200")
		done <- status
	}()
	for {
		hot.do("1", "whole calls")
		select {
		case status := <-done:
			if status != 0 {
				t.Errorf("a checkpoint that began before the last one was held: %d", status)
			}
			return
		default:
		}
	}
}

// staged is how much of its staging memory of so many bytes a program has touched.
func staged(t *testing.T, d *driver, size uint64) (rss uint64) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", d.cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(b), fmt.Sprintf("\nSize:%19d kB\n", size>>10))
	if _, rest, _ = strings.Cut(rest, "\nRss:"); !found {
		t.Fatalf("no memory of %d KiB is mapped", size>>10)
	}
	if _, err := fmt.Sscan(rest, &rss); err != nil {
		t.Fatal(err)
	}
	return rss << 10
}

// notWaiting: a checkpoint of an async region returns although a member has not answered, and can be waited for.
func notWaiting(t *testing.T, l *log, act *driver, a, b *member) {
	with := l.inSync
	l.gen++
	l.inSync = with.With(3) // who is not there
	l.tell(a, b)
	for i := range 30 { // fewer than 64 in all
		for _, name := range []string{"more", "small"} {
			act.do("", "put %s 0 %d", name, 100+i)
			act.do("", "checkpoint %s", name)
		}
	}
	held := make(chan int)
	go func() {
		for i := range 1500 { // more than the server has under way at a time
			act.try("put more 0 %d", 150+i)
			if _, status := act.try("checkpoint more"); status != 0 {
				held <- status
				return
			}
		}
		_, status := act.try("wait more")
		held <- status
	}()
	select {
	case status := <-held:
		t.Fatalf("wait returned %d before a member had answered", status)
	case <-time.After(20 * time.Millisecond):
	}
	l.gen++
	l.inSync = with
	l.tell(a, b)
	if status := <-held; status != 0 {
		t.Errorf("wait returned %d", status)
	}
	act.do("", "put more 0 1")
	act.do("", "checkpoint more")
	act.do("", "wait more")
}

// TestDriver is the driver program of the Go library.
func TestDriver(t *testing.T) {
	if os.Getenv("HANODE_DRIVER") == "" {
		t.Skip("runs as a child of the conformance suite")
	}
	in := bufio.NewScanner(os.Stdin)
	d := goDriver{regions: map[string]*region.Region{}}
	for in.Scan() {
		w := append(strings.Fields(in.Text()), "", "", "", "", "")
		if w[0] == "quit" {
			break
		}
		v, err := d.do(w)
		if err != nil {
			status := 1
			if errors.Is(err, region.ErrAway) {
				status = 10
			}
			fmt.Printf("err %d %s\n", status, strings.ReplaceAll(err.Error(), "\n", " "))
			continue
		}
		fmt.Println("ok", v)
	}
	os.Exit(0)
}

type goDriver struct {
	app     *region.App
	regions map[string]*region.Region
}

func (d *goDriver) do(w []string) (v string, err error) {
	n := make([]int, 6)
	for i := range n {
		if i < len(w) {
			n[i], _ = strconv.Atoi(w[i])
		}
	}
	r := d.regions[w[1]]
	switch w[0] {
	case "dial":
		app, err := region.Dial(w[1])
		if err != nil {
			return "", err
		}
		d.app = app
		return app.Service(), nil
	case "open":
		track := map[int]region.Tracking{0: region.Auto, 1: region.Kernel, 2: region.Declared, 3: region.Compare}[n[5]]
		r, err := d.app.Open(w[1], region.Options{Size: n[2], Layout: uint32(n[3]), Tracking: track})
		if err != nil {
			return "", err
		}
		d.regions[w[1]] = r
		return strconv.Itoa(len(r.Bytes())), nil
	case "put":
		r.Mark(n[2], 8)
		put(r, n[2], uint64(n[3]))
	case "change": // counts for so many ms, in two places at once
		var now uint64
		for end := time.Now().Add(time.Duration(n[2]) * time.Millisecond); ; {
			r.Update(func(b []byte) {
				now = binary.LittleEndian.Uint64(b) + 1
				binary.LittleEndian.PutUint64(b, now)
				r.Mark(0, 8)
				r.Mark(4096, 8)
				runtime.Gosched()
				binary.LittleEndian.PutUint64(b[4096:], now)
			})
			if time.Now().After(end) {
				return strconv.FormatUint(now, 10), nil
			}
		}
	case "both":
		r.Update(func(b []byte) {
			v = fmt.Sprint(binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[4096:]))
		})
	case "wait":
		return "", r.Wait()
	case "get":
		r.Update(func([]byte) { v = strconv.FormatUint(get(r, n[2]), 10) })
	case "checkpoint":
		if w[2] != "" {
			return "", d.app.Checkpoint(r, d.regions[w[2]])
		}
		return "", r.Checkpoint()
	case "async":
		var handles []*region.Handle
		for i := range 20 {
			r.Mark(0, 8)
			put(r, 0, uint64(n[2]+i))
			h, err := r.Start()
			if err != nil {
				return "", err
			}
			handles = append(handles, h)
		}
		last := uint64(0)
		for _, h := range handles {
			num, err := h.Wait()
			if err != nil || num <= last {
				return "", fmt.Errorf("image %d after %d: %w", num, last, err)
			}
			last = num
		}
	case "pipeline": // each writes to every block, and begins before the last one is held
		before, err := r.Start()
		for ; n[2] > 0 && err == nil; n[2]-- {
			r.Mark(0, len(r.Bytes()))
			r.Update(func(b []byte) {
				for at := 40; at < len(b); at += 4096 {
					binary.LittleEndian.PutUint64(b[at:], uint64(n[2]))
				}
			})
			h, e := r.Start()
			_, err = before.Wait()
			before, err = h, errors.Join(err, e)
		}
		if err == nil {
			_, err = before.Wait()
		}
		return "", err
	case "whole": // is what the region has from one of those?
		v = "1"
		r.Update(func(b []byte) {
			for at := 40; at < len(b); at += 4096 {
				if !bytes.Equal(b[at:at+8], b[40:48]) {
					v = "0"
				}
			}
		})
		return v, nil
	case "save": // so many of one letter
		return "", r.Save(bytes.Repeat([]byte(w[3][:1]), n[2]))
	case "load":
		state, err := r.Load()
		if len(state) == 0 {
			return "0", err
		}
		whole := map[bool]string{true: "whole", false: "torn"}[bytes.Count(state, state[:1]) == len(state)]
		return fmt.Sprintf("%d %c %s", len(state), state[0], whole), err
	case "append":
		return "", r.Append([]byte(w[2]))
	case "replay":
		err = r.Replay(func(rec []byte) error { v += fmt.Sprintf("%x,", rec); return nil })
	case "grow":
		return "", r.Grow(n[2])
	case "restore":
		return "", r.Restore()
	case "release":
		return "", r.Close()
	case "role":
		role, e := d.app.Role()
		return fmt.Sprintf("%d %d", role, e), nil
	case "active":
		c, cancel := context.WithTimeout(context.Background(), tier.Timeout(10*time.Second))
		defer cancel()
		_, err = d.app.WaitActive(c)
	case "mayact":
		if d.app.MayAct() {
			return "1", nil
		}
		return "0", nil
	case "ready":
		_, e := d.app.Role()
		return "", d.app.Ready(e)
	case "heartbeat":
		return "", d.app.Heartbeat()
	case "fail":
		return "", d.app.Fail(w[1])
	case "redial": // by itself
	default:
		return "", errors.New("unknown command " + w[0])
	}
	return v, err
}
