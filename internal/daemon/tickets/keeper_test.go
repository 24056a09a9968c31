package tickets

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/site"
)

const (
	siteTimeout = 5 * time.Second
	maxLoss     = 10 * time.Second
)

// parisWord is what paris has announced: it holds db, in automatic mode.
var parisWord = ticket.Word{Turn: 2, Automatic: true, Arbiter: "x"}

// lyon is a standby site of one node, with the real core and the real register of the arbiter. It
// cannot reach paris. It runs in a synctest bubble.
type lyon struct {
	goroutines
	t      *testing.T
	keeper *Keeper
	began  time.Time

	mu       sync.Mutex
	core     *decide.Core
	index    uint64
	changed  chan struct{}
	register *ticket.Register
	votes    []ticket.Answer // to questions for a vote
}

// runLyon starts the site at the moment when the arbiter hears paris for the last time. lag is the
// replication lag of lyon's replica at that moment, and is called for each search for a replica.
func runLyon(t *testing.T, lag func(*lyon) time.Duration, test func(*testing.T, *lyon)) {
	synctest.Test(t, func(t *testing.T) {
		l := &lyon{t: t, began: time.Now(), changed: make(chan struct{})}
		l.found()
		l.register = ticket.OpenRegister(ticket.Kept{}, l.Now(), 7)
		l.parisRenews()
		l.keeper = NewIn(l, Config{Log: slog.New(slog.DiscardHandler), Arbiter: l,
			Resume: func(ctx context.Context, service string) error {
				return errorOf(l.keeper.Take(ctx, orderFor(service), "c", Basis{Released: &releasedToC}))
			},
			Candidates: func(context.Context, []string) ([]Candidate, string) {
				return []Candidate{{"c", time.Since(l.began) + lag(l)}}, ""
			}})
		go l.keeper.Run(t.Context())
		test(t, l)
	})
}

func (l *lyon) found() {
	id := cluster.NodeID{1}
	spec, err := (&cluster.Spec{Profile: "wan", Services: []cluster.ServiceSpec{{Name: "db", Run: "active", Failover: "automatic", Nodes: []string{"c"},
		Home: "paris", Remotes: []cluster.RemoteSpec{{Site: "paris"}}, SiteFailover: "automatic", SiteTimeout: siteTimeout, MaxLoss: maxLoss}}}).Encode()
	if err != nil {
		l.t.Fatal(err)
	}
	l.core = decide.New(decide.Config{ID: id, Role: cluster.RoleNode, Inc: 1, Boot: cluster.BootID{1}}, l.Now(), new(state.State))
	l.apply(&state.Command{Init: &state.Init{ClusterID: "5e", Name: "lyon", Level: state.FeatureLevel}})
	l.apply(&state.Command{MemberAdd: &state.MemberAdd{Member: state.Member{ID: id, Name: "c", Role: cluster.RoleNode, Site: "lyon", Addrs: []string{"192.0.2.1:7400"}}}})
	l.carry(l.core.Voters(l.Now(), []string{cluster.ServerID("c", id)}))
	l.apply(&state.Command{SpecApply: &state.SpecApply{Compiled: spec}})
	l.apply(&state.Command{ArbiterSet: &state.Arbiter{ID: "x"}})
	l.Step(decide.Leadership{ServerID: cluster.ServerID("c", id), Mine: true})
	l.Step(decide.Tick{})
	l.Step(decide.Asked{Site: "paris", Questions: []ticket.Question{{Service: "db", Holds: true, Word: parisWord}}})
	if r := l.record(); r.Phase != ticket.Away || r.Word() != parisWord {
		l.t.Fatalf("lyon does not follow paris: %+v", r)
	}
}

func (l *lyon) apply(cmd *state.Command) state.Outcome {
	l.index++
	cmd.At = time.Now().UnixMilli()
	out, actions, err := l.core.Apply(l.Now(), cmd.At, l.index, cmd)
	if err != nil {
		l.t.Errorf("apply %+v: %v", cmd, err)
	}
	close(l.changed)
	l.changed = make(chan struct{})
	l.carry(actions)
	return out
}

// carry commits what the core proposes.
func (l *lyon) carry(actions []decide.Action) {
	for _, a := range actions {
		if p, ok := a.(decide.Propose); ok {
			done := decide.Proposed{ID: p.ID, Outcome: l.apply(p.Command)}
			l.carry(l.core.Step(l.Now(), time.Now().UnixMilli(), done))
		}
	}
}

func (l *lyon) Read(f func(*decide.Core)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.core)
}

func (l *lyon) Step(e decide.Event) {
	l.Read(func(c *decide.Core) { l.carry(c.Step(l.Now(), time.Now().UnixMilli(), e)) })
}

func (l *lyon) Commit(_ context.Context, cmd *state.Command) (out state.Outcome, _ error) {
	l.Read(func(*decide.Core) { out = l.apply(cmd) })
	return out, nil
}

func (l *lyon) Changed() (changed <-chan struct{}) {
	l.Read(func(*decide.Core) { changed = l.changed })
	return changed
}

func (l *lyon) Now() cluster.Instant      { return cluster.Instant(time.Hour + time.Since(l.began)) }
func (l *lyon) Linked() bool              { return true }
func (l *lyon) Connected(string) []string { return nil }

func (l *lyon) AskSite(context.Context, string, string, []ticket.Question) ([]ticket.Answer, error) {
	return nil, site.ErrUnreached
}

