package memory_test

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

var (
	measure      = flag.String("measure", "", "measure what checkpoints cost beside bare TCP, and write the figures to this file")
	measureTime  = flag.Duration("measure.time", 6*time.Second, "how long each is measured, in rounds")
	measureTurns = flag.Int("measure.turns", 0, "how many turns TestMeasureCheckpoint takes")
)

// The regions of the measurement.
var measured = []memory.Spec{{Name: "mib", Size: 1 << 20, Checkpoint: "sync"}, {Name: "small", Size: 64 << 10, Checkpoint: "sync"}, {Name: "full", Size: 64 << 20, Checkpoint: "sync"},
	{Name: "timed", Size: 256 << 20, Checkpoint: "async"}, {Name: "more", Size: 1 << 20, Checkpoint: "sync"}}

// figure is a row of the report.
type figure struct {
	Name  string  `json:"name"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	Rate  float64 `json:"per_second"`
	Bytes float64 `json:"bytes_per_second"`
	Core  float64 `json:"core_percent,omitempty"`         // of the application and its server on the active, without what the same writes take in ordinary memory
	There float64 `json:"standby_core_percent,omitempty"` // of the standby's server
}

// sample collects how long one thing took, each time.
type sample struct {
	name  string
	size  int // bytes that each moves
	took  []time.Duration
	total time.Duration
}

// during repeats f for d.
func (s *sample) during(t *testing.T, d time.Duration, before func(), f func() error) {
	t.Helper()
	for begun := time.Now(); time.Since(begun) < d; {
		if before != nil {
			before()
		}
		at := time.Now()
		if err := f(); err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		took := time.Since(at)
		s.took = append(s.took, took)
		s.total += took
	}
}

func (s *sample) figure() figure {
	slices.Sort(s.took)
	us := func(i int) float64 { return float64(s.took[i].Nanoseconds()) / 1e3 }
	n := len(s.took)
	rate := float64(n) / s.total.Seconds()
	return figure{Name: s.name, P50: us(n / 2), P99: us(n * 99 / 100), Rate: rate, Bytes: rate * float64(s.size)}
}

// field is two nodes: a process with the server on each, joined by a cable, and an application on the first.
type field struct {
	t       *testing.T
	a, b    *nstest.NS
	servers [2]*child
	app     *region.App
	sock    string
}

const standbyAddr = "10.98.0.2"

func openField(t *testing.T) *field {
	f := &field{t: t, a: nstest.New(t), b: nstest.New(t)}
	nstest.Link(t, f.a, "eth0", "", f.b, "eth0", "")
	f.a.Addr("eth0", "10.98.0.1/24")
	f.b.Addr("eth0", standbyAddr+"/24")
	for i, ns := range []*nstest.NS{f.a, f.b} {
		dir := tmp(t)
		if i == 0 {
			f.sock = filepath.Join(dir, "memory.sock")
		}
		ns.MustDo(func() error { f.servers[i] = spawn(t, "server", strconv.Itoa(i+1), dir, "measured"); return nil })
		t.Cleanup(func() { f.servers[i].kill(t) })
	}
	a, b := f.servers[0], f.servers[1]
	port := b.await(t, 0, "port")
	a.await(t, 0, "port")
	b.tell("facts 1 1 1 1 2")
	a.tell("facts 1 1 1 1 2")
	a.tell("lead 1")
	a.await(t, 0, "led 1")
	a.tell("dial 2 %s:%s", standbyAddr, port)
	a.await(t, 0, "caught 2 1 1")
	b.tell("facts 1 1 1 1 6")
	a.tell("facts 1 1 1 1 6")
	var err error
	if f.app, err = region.Dial(f.sock); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.app.Close() })
	if _, err := f.app.WaitActive(ctx(t)); err != nil {
		t.Fatal(err)
	}
	return f
}

// TestMeasure compares checkpoints with bare TCP between the same namespaces. What is compared is measured in turn, several times, so that whatever drifts on the machine
// hits all alike.
func TestMeasure(t *testing.T) {
	if *measure == "" {
		t.Skip("measures for a minute: make bench-memory")
	}
	f := openField(t)
	trip, sync, syncC, small, sender, whole := &sample{name: "tcp_round_trip", size: 4096}, &sample{name: "checkpoint_4k_sync", size: 4096}, &sample{name: "checkpoint_4k_sync_c", size: 4096},
		&sample{name: "checkpoint_64k", size: 64 << 10}, &sample{name: "bare_sender", size: 64 << 20}, &sample{name: "full_region", size: 64 << 20}
	iperf := &sample{name: "iperf3"}
	port := f.sink()
	short, long := f.bare(port, trip.size), f.bare(port, sender.size)
	one, few, all := open(t, f.app, "mib", region.Options{Size: 1 << 20}), open(t, f.app, "small", region.Options{Size: small.size}), open(t, f.app, "full", region.Options{Size: whole.size})
	c := f.driver()
	const rounds = 6
	each, n := *measureTime/rounds, uint64(0)
	for range rounds {
		trip.during(t, each, nil, short.send)
		sync.during(t, each, func() { n++; put(one, int(n*37%256)*4096, n) }, one.Checkpoint)
		if c != nil {
			inC(c, syncC, fmt.Sprintf("time more %d", each.Milliseconds()))
		}
		small.during(t, each, func() { n++; stamp(few, n) }, few.Checkpoint)
		sender.during(t, each, nil, long.send)
		f.iperf3(iperf, each)
		whole.during(t, each, func() { n++; stamp(all, n) }, all.Checkpoint)
	}
	rows := []figure{trip.figure(), sync.figure(), small.figure(), sender.figure(), whole.figure(), f.timed("timed_256m_1pct", region.Auto), f.timed("timed_256m_1pct_declared", region.Declared), f.mayAct()}
	if c != nil {
		s := &sample{name: "may_act_c"}
		inC(c, s, "speed")
		rows = append(rows, s.figure(), syncC.figure())
	}
	if iperf.total > 0 {
		rate := float64(iperf.size) / iperf.total.Seconds()
		rows = append(rows, figure{Name: iperf.name, Bytes: rate})
	}
	report(rows)
	b, err := json.MarshalIndent(rows, "", " ")
	if err == nil {
		err = os.WriteFile(*measure, append(b, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestMeasureCheckpoint measures only the synchronous checkpoint of 4 KiB, in many short turns with the round trip, and prints the ratios of the turns.
func TestMeasureCheckpoint(t *testing.T) {
	if *measureTurns == 0 {
		t.Skip("measures for some seconds: make bench-checkpoint")
	}
	const each = 200 * time.Millisecond
	f := openField(t)
	tcp, r, c := f.bare(f.sink(), 4096), open(t, f.app, "mib", region.Options{Size: 1 << 20}), f.driver()
	names, medians, n := []string{"TCP round trip", "Go (target 1.8)", "C"}, [3][]float64{}, uint64(0)
	for range *measureTurns {
		var turn [3]sample
		turn[0].during(t, each, nil, tcp.send)
		turn[1].during(t, each, func() { n++; put(r, int(n*37%256)*4096, n) }, r.Checkpoint)
		if c != nil {
			inC(c, &turn[2], fmt.Sprintf("time more %d", each.Milliseconds()))
		}
		for i := range turn {
			if len(turn[i].took) > 0 {
				medians[i] = append(medians[i], turn[i].figure().P50)
			}
		}
	}
	spread := func(v []float64) string {
		v = slices.Sorted(slices.Values(v))
		return fmt.Sprintf("%.2f (%.2f to %.2f)", v[len(v)/2], v[len(v)/4], v[len(v)*3/4])
	}
	fmt.Printf("\n%-16s %-26s %s\n", "4 KiB", "median us (quartiles)", "round trips")
	for i, us := range medians {
		ratios := make([]float64, len(us))
		for turn := range us {
			ratios[turn] = us[turn] / medians[0][turn]
		}
		if len(us) > 0 {
			fmt.Printf("%-16s %-26s %s\n", names[i], spread(us), spread(ratios))
		}
	}
}

// stamp changes every block of a region.
func stamp(r *region.Region, n uint64) {
	r.Update(func(b []byte) {
		for i := 0; i < len(b); i += 4096 {
			binary.LittleEndian.PutUint64(b[i:], n)
		}
	})
}

// targets says what each figure should be, and whether it is.
var targets = map[string]func(row func(string) figure, f figure) (string, bool){
	"checkpoint_4k_sync": func(row func(string) figure, f figure) (string, bool) {
		x := f.P50 / row("tcp_round_trip").P50
		return fmt.Sprintf("%.2f round trips of the same size; at most 1.8", x), x <= 1.8
	},
	"checkpoint_64k": func(_ func(string) figure, f figure) (string, bool) { return "at least 5000 a second", f.Rate >= 5000 },
	"full_region": func(row func(string) figure, f figure) (string, bool) {
		x := f.Bytes / row("bare_sender").Bytes
		if peer := row("iperf3").Bytes; peer > 0 {
			y := f.Bytes / peer
			return fmt.Sprintf("%.2f of iperf3; at least 0.5 (%.2f of the bare sender)", y, x), y >= 0.5
		}
		return fmt.Sprintf("%.2f of the bare sender; at least 0.5", x), x >= 0.5
	},
	"timed_256m_1pct": ofCore, "timed_256m_1pct_declared": ofCore,
	"may_act_c":  func(_ func(string) figure, f figure) (string, bool) { return "at most 50 ns", f.P50 <= 0.05 },
	"may_act_go": func(_ func(string) figure, f figure) (string, bool) { return "at most 250 ns", f.P50 <= 0.25 },
}

func ofCore(_ func(string) figure, f figure) (string, bool) {
	return fmt.Sprintf("%.1f %% of a core (standby %.1f %%); at most 5 %%", f.Core, f.There), f.Core <= 5
}

func report(rows []figure) {
	row := func(name string) (f figure) {
		if i := slices.IndexFunc(rows, func(f figure) bool { return f.Name == name }); i >= 0 {
			f = rows[i]
		}
		return f
	}
	fmt.Printf("\n%-25s %10s %10s %12s %9s\n", "", "p50 us", "p99 us", "per second", "MB/s")
	for _, f := range rows {
		fmt.Printf("%-25s %10.3f %10.3f %12.0f %9.1f", f.Name, f.P50, f.P99, f.Rate, f.Bytes/1e6)
		if judge := targets[f.Name]; judge != nil {
			text, met := judge(row, f)
			fmt.Printf("  %s: %s", map[bool]string{true: "met", false: "MISSED"}[met], text)
		}
		fmt.Println()
	}
	fmt.Println()
}

// driver is an application in C beside this one, with a region of its own; nil without a C compiler.
func (f *field) driver() *driver {
	if _, err := exec.LookPath("gcc"); err != nil {
		return nil
	}
	d := drive(f.t, "c")
	d.do("db", "dial %s", f.sock)
	d.do("1048576", "open more %d 1 0 0", 1<<20)
	d.do("", "active")
	return d
}

// sink starts the other end of bare TCP on the second node.
func (f *field) sink() (port string) {
	var c *child
	f.b.MustDo(func() error { c = spawn(f.t, "sink"); return nil })
	f.t.Cleanup(func() { c.kill(f.t) })
	return c.await(f.t, 0, "port")
}

// runSink is that process: the first eight bytes say how long each message is, and each is answered by one byte.
func runSink() {
	ln, err := net.Listen("tcp", ":0")
	if err != nil {
		panic(err)
	}
	out("port %d", ln.Addr().(*net.TCPAddr).Port)
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			var head [8]byte
			if _, err := io.ReadFull(c, head[:]); err != nil {
				return
			}
			size := int(binary.LittleEndian.Uint64(head[:]))
			buf := make([]byte, min(size, 1<<20))
			for {
				for left := size; left > 0; left -= len(buf) {
					if _, err := io.ReadFull(c, buf); err != nil {
						return
					}
				}
				if _, err := c.Write(buf[:1]); err != nil {
					return
				}
			}
		}()
	}
}

// plain is a bare TCP connection between the nodes for messages of one size.
type plain struct {
	net.Conn
	buf  []byte
	size int
}

// bare connects the first node with a sink on the second.
func (f *field) bare(port string, size int) *plain {
	p := &plain{buf: make([]byte, min(size, 1<<20)), size: size}
	f.a.MustDo(func() (err error) {
		if p.Conn, err = net.Dial("tcp", standbyAddr+":"+port); err == nil {
			_, err = p.Write(binary.LittleEndian.AppendUint64(nil, uint64(size)))
		}
		return err
	})
	f.t.Cleanup(func() { p.Close() })
	return p
}

// iperf3 lets iperf3 send over the same cable for a second or more, where it is installed.
func (f *field) iperf3(s *sample, d time.Duration) {
	if _, err := exec.LookPath("iperf3"); err != nil {
		return
	}
	var there *exec.Cmd
	var out []byte
	f.b.MustDo(func() error {
		there = exec.Command("iperf3", "-s", "-1")
		return there.Start()
	})
	f.a.MustDo(func() (err error) {
		for end := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) { // until the other one listens
			if out, err = exec.Command("iperf3", "-c", standbyAddr, "-J", "-t", strconv.Itoa(max(1, int(d.Seconds())))).Output(); err == nil || time.Now().After(end) {
				return err
			}
		}
	})
	there.Process.Kill() // one that did not like the first attempt would wait for another
	there.Wait()
	var said struct {
		End struct {
			Sum struct {
				Bytes   int     `json:"bytes"`
				Seconds float64 `json:"seconds"`
			} `json:"sum_received"`
		} `json:"end"`
	}
	if err := json.Unmarshal(out, &said); err != nil {
		f.t.Fatal(err)
	}
	s.size += said.End.Sum.Bytes
	s.total += time.Duration(said.End.Sum.Seconds * 1e9)
}

// send sends a message and waits for its acknowledgement.
func (p *plain) send() error {
	for left := p.size; left > 0; left -= len(p.buf) {
		if _, err := p.Write(p.buf); err != nil {
			return err
		}
	}
	_, err := io.ReadFull(p, p.buf[:1])
	return err
}

// scattered writes to so many pages of b, others each time.
type scattered struct{ n uint64 }

func (s *scattered) touch(b []byte, mark func(off, n int)) {
	for range len(b) / 4096 / 100 {
		s.n = s.n*6364136223846793005 + 1442695040888963407
		at := int(s.n>>33) % (len(b) / 4096) * 4096
		mark(at, 8)
		binary.LittleEndian.PutUint64(b[at:], s.n)
	}
}

// plainly is what part of a core the application's writes take ten times a second in memory of which nobody makes checkpoints.
func (f *field) plainly(size int, d time.Duration) float64 {
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		f.t.Fatal(err)
	}
	defer unix.Munmap(b)
	for i := 0; i < len(b); i += 4096 {
		b[i] = 1
	}
	tick, begun, used := time.NewTicker(100*time.Millisecond), time.Now(), -cpuOf(f.t, os.Getpid())
	defer tick.Stop()
	for s := (scattered{}); time.Since(begun) < d; <-tick.C {
		s.touch(b, func(int, int) {})
	}
	used += cpuOf(f.t, os.Getpid())
	return used.Seconds() / time.Since(begun).Seconds()
}

// timed changes 1 % of a region of 256 MiB and makes a checkpoint of it, ten times a second, and sees what that takes of a core.
func (f *field) timed(name string, how region.Tracking) figure {
	const size = 256 << 20
	t, s, own := f.t, &sample{name: name, size: size / 100}, f.plainly(size, *measureTime/3)
	r := open(t, f.app, "timed", region.Options{Size: size, Tracking: how})
	w := scattered{}
	touch := func() { r.Update(func(b []byte) { w.touch(b, r.Mark) }) }
	r.Update(func(b []byte) { // everything has its memory
		for i := 0; i < len(b); i += 4096 {
			b[i] = 1
		}
		r.Mark(0, len(b))
	})
	for range 10 { // and has settled: the first is of everything
		if err := r.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		touch()
	}
	pids := [3]int{os.Getpid(), f.servers[0].cmd.Process.Pid, f.servers[1].cmd.Process.Pid}
	var used [3]time.Duration
	for i, pid := range pids {
		used[i] = -cpuOf(t, pid)
	}
	tick, begun := time.NewTicker(100*time.Millisecond), time.Now()
	defer tick.Stop()
	s.during(t, *measureTime, func() { <-tick.C; touch() }, r.Checkpoint)
	took := time.Since(begun)
	for i, pid := range pids {
		used[i] += cpuOf(t, pid)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	s.total = took
	row := s.figure()
	row.Core, row.There = 100*((used[0]+used[1]).Seconds()/took.Seconds()-own), 100*used[2].Seconds()/took.Seconds()
	return row
}

// cpuOf is the CPU time that a process has used.
func cpuOf(t *testing.T, pid int) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &ts); err != nil { // the clock of a process: clock_getcpuclockid(3)
		t.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

// mayAct asks the question that costs nothing, a thousand times a round.
func (f *field) mayAct() figure {
	const times = 1000
	s := &sample{name: "may_act_go"}
	s.during(f.t, 100*time.Millisecond, nil, func() error {
		for range times {
			if !f.app.MayAct() {
				return errors.New("the active may not act")
			}
		}
		return nil
	})
	return s.figure().each(times)
}

// each is the figure of one of n that were timed together.
func (g figure) each(n float64) figure {
	g.P50, g.P99, g.Rate = g.P50/n, g.P99/n, g.Rate*n
	return g
}

// inC lets the C library do the same: s gets how long each took.
func inC(d *driver, s *sample, command string) {
	v, status := d.try("%s", command)
	if status != 0 {
		d.t.Fatalf("%s: %s", command, v)
	}
	for _, w := range strings.Fields(v) {
		us, err := strconv.ParseFloat(w, 64)
		if err != nil {
			d.t.Fatalf("%s: %q", command, w)
		}
		took := time.Duration(us * 1e3)
		s.took = append(s.took, took)
		s.total += took
	}
}
