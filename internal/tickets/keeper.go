// Package tickets runs a node's side of the tickets that its site shares with another one.
//
// It carries the questions of failover/decide to the other site and to the arbiter, answers those of
// the other site, and turns orders into commands of the log. What is safe is decided in
// cluster/ticket. A node whose services have one site sends nothing, and rests while its log does.
package tickets

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/site"
)

// Arbiter is the way to the arbiter.
type Arbiter interface {
	// Ask returns the answers of the arbiter with this id, in the order of the questions.
	Ask(ctx context.Context, id string, questions []ticket.Question) ([]ticket.Answer, error)
}

// Config is what a Keeper works with.
type Config struct {
	Member  *member.Member
	Sites   *site.Sites
	Log     *slog.Logger
	Arbiter Arbiter // nil: none can be reached
	// Candidate names the node of this site that would take a service over, with an upper bound of
	// its copy's age, or says why none can.
	Candidate func(ctx context.Context, service string) (node string, age time.Duration, whyNot string)
}

// Keeper runs the tickets of one node.
type Keeper struct {
	cfg Config
	wg  sync.WaitGroup

	mu        sync.Mutex
	takeovers map[string]*takeover // by service
}

const (
	callKind   = "tickets"
	callWithin = 3 * time.Second // bounds one question, and one commit
)

// New starts nothing.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, takeovers: map[string]*takeover{}}
	site.Answer(cfg.Sites, callKind, k.answer)
	return k
}

// Run works until ctx ends. A question that gets no answer is put again in the next round.
func (k *Keeper) Run(ctx context.Context) error {
	defer k.wg.Wait()
	var last []decide.Errand
	var round <-chan time.Time // nil: a round is due, or there is nothing to ask
	for {
		changed := k.cfg.Sites.Changed()
		errands := member.Ask(k.cfg.Member, func(c *decide.Core) []decide.Errand { return c.Errands(k.cfg.Member.Now()) })
		if len(errands) > 0 && (round == nil || !slices.EqualFunc(errands, last, sameErrand)) {
			last, round = errands, time.After(ticket.AskEvery)
			for _, e := range errands {
				k.send(ctx, e)
			}
			k.considerTakeovers(ctx, errands)
		}
		if len(errands) == 0 && len(k.cfg.Sites.Visits()) == 0 { // a busy log is no reason to look often
			select {
			case <-ctx.Done():
			case <-time.After(ticket.AskEvery):
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-round:
			round = nil
		}
	}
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
		nodes = k.cfg.Sites.Visit(e.Site).Connected
	}
	for _, node := range nodes {
		k.wg.Go(func() {
			if _, err := k.ask(ctx, e, node); err != nil {
				k.cfg.Log.Debug("no answer about tickets", "site", e.Site, "peer", node, "err", err)
			}
		})
	}
}

// ask runs one errand, and tells the core its answers.
func (k *Keeper) ask(ctx context.Context, e decide.Errand, node string) (answers []ticket.Answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	if e.Site != "" {
		err = k.cfg.Sites.Call(ctx, e.Site, node, callKind, e.Questions, &answers)
	} else if k.cfg.Arbiter != nil {
		answers, err = k.cfg.Arbiter.Ask(ctx, e.Arbiter, e.Questions)
	}
	if err == nil && len(answers) != len(e.Questions) {
		err = site.ErrUnreached
	}
	if err == nil {
		k.cfg.Member.Step(decide.Answered{Errand: e, Answers: answers})
	}
	return answers, err
}

// askOne puts one question: for News to the other site, for a vote to the arbiter.
func (k *Keeper) askOne(ctx context.Context, v *view, want ticket.Want) (ticket.Answer, error) {
	q := v.Question(want)
	q.Service = v.name
	e := decide.Errand{Site: v.Other, Sent: k.cfg.Member.Now(), Questions: []ticket.Question{q}}
	if want != ticket.News {
		e.Site, e.Arbiter = "", v.Arbiter
	}
	answers, err := k.ask(ctx, e, "")
	if err != nil {
		return ticket.Answer{}, err
	}
	return answers[0], nil
}

// answer answers the questions of a node of the other site.
func (k *Keeper) answer(ctx context.Context, from site.Caller, questions []ticket.Question) ([]ticket.Answer, error) {
	if len(questions) > cluster.MaxServices {
		return nil, &site.Refused{Why: "more questions came than there can be services", Do: "run the same version at both sites"}
	}
	m := k.cfg.Member
	m.Step(decide.Asked{Site: from.Site, Questions: questions})
	answers := make([]ticket.Answer, len(questions))
	commands := make([]*state.Command, len(questions))
	joined := member.Ask(m, func(c *decide.Core) bool {
		for i, q := range questions {
			answers[i], commands[i] = c.Reply(from.Site, q)
		}
		return c.Joined()
	})
	if !joined { // it may not have read its log to the end
		return nil, site.ErrUnreached
	}
	ctx, cancel := context.WithTimeout(ctx, ticket.Silence) // the news is worth an answer without the log
	defer cancel()
	var wg sync.WaitGroup
	for i, cmd := range commands {
		if cmd != nil {
			wg.Go(func() {
				if o, err := m.Commit(ctx, cmd); err == nil {
					answers[i] = decide.Acknowledged(questions[i], answers[i], o)
				}
			})
		}
	}
	wg.Wait()
	return answers, nil
}
