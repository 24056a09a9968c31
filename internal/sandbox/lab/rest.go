package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

const (
	// restKind is the soak test without load.
	restKind = "rest"
	// restProbeEvery is the interval of its clients, which would otherwise be the load.
	restProbeEvery = 20 * time.Millisecond

	// stallsCommand prints the stalls of the machine itself.
	stallsCommand = "stalls"
	stallTimer    = 2 * time.Millisecond // so a stall is up to this much longer than measured
	stallPriority = 50                   // above daemons and guards
)

// stallSteps are the lengths above which stalls are counted: with the profile ultrafast, auto does not select it, auto leaves it, and the lease may end.
var stallSteps = [...]time.Duration{8 * time.Millisecond, 16 * time.Millisecond, 32 * time.Millisecond}

// MachineStalls counts how often a thread that outranks all of hanode woke up late. The cause is the kernel, the hardware or the hypervisor.
type MachineStalls struct {
	Over8MS   int     `json:"over_8_ms"`
	Over16MS  int     `json:"over_16_ms"`
	Over32MS  int     `json:"over_32_ms"`
	LongestMS float64 `json:"longest_ms"` // 0: none over 2 ms
}

type delay struct{ from, to cluster.Instant }

// stallWatch collects the output of stallsCommand.
type stallWatch struct {
	mu     sync.Mutex
	stalls []delay
}

// printStalls runs a real-time timer on each CPU, and prints the start and end of each delay. It returns only with an error.
func printStalls(out io.Writer) error {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return err
	}
	if err := rt.Enter(rt.Options{Priority: stallPriority, GCPercent: -1, GCLimit: 64 << 20}).Sched; err != nil {
		return err
	}
	runtime.GOMAXPROCS(allowed.Count() + 1)
	failed := make(chan error)
	for cpu, left := 0, allowed.Count(); left > 0; cpu++ {
		if allowed.IsSet(cpu) {
			left--
			go func() { failed <- printStallsOf(cpu, out) }()
		}
	}
	fmt.Fprintln(out, "ready")
	return <-failed
}

func printStallsOf(cpu int, out io.Writer) error {
	runtime.LockOSThread()
	var one unix.CPUSet
	one.Set(cpu)
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		return err
	}
	for last := rt.Now(); ; {
		due := last.Add(stallTimer)
		at := unix.NsecToTimespec(int64(due))
		_ = unix.ClockNanosleep(unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, &at, nil) // waking up early does no harm
		if last = rt.Now(); last.Sub(due) > stallTimer {
			if _, err := fmt.Fprintln(out, int64(due), int64(last)); err != nil {
				return err
			}
		}
	}
}

// watchStalls starts stallsCommand. stop ends it, and returns an error if it had ended earlier.
func watchStalls(ctx context.Context, self []string) (w *stallWatch, stop func() error, err error) {
	cmd := exec.CommandContext(ctx, self[0], append(self[1:len(self):len(self)], stallsCommand)...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	lines := bufio.NewScanner(pipe)
	if !lines.Scan() {
		return nil, nil, fmt.Errorf("cannot measure the stalls of this machine: %w", cmd.Wait())
	}
	w = new(stallWatch)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for lines.Scan() {
			var s delay
			if _, err := fmt.Sscan(lines.Text(), &s.from, &s.to); err == nil {
				w.add(s)
			}
		}
	}()
	return w, func() (err error) {
		select {
		case <-ended:
			err = errors.New("the measurement of the machine's stalls ended early")
		default:
		}
		_ = cmd.Process.Kill()
		<-ended
		_ = cmd.Wait() // it was killed
		return err
	}, nil
}

// add counts a stall of several CPUs once.
func (w *stallWatch) add(s delay) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.stalls); n > 0 && s.from < w.stalls[n-1].to && w.stalls[n-1].from < s.to {
		if last := &w.stalls[n-1]; s.to-s.from > last.to-last.from {
			*last = s
		}
		return
	}
	w.stalls = append(w.stalls, s)
}

