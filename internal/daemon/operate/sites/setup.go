package sites

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// Users, groups and same_files have to be equal on the nodes of both sites. Each node adds its own
// to its view, so every survey compares them.

const (
	setupFresh = 10 * time.Second       // after this time a node reads its setup again
	setupValid = 2 * time.Minute        // an older reading is not reported
	setupWait  = 200 * time.Millisecond // a file system or directory service that hangs must not delay the view
)

// setupReading is this node's setup for each service. Its result may be read after done is closed.
type setupReading struct {
	began  time.Time
	done   chan struct{}
	result map[*cluster.ServiceSpec]*api.NodeSetup // a new spec version has new keys
}

// setupCache reads this node's setup in the background, one reading at a time.
type setupCache struct {
	mu            sync.Mutex
	running, last *setupReading
}

// ownSetup is this node's setup for those services for which it is known.
func (b *Handlers) ownSetup(ctx context.Context, services []*cluster.ServiceSpec, fresh bool) map[*cluster.ServiceSpec]*api.NodeSetup {
	read := func(r *setupReading) {
		r.result = map[*cluster.ServiceSpec]*api.NodeSetup{}
		for _, sv := range services {
			r.result[sv] = preflight.SetupOf(b.Self, b.StateDir, sv, fresh)
		}
	}
	if !fresh {
		return b.setups.get(ctx, services, read)
	}
	r := &setupReading{began: time.Now(), done: make(chan struct{})}
	go func() {
		defer close(r.done)
		read(r)
	}()
	ctx, cancel := context.WithTimeout(ctx, surveyAtMost)
	defer cancel()
	select {
	case <-r.done:
		b.setups.keep(r)
		return r.result
	case <-ctx.Done():
		return nil
	}
}

func (c *setupCache) get(ctx context.Context, services []*cluster.ServiceSpec, read func(*setupReading)) map[*cluster.ServiceSpec]*api.NodeSetup {
	c.mu.Lock()
	due := c.last == nil || time.Since(c.last.began) > setupFresh ||
		slices.ContainsFunc(services, func(sv *cluster.ServiceSpec) bool { return c.last.result[sv] == nil })
	if due && c.running == nil {
		r := &setupReading{began: time.Now(), done: make(chan struct{})}
		c.running = r
		go func() {
			defer close(r.done)
			read(r)
			c.keep(r)
		}()
	}
	running := c.running
	c.mu.Unlock()
	if running != nil {
		select {
		case <-running.done:
		case <-time.After(setupWait - time.Since(running.began)):
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil || time.Since(c.last.began) > setupValid {
		return nil
	}
	return c.last.result
}

func (c *setupCache) keep(r *setupReading) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == r {
		c.running = nil
	}
	if c.last == nil || r.began.After(c.last.began) {
		c.last = r
	}
}

// compareSetup compares the nodes of a service at both sites. notCompared names a site from which
// no node has reported its setup.
func compareSetup(s survey.Views, sv *snapshot.Shared) (differences []spec.Problem, notCompared []string) {
	var facts []spec.Facts
	reported := map[string]bool{}
	for _, node := range slices.Sorted(maps.Keys(s)) {
		if setup := s.ServiceOf(node, sv.Name).Setup; setup != nil {
			facts, reported[s[node].Site] = append(facts, spec.Facts{Node: node, Users: setup.Users, Files: setup.Files}), true
		}
	}
	for _, site := range []string{sv.Holder, sv.Other} {
		if !reported[site] {
			notCompared = append(notCompared, site)
		}
	}
	return preflight.CompareAcrossSites(sv.Spec, facts), notCompared
}

// checkSetup refuses a planned move to a node on which the service may not start. It reads users,
// programs and same_files again on all nodes. A service that does not run is never held back,
// because the move may be the only way to start it.
func (b *Handlers) checkSetup(ctx context.Context, what string, sv *snapshot.Shared, heir *api.SiteCopy, p api.Progress) error {
	all := b.surveyWith(ctx, api.SiteQuery{Fresh: true})
	if why := all.WhyNotOn(survey.Unit{sv}, []*api.SiteCopy{heir}); why != "" {
		return api.Refusal(what+" refused", why, survey.PlacementRemedy(sv.Other))
	}
	warning, err := judgeSetup(all, what, sv, heir.Node)
	if warning != "" {
		commit.TellStep(p, "warning: %s", warning)
	}
	return err
}

func judgeSetup(s survey.Views, what string, sv *snapshot.Shared, heir string) (warning string, _ error) {
	differences, notCompared := compareSetup(s, sv)
	var found []string
	remedy := "install or create what is missing on " + heir
	if setup := s.ServiceOf(heir, sv.Name).Setup; setup != nil {
		for _, m := range setup.Missing {
			found = append(found, "on "+heir+", "+m)
		}
	}
	for _, d := range differences {
		found, remedy = append(found, d.What), d.Remedy
	}
	why := fmt.Sprintf("%s might fail to start at %s: %s", sv.Name, sv.Other, strings.Join(found, "; "))
	switch serving := servingOf(s, sv); {
	case len(found) > 0 && (serving == nil || serving.Protection != api.Down):
		return "", api.Refusal(what+" refused", why, remedy+", then run the command again")
	case len(found) > 0:
		return why, nil
	case len(notCompared) > 0:
		return "users and same_files were not compared, because " + strings.Join(notCompared, " and ") + " did not report them", nil
	}
	return "", nil
}

// verifyFailure describes a check that this node has failed for a service, or returns "".
func (b *Handlers) verifyFailure(service string) string {
	for _, f := range b.Verifier.BlockingFailures() {
		if f.Service == service && f.Member == b.Self {
			return fmt.Sprintf("%s failed the check %s: %s", b.Self, f.Check, f.Text)
		}
	}
	return ""
}

// verifyFailures covers every node that could take over, because a site failover chooses by replica.
func verifyFailures(s survey.Views, sv *snapshot.Shared) (all []string) {
	for _, k := range s.UsableSpares(sv) {
		if k.VerifyFailed != "" {
			all = append(all, k.VerifyFailed)
		}
	}
	return all
}
