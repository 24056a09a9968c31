// Package tickets runs a node's side of the tickets that its site shares with another one.
//
// It carries the questions of failover/decide to the other site and to the arbiter, answers those of
// the other site, and turns orders into commands of the log. What is safe is decided in
// cluster/ticket. A node whose services have one site sends nothing, and rests while its log does.
//
// The simulator of two sites runs this package unchanged, in an Env of its own.
package tickets

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/site"
)

// Arbiter is the way to the arbiter.
type Arbiter interface {
	// Ask returns the answers of the arbiter with this id, in the order of the questions.
	Ask(ctx context.Context, id string, questions []ticket.Question) ([]ticket.Answer, error)
}

// Config is what a Keeper works with.
type Config struct {
	Member  *member.Member // only for New
	Sites   *site.Sites    // only for New
	Log     *slog.Logger
	Arbiter Arbiter // nil: none can be reached
	// Candidates chooses a node of this site for each service of a group, or for a single service, or
	// says why they cannot be taken over.
	Candidates func(ctx context.Context, services []string) (_ []Candidate, whyNot string)
	// Resume continues or reverses a planned move that has stalled after its Release, if that is possible.
	Resume func(ctx context.Context, service string) error
}

// Keeper runs the tickets of one node.
type Keeper struct {
	cfg   Config
	env   Env
	tasks group

	committing atomic.Int64 // ticket changes that wait for the log

	mu        sync.Mutex
	takeovers map[string]*takeover               // by service
	runs      map[string]map[string]ticket.RunID // by site and node
}

// callWithin bounds one question, and one commit.
const callWithin = 3 * time.Second

// NewIn returns a Keeper that runs in env. It starts nothing.
func NewIn(env Env, cfg Config) *Keeper {
	return &Keeper{cfg: cfg, env: env, tasks: group{on: env}, takeovers: map[string]*takeover{}, runs: map[string]map[string]ticket.RunID{}}
}

// Run works until ctx ends. A question that gets no answer is put again in the next round.
func (k *Keeper) Run(ctx context.Context) error {
	defer k.tasks.wait()
	var last []decide.Errand
	round, endRound, due := ctx, func() {}, true // round ends when the next one is due
	for ctx.Err() == nil {
		changed := k.env.Changed()
		errands := read(k, func(c *decide.Core) []decide.Errand { return c.Errands(k.env.Now()) })
		if len(errands) > 0 && (due || !slices.EqualFunc(errands, last, sameErrand)) {
			endRound()
			round, endRound = k.env.WithTimeout(ctx, ticket.AskEvery)
			last, due = errands, false
			for _, e := range errands {
				k.send(ctx, e)
			}
			k.considerTakeovers(ctx, errands)
		}
		if len(errands) == 0 && !k.env.Linked() { // a busy log is no reason to look often
			k.sleep(ctx, ticket.AskEvery)
		}
		if k.env.Wait(round, changed) != nil {
			round, due = ctx, true
		}
	}
	endRound()
	return nil
}

// sameErrand says that a has no news beside b. An acknowledgement changes Rev, and is no news.
func sameErrand(a, b decide.Errand) bool {
	return slices.EqualFunc(a.Questions, b.Questions, func(p, q ticket.Question) bool {
		p.Rev = q.Rev
		return p == q
	})
}

// send puts an errand to the arbiter, or to each node of the other site: only some of those may
// reach their log.
func (k *Keeper) send(ctx context.Context, e decide.Errand) {
	nodes := []string{""}
	if e.Site != "" {
		nodes = k.env.Connected(e.Site)
	}
	for _, node := range nodes {
		k.tasks.run(func() {
			if _, err := k.ask(ctx, e, node); err != nil {
				k.cfg.Log.Debug("no response to a ticket request", "site", e.Site, "peer", node, "err", err)
			}
		})
	}
}

// ask runs one errand, and tells the core its answers.
func (k *Keeper) ask(ctx context.Context, e decide.Errand, node string) (answers []ticket.Answer, err error) {
	ctx, cancel := k.env.WithTimeout(ctx, callWithin)
	defer cancel()
	if e.Site != "" {
		answers, err = k.env.AskSite(ctx, e.Site, node, e.Questions)
	} else if k.cfg.Arbiter != nil {
		answers, err = k.cfg.Arbiter.Ask(ctx, e.Arbiter, e.Questions)
	}
	if err == nil && len(answers) != len(e.Questions) {
		err = site.ErrUnreached
	}
	if err == nil {
		k.env.Step(decide.Answered{Errand: e, Answers: answers})
		if node != "" {
			k.noteRun(e.Site, node, answers[0].Run)
		}
	}
	return answers, err
}

// askAbout puts one question for each view, in one message: for News to the other site, for a vote to the arbiter.
func (k *Keeper) askAbout(ctx context.Context, views []*view, want ticket.Want) ([]ticket.Answer, error) {
	e := decide.Errand{Site: views[0].Other, Sent: k.env.Now()}
	if want != ticket.News {
		e.Site, e.Arbiter = "", views[0].Arbiter
	}
	for _, v := range views {
		if v.Other != views[0].Other || want != ticket.News && v.Arbiter != e.Arbiter {
			return nil, errChanged // the members of a group are in the middle of a reconfiguration
		}
		q := v.Question(want)
		q.Service = v.name
		e.Questions = append(e.Questions, q)
	}
	return k.ask(ctx, e, "")
}

// Answer answers the questions of a node of the site from.
func (k *Keeper) Answer(ctx context.Context, from string, questions []ticket.Question) ([]ticket.Answer, error) {
	if len(questions) > cluster.MaxServices {
		return nil, &site.Refused{Why: "the request lists more tickets than the maximum number of services", Do: "run the same version at both sites"}
	}
	k.env.Step(decide.Asked{Site: from, Questions: questions})
	answers := make([]ticket.Answer, len(questions))
	commands := make([]*state.Command, len(questions))
	var run ticket.RunID
	joined := read(k, func(c *decide.Core) bool {
		run = ownRun(c)
		for i, q := range questions {
			answers[i], commands[i] = c.Reply(from, q)
		}
		return c.Joined()
	})
	if !joined { // it may not have read its log to the end
		return nil, site.ErrUnreached
	}
	ctx, cancel := k.env.WithTimeout(ctx, ticket.Silence) // the news is worth an answer without the log
	defer cancel()
	commits := group{on: k.env}
	for i, cmd := range commands {
		if cmd != nil {
			commits.run(func() {
				if o, err := k.env.Commit(ctx, cmd); err == nil {
					answers[i] = decide.Acknowledged(questions[i], answers[i], o)
				}
			})
		}
	}
	commits.wait()
	if len(answers) > 0 {
		answers[0].Run = run
	}
	return answers, nil
}
