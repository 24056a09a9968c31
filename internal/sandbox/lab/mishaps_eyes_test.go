package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

const (
	looksEvery = 300 * time.Millisecond
	// mayBeSilent is how long a service may be called active that serves nobody.
	mayBeSilent = 5 * time.Second
)

// sight is what one node said, and when it was asked.
type sight struct {
	host string
	at   time.Time
	st   *api.Status
}

func (s sight) service(name string) *api.Service {
	if s.st == nil {
		return nil
	}
	return s.st.Service(name)
}

// eyes ask both nodes all the time, as `hanode status --json` does, hear what the clients get, and hold both against each other.
type eyes struct {
	f       *field
	clients map[string]*api.Client

	mu     sync.Mutex
	last   map[string]sight           // by node
	heard  map[string]cluster.Instant // by service: its last answer to a client
	trials []*trial
}

func openEyes(f *field) *eyes {
	e := &eyes{f: f, clients: map[string]*api.Client{}, last: map[string]sight{}, heard: map[string]cluster.Instant{}}
	for _, host := range []string{nodeA, nodeB} {
		e.clients[host] = api.Dial(filepath.Join(f.prod.dataDir(host), "hanode.sock"))
	}
	return e
}

func (e *eyes) run(ctx context.Context) {
	var wg sync.WaitGroup
	for host, c := range e.clients {
		wg.Go(func() {
			for ; ctx.Err() == nil; _ = sleep(ctx, looksEvery) {
				asked := time.Now()
				asking, cancel := context.WithTimeout(ctx, 3*time.Second)
				st, err := c.Status(asking, api.StatusQuery{})
				cancel()
				if err == nil {
					e.look(sight{host, asked, st})
				}
			}
		})
	}
	wg.Wait()
}

// look judges one answer by the two rules, and by what is plainly false on this machine: all its hosts have one clock.
func (e *eyes) look(s sight) {
	e.listen()
	e.mu.Lock()
	defer e.mu.Unlock()
	limit := tier.Timed(mayBeSilent+300*time.Millisecond, 30*time.Second)
	was := e.last[s.host]
	e.last[s.host] = s
	for _, x := range e.trials {
		for i := range s.st.Services {
			sv := &s.st.Services[i]
			if sv.Name != x.lane.name && (!x.row.alone || !slices.Contains(names(x.lanes), sv.Name)) {
				continue // the others have clients of their own, or none
			}
			silent := time.Since(s.at)
			silent = probe.Now().Sub(e.heard[sv.Name]) - silent // when it was asked
			if good := sv.State == api.StateActive || sv.Protection == api.Protected; good && sv.State != api.StateStopped && silent > limit {
				if before := was.service(sv.Name); before == nil || before.State != api.StateActive && before.Protection != api.Protected {
					continue // a node that was given it this moment has not spoken yet
				}
				x.complain("called well while nobody is served: %v after the last answer to a client %s says: %s", silent.Round(100*time.Millisecond), s.host, outline(sv))
			}
			x.mu.Lock()
			// A slow response describes the time of its request, which may precede the fault.
			exposed := !x.exposed.IsZero() && s.at.After(x.exposed) && sv.Name == x.lane.name
			x.mu.Unlock()
			if exposed && (sv.Protection == api.Protected || s.st.Cluster.Protection == api.Protected) {
				x.complain("called protected while the next failure is an outage: %s says: %s, cluster %s", s.host, outline(sv), s.st.Cluster.Protection)
			}
		}
		for _, a := range s.st.Alarms {
			if a.Code == "clock" {
				x.complain("a false alarm: %s says of two hosts with one clock: %s", s.host, a.Text)
			}
		}
	}
}

// listen takes note of what the clients were answered.
func (e *eyes) listen() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range e.f.lanes {
		name := e.f.lanes[i].name
		for _, r := range e.f.bed.coll.Since(name, e.heard[name]+1) {
			if r.Why == probe.OK {
				e.heard[name] = max(e.heard[name], r.End)
			}
		}
	}
	e.f.bed.coll.Forget(probe.Now().Add(-time.Minute))
}

func (e *eyes) watch(x *trial) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.trials = append(e.trials, x)
}

func (e *eyes) forget(x *trial) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.trials = slices.DeleteFunc(e.trials, func(y *trial) bool { return x == y })
}

// since are the newest answers to questions that were asked after a moment, one of each node.
func (e *eyes) since(from time.Time) (out []sight) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, host := range []string{nodeA, nodeB} {
		if s := e.last[host]; s.at.After(from) && time.Since(s.at) < 4*time.Second {
			out = append(out, s)
		}
	}
	return out
}

// newest is what was said last of a service.
func (e *eyes) newest(service string) api.Service {
	e.mu.Lock()
	defer e.mu.Unlock()
	var best sight
	for _, s := range e.last {
		if s.at.After(best.at) {
			best = s
		}
	}
	if best.st == nil || best.st.Service(service) == nil {
		return api.Service{}
	}
	return *best.st.Service(service)
}

func (e *eyes) silence(service string) time.Duration {
	e.listen()
	e.mu.Lock()
	defer e.mu.Unlock()
	return probe.Now().Sub(e.heard[service])
}

// outline is a service on one line.
func outline(sv *api.Service) string {
	if sv == nil {
		return "there is no such service"
	}
	return fmt.Sprintf("%s is %s %s %v, active %q, standby %q %s, if it fails: %q, note %q", sv.Name, sv.State, sv.Protection, sv.ProtectionReasons, sv.Active, sv.Standby, sv.StandbyState, sv.IfActiveFails, sv.Note)
}

// textOf is all that a status has to say about a service in words.
func textOf(st *api.Status, sv *api.Service) []string {
	out := append([]string{sv.Note, sv.IfActiveFails}, sv.ProtectionReasons...)
	if sv.LastMove != nil {
		out = append(out, sv.LastMove.Reason)
	}
	for _, c := range sv.Checks {
		out = append(out, c.Output)
	}
	for _, v := range sv.Volumes {
		for _, c := range v.Copies {
			out = append(out, c.Why)
		}
	}
	for _, a := range st.Alarms {
		out = append(out, a.Code+" "+a.Object+": "+a.Text)
	}
	return slices.DeleteFunc(out, func(s string) bool { return strings.TrimSpace(s) == "" })
}

// screens is what an operator reads now on a node: all of it, or what there is about the service.
func (x *trial) screens() string {
	host := x.prod.askable()[0]
	ctx, cancel := context.WithTimeout(x.ctx, 4*time.Second)
	defer cancel()
	text, err := x.prod.command(ctx, host, "status")
	if err != nil {
		return fmt.Sprintf("status on %s: %v", host, err)
	}
	return fmt.Sprintf("status on %s:\n%s", host, x.ours(string(text)))
}

// ours leaves out what is about other services, if they have nothing to do with it.
func (x *trial) ours(text string) string {
	others := append([]string{serviceName}, names(x.lanes)...)
	others = slices.DeleteFunc(others, func(name string) bool { return x.row.alone || name == x.lane.name })
	var out []string
	for block := range strings.SplitSeq(text, "\n\n") {
		lines := strings.Split(block, "\n")
		if len(lines) > 1 && slices.Contains(others, lines[0]) {
			continue
		}
		lines = slices.DeleteFunc(lines, func(l string) bool {
			first, _, _ := strings.Cut(l, " ")
			return slices.Contains(others, first)
		})
		out = append(out, strings.Join(lines, "\n"))
	}
	return strings.Join(out, "\n\n")
}

func names(all []lane) (out []string) {
	for _, l := range all {
		out = append(out, l.name)
	}
	return out
}