// since counts the stalls that ended after from.
func (w *stallWatch) since(from cluster.Instant) (out MachineStalls) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.stalls {
		if s.to <= from {
			continue
		}
		d := s.to.Sub(s.from)
		out.LongestMS = max(out.LongestMS, ms(d))
		for i, count := range [...]*int{&out.Over8MS, &out.Over16MS, &out.Over32MS} {
			if d > stallSteps[i] {
				*count++
			}
		}
	}
	return out
}

// rest watches a cluster without load for d. It reports each failover and each interruption together with the machine's own stalls at that time.
func (s *session) rest(ctx context.Context, d time.Duration, before status, r *SoakReport, out io.Writer) (err error) {
	stalls, stop, err := watchStalls(ctx, s.cfg.Self)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	const every, progressEvery = 5 * time.Second, 5 * time.Minute
	begin := probe.Now()
	progress := begin.Add(progressEvery)
	for from, end := begin, begin.Add(d); from < end; {
		if err := sleep(ctx, min(every, end.Sub(from))); err != nil {
			return err
		}
		to := probe.Now()
		if err := s.bed.settled(ctx, to); err != nil {
			return err
		}
		f := s.bed.judge(probe.Window{Fault: from, End: to})
		when := fmt.Sprintf("after %v", to.Sub(begin).Round(time.Second))
		machine := fmt.Sprintf("the machine's longest stall at that time was %s ms", num(stalls.since(from.Add(-time.Second)).LongestMS))
		if r.GapMS = max(r.GapMS, ms(f.Gap)); f.Gap > probe.Blink {
			r.Interrupted++
			fmt.Fprintf(out, "%s: no response for %s ms; %s\n", when, num(ms(f.Gap)), machine)
		}
		if f.Dual > 0 || f.Stale > 0 {
			r.Problems = append(r.Problems, fmt.Sprintf("%s: split brain: two nodes responded for %v; %d responses came from an outdated epoch", when, f.Dual, f.Stale))
		}
		if f.EpochAfter > before.epoch() || to >= progress || to >= end {
			after, err := s.prod.status(ctx)
			if err != nil {
				return err
			}
			// An epoch can also begin within a tenure, which clients do not notice.
			if move := after.service(serviceName).LastMove; move != before.service(serviceName).LastMove {
				r.Failovers += after.epoch() - before.epoch()
				_, why, _ := s.prod.explainOf(ctx, move.Decision, s.prod.askable()...) // the failover counts without its explanation
				r.Problems = append(r.Problems, fmt.Sprintf("%s: %s; %s", when, why, machine))
				fmt.Fprintln(out, r.Problems[len(r.Problems)-1])
			}
			before = after
		}
		if to >= progress {
			progress = progress.Add(progressEvery)
			fmt.Fprintf(out, "%s: profile %s, %d failovers, longest stall of the machine %s ms\n", when, before.Cluster.Profile, r.Failovers, num(stalls.since(begin).LongestMS))
		}
		s.bed.coll.Forget(from)
		from = to
	}
	all := stalls.since(begin)
	r.Seconds, r.EpochAfter, r.Stalls = probe.Now().Sub(begin).Seconds(), before.epoch(), &all
	if len(r.Problems) > 0 {
		r.Verdict = "fail"
	}
	fmt.Fprintf(out, "%s: %.0f s, %d failovers, profile %s at the end\n", r.Verdict, r.Seconds, r.Failovers, before.Cluster.Profile)
	fmt.Fprintf(out, "The client asked every %v. Its longest gap was %s ms, and %d periods of %v had a gap over %v.\n", restProbeEvery, num(r.GapMS), r.Interrupted, every, probe.Blink)
	fmt.Fprintf(out, "The machine itself stalled %d times for over 8 ms, %d times for over 16 ms and %d times for over 32 ms. The longest stall was %s ms.\n",
		all.Over8MS, all.Over16MS, all.Over32MS, num(all.LongestMS))
	for _, a := range before.Alarms {
		fmt.Fprintf(out, "Alarm %s: %s\n", a.Code, a.Text)
	}
	return nil
}