func (l *lyon) Ask(_ context.Context, _ string, questions []ticket.Question) ([]ticket.Answer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.register.Answer(l.Now(), questions[0])
	if questions[0].Want >= ticket.Vote {
		l.votes = append(l.votes, a)
	}
	return []ticket.Answer{a}, nil
}

// parisRenews is a heartbeat of paris that reaches the arbiter.
func (l *lyon) parisRenews() {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := ticket.Question{Service: "db", Want: ticket.Ack, Holds: true, Word: parisWord, Next: 2, Echo: l.register.Nonce, Time: siteTimeout}
	if !l.register.Answer(l.Now(), q).Yes {
		l.t.Error("the arbiter does not acknowledge paris")
	}
}

func (l *lyon) record() (r ticket.Record) {
	l.Read(func(c *decide.Core) { r = c.State().ServiceByName("db").Lock.Ticket })
	return r
}

func (l *lyon) votesSoFar() (votes []ticket.Answer) {
	l.Read(func(*decide.Core) { votes = l.votes })
	return votes
}

// holdsWithin reports whether lyon holds the ticket within d of simulated time.
func (l *lyon) holdsWithin(d time.Duration) bool {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	defer cancel()
	_, err := l.keeper.await(ctx, "db", func(v *view) bool { return v.Holds() })
	return err == nil
}

func lagOf(d time.Duration) func(*lyon) time.Duration { return func(*lyon) time.Duration { return d } }

func TestAutomaticTakeoverWaitsForSiteTimeoutAndStatesTheLoss(t *testing.T) {
	runLyon(t, lagOf(2*time.Second), func(t *testing.T, l *lyon) {
		if l.holdsWithin(siteTimeout) {
			t.Fatal("lyon took over within site_timeout")
		}
		if !l.holdsWithin(2 * time.Second) {
			t.Fatalf("lyon did not take over: %+v", l.keeper.Standing("db"))
		}
		l.Read(func(c *decide.Core) {
			d := c.State().Decision(c.State().ServiceByName("db").SiteMove.Decision)
			if got := d.Values["possible_loss_ms"]; got != "5000" {
				t.Errorf("possible loss is %s ms, want the lag and the time for which paris took writes, 5000 ms", got)
			}
		})
	})
}

func TestMaxLossRefusesATakeover(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		if l.holdsWithin(time.Minute) {
			t.Fatal("lyon took over with a replica beyond max_loss")
		}
		if why := l.keeper.Standing("db").NoTakeover; !strings.Contains(why, "max_loss") {
			t.Errorf("the reason does not name max_loss: %q", why)
		}
		if votes := l.votesSoFar(); len(votes) > 0 {
			t.Errorf("lyon asked for a vote that it cannot use, which locks paris out: %+v", votes)
		}
	})
}

func TestMaxLossIsCheckedAgainAfterTheVote(t *testing.T) {
	lag := func(l *lyon) time.Duration { // the better replica fails during the vote
		return time.Duration(min(len(l.votesSoFar()), 1)) * maxLoss
	}
	runLyon(t, lag, func(t *testing.T, l *lyon) {
		if l.holdsWithin(time.Minute) {
			t.Error("lyon took over with a replica beyond max_loss")
		}
		if votes := l.votesSoFar(); len(votes) != 1 || !votes[0].Yes {
			t.Errorf("want one vote for lyon, got %+v", votes)
		}
	})
}

func TestTheArbiterRefusesATakeover(t *testing.T) {
	lag := func(l *lyon) time.Duration { // paris returns whenever lyon is about to ask for the vote
		l.parisRenews()
		return -time.Since(l.began)
	}
	runLyon(t, lag, func(t *testing.T, l *lyon) {
		if l.holdsWithin(time.Minute) {
			t.Error("lyon took over while paris has time from the arbiter: two sites are active")
		}
		if votes := l.votesSoFar(); len(votes) == 0 || votes[0].Yes {
			t.Errorf("want a refused vote, got %+v", votes)
		}
	})
}

func TestTheArbiterRefusesAFalseDeclaration(t *testing.T) {
	runLyon(t, lagOf(maxLoss), func(t *testing.T, l *lyon) {
		alive, powerOff := context.WithCancel(t.Context())
		go func() {
			for ; alive.Err() == nil; l.keeper.sleep(alive, ticket.AskEvery) {
				l.parisRenews()
			}
		}()
		failover := func() error {
			_, err := l.keeper.Take(t.Context(), Order{Service: "db", Who: "root"}, "c", Basis{SiteOff: true, ArbiterOff: true})
			return err
		}
		var refused *site.Refused
		if err := failover(); !errors.As(err, &refused) || l.record().Holds() {
			t.Fatalf("paris is running, and the failover returns %v", err)
		}
		powerOff()
		if err := failover(); err != nil || !l.record().Holds() {
			t.Errorf("paris is off, and the failover returns %v", err)
		}
	})
}

// The simulator is deterministic only if the Keeper uses its Env for time and concurrency.
func TestOnlyEnvUsesClocksAndGoroutines(t *testing.T) {
	forbidden := regexp.MustCompile(`time\.(Now|Since|Until|After|Sleep|Tick|NewT)|context\.With|\tgo |\tselect \{|sync\.WaitGroup|cfg\.(Member|Sites)`)
	files, _ := filepath.Glob("*.go") // the pattern is a constant
	for _, name := range files {
		if name == "env.go" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if use := forbidden.Find(text); use != nil {
			t.Errorf("%s uses %q: use k.env instead", name, use)
		}
	}
}
