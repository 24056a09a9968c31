// Package collect reads the facts of package verify from a machine. It changes nothing, and judges nothing.
//
// It never enters a mounted volume, which could block on a standby, but reads the backing directory
// instead. Of configuration files, only the settings that checks need leave the node.
package collect

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// Machine is the input of the collectors.
type Machine struct {
	Root      string       // prefix of the system's own paths, such as /proc and /etc; "" outside tests
	Env       spec.NodeEnv // as apply sees the machine
	Group     string       // of the operators
	NoCgroups string

	Run         func(context.Context, Command) (verify.Exit, error)
	UnitCommand func(unit string) []string
	// AgentDefaults returns the default values of the parameters of an OCF agent.
	AgentDefaults func(ctx context.Context, agent string) (map[string]string, error)
	// Inspect returns what apply finds in the aspects that spec.Validate does not cover.
	Inspect  func(ctx context.Context, services []cluster.ServiceSpec, beforeMove bool) map[verify.Aspect][]spec.Problem
	Statfs   func(string, *unix.Statfs_t) error
	Adjtimex func(*unix.Timex) (int, error)

	running atomic.Int32 // collectors, including those that hang in a system call
	stamps  sync.Map     // the latest version of each input, by path
}

// Command is a program to run.
type Command struct {
	Argv []string
	Dir  string
	Env  []string // in addition to the basic environment
	cluster.Account
	Groups []string
}

// Service is a service of this node, with what the daemon knows about it.
type Service struct {
	Spec       *cluster.ServiceSpec
	Active     bool
	AllBlocks  bool // run all verify blocks despite BeforeMove
	Unready    verify.Fact[string]
	WriteRates []int64 // by volume, on the active node
}

// Request says what to collect.
type Request struct {
	Spec       *cluster.Spec
	Services   []Service
	BeforeMove bool // only what the blocking checks need
	Recheck    bool // in addition, Deployment.Inputs
}

// collection is one run of Collect. It reads what several services share only once.
type collection struct {
	*Machine
	Request
	memo        sync.Map
	inputs      sync.Map // the stamp of each input
	interrupted atomic.Bool
}

func once[T any](c *collection, key string, f func() T) T {
	get, _ := c.memo.LoadOrStore(key, sync.OnceValue(f))
	return get.(func() T)()
}

const (
	maxRunning     = 256
	servicesAtOnce = 4
	commandsAtOnce = 32
	commandTime    = 3 * time.Second // for the tools that collectors run
)

var errTimeout = errors.New("collecting the facts took too long; the node may be overloaded, or a file system may be hung")

// bounded runs a collector, and abandons it at the end of ctx, because a system call cannot be interrupted.
func bounded[T any](ctx context.Context, m *Machine, f func() T) (value T, err error) {
	if ctx.Err() != nil {
		return value, errTimeout
	}
	if m.running.Add(1) > maxRunning {
		m.running.Add(-1)
		return value, errTimeout
	}
	done := make(chan verify.Fact[T], 1)
	go func() {
		defer m.running.Add(-1)
		defer func() {
			if p := recover(); p != nil { // debug/elf does not guarantee to survive a malformed file
				done <- verify.Fact[T]{Why: fmt.Sprint("a collector failed: ", p)}
			}
		}()
		done <- verify.Known(f())
	}()
	select {
	case out := <-done:
		if !out.Known {
			return value, errors.New(out.Why)
		}
		return out.Value, nil
	case <-ctx.Done():
		return value, errTimeout
	}
}

// Collect returns the facts of this node by the end of ctx. What has not been collected by then is unknown.
func (m *Machine) Collect(ctx context.Context, r Request) *verify.Node {
	c, node := &collection{Machine: m, Request: r}, &verify.Node{Name: m.Env.Name, Services: map[string]*verify.Deployment{}}
	var all sync.WaitGroup
	commands, slots := make(chan struct{}, commandsAtOnce), make(chan struct{}, servicesAtOnce)
	if !r.BeforeMove {
		all.Go(func() {
			var err error
			if node.Host, err = bounded(ctx, m, c.host); err != nil {
				node.Host.Why = err.Error()
			}
		})
		all.Go(func() { node.User = c.userChecks(ctx, commands, r.Spec.Verifies, nil) })
	}
	for _, sv := range r.Services {
		d := new(verify.Deployment)
		node.Services[sv.Spec.Name] = d
		all.Go(func() {
			user := make(chan map[string]verify.Fact[verify.Exit], 1)
			go func() { user <- c.userChecks(ctx, commands, sv.Spec.Verifies, &sv) }()
			slots <- struct{}{}
			var err error
			if *d, err = bounded(ctx, m, func() verify.Deployment { return c.deployment(ctx, sv) }); err != nil {
				d.Why = err.Error()
			}
			<-slots
			d.Inputs = map[string]string{}
			d.Active, d.Unready, d.User = sv.Active, sv.Unready, <-user
		})
	}
	all.Wait()
	for key, version := range c.inputs.Range {
		in := key.(input)
		node.Services[in.service].Inputs[in.path] = version.(string)
	}
	node.Interrupted = c.interrupted.Load()
	return node
}

// userChecks runs verify blocks at the same time. sv is nil for those of the cluster.
func (c *collection) userChecks(ctx context.Context, slots chan struct{}, blocks []cluster.VerifySpec, sv *Service) map[string]verify.Fact[verify.Exit] {
	out := map[string]verify.Fact[verify.Exit]{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, v := range blocks {
		env := []string{"HANODE_NODE=" + c.Env.Name, "HANODE_CHECK=" + v.Name}
		if sv != nil {
			if !v.RunsOn(sv.Active) || c.BeforeMove && !sv.AllBlocks && (sv.Active || !v.BeforeMove) {
				continue
			}
			env = append(env, "HANODE_SERVICE="+sv.Spec.Name, "HANODE_ROLE="+map[bool]string{true: "active", false: "standby"}[sv.Active])
		}
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			exit := verify.Of(c.run(ctx, v.Timeout, Command{Argv: v.Exec, Env: env, Account: v.Account}))
			exit.Value.Output = firstLine(exit.Value.Output)
			mu.Lock()
			defer mu.Unlock()
			out[v.Name] = exit
		})
	}
	all.Wait()
	return out
}

// run returns an error unless the command has run to its end.
func (c *collection) run(ctx context.Context, limit time.Duration, cmd Command) (verify.Exit, error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ran, err := bounded(ctx, c.Machine, func() verify.Fact[verify.Exit] { return verify.Of(c.Run(limited, cmd)) })
	if err == nil && ran.Known && ran.Value.Code >= 0 {
		return ran.Value, nil
	}
	c.interrupted.Store(true)
	switch {
	case err != nil:
		return verify.Exit{}, err
	case limited.Err() != nil:
		return verify.Exit{}, fmt.Errorf("%s did not finish within %v", cmd.Argv[0], limit)
	case ran.Known:
		return verify.Exit{}, fmt.Errorf("%s was killed by a signal", cmd.Argv[0])
	}
	return verify.Exit{}, errors.New(ran.Why)
}
