package lab

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// SiteRun is one run of a row, from before the fault until paris serves again. Times are in ms.
type SiteRun struct {
	Row          string               `json:"row"`
	Run          int                  `json:"run"` // the seed of its chances too
	Figures      map[string]float64   `json:"figures"`
	DualActiveMS float64              `json:"dual_active_ms"`
	StaleAnswers int                  `json:"stale_answers"`
	Loss         map[string]*SiteLoss `json:"loss"` // by service
	Explanation  string               `json:"explanation,omitempty"`
	TookMS       float64              `json:"took_ms"`
	Problems     []string             `json:"problems,omitempty"`
}

// SiteLoss is what became of the writes that a service acknowledged.
type SiteLoss struct {
	Acked    int     `json:"acknowledged"`
	Lost     int     `json:"lost"`      // they are not in the volume
	Aside    int     `json:"set_aside"` // of those
	RealMS   float64 `json:"real_ms"`   // from the first lost write to the last one, or to the fault
	StatedMS float64 `json:"stated_ms"` // by hanode; 0: it has stated no loss

	safeUntil cluster.Instant // hanode has said that all that was acknowledged before is there
}

// sitePlay is a run under way.
type sitePlay struct {
	*siteWorld
	SiteRun
	chance       *rand.Rand
	bulk         int64 // bytes that are written before a failback
	begin, fault cluster.Instant
	began        time.Time
}

// play lets a row happen once, brings the services back to paris, and judges.
func (w *siteWorld) play(row *siteRow, run int, bulk int64) SiteRun {
	p := &sitePlay{siteWorld: w, bulk: bulk, chance: rand.New(rand.NewPCG(uint64(run), 0)), begin: probe.Now(), began: time.Now(),
		SiteRun: SiteRun{Row: row.name, Run: run, Figures: map[string]float64{}, Loss: map[string]*SiteLoss{}}}
	for _, s := range w.services() {
		p.Loss[s] = &SiteLoss{}
	}
	if w.err == nil {
		w.bed.coll.Forget(p.begin)
		w.line.Delay, w.line.Rate, w.reboots = row.distance/2, 0, run%2 == 0
		w.wires(nil)
		w.wait(500*time.Millisecond + p.upTo(500*time.Millisecond)) // at any phase of beats and renewals
		p.fault = probe.Now()
		row.play(p)
		p.comeHome()
		p.judgeAnswers()
		p.judgeShop()
		p.judgeWrites()
		p.discardSets()
	}
	if w.err != nil {
		p.fail("%v", w.err)
	}
	p.TookMS = ms(time.Since(p.began))
	return p.SiteRun
}

func (r *SiteRun) fail(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
}

func (p *sitePlay) upTo(d time.Duration) time.Duration {
	return time.Duration(p.chance.Int64N(int64(d)))
}

// figure notes a figure, unless the run has failed before it was measured.
func (p *sitePlay) figure(name string, value float64) {
	if p.err == nil {
		p.Figures[name] = value
	}
}

// finding is what the writing clients of both sites have seen since an instant.
func (p *sitePlay) finding(since cluster.Instant) probe.Finding {
	of := func(client string) []probe.Record { return p.bed.coll.Since(client, p.begin) }
	return probe.Analyse(probe.Window{Fault: since}, append(of(p.paris.name), of(p.lyon.name)...), of(client), of(farClient), of(namesHost))
}

// firstAnswer is the time from an instant to a client's first answer from one of some nodes.
func (p *sitePlay) firstAnswer(client string, since cluster.Instant, nodes ...string) float64 {
	p.answered(client, place{name: strings.Join(nodes, " or "), nodes: nodes})
	for _, r := range p.bed.coll.Since(client, since) {
		if slices.Contains(nodes, r.Node) {
			return ms(r.End.Sub(since))
		}
	}
	return 0
}

// comeHome repairs everything, and fails back what has moved.
func (p *sitePlay) comeHome() {
	p.line.Rate = 0
	p.wires(nil)
	p.boot(p.paris.hosts...)
	if !p.alone {
		p.boot(append([]string{arbiterHost}, p.lyon.hosts...)...)
		p.until("the services to fail back to paris", func() error {
			var st api.SiteStatus
			err := p.ask(&st, nodeD, "site", "status")
			for _, s := range st.Services {
				if s.Holder != p.paris.name {
					err = errors.Join(err, p.failBack(s.Name))
				}
			}
			if err != nil {
				return err
			}
			return p.readyAt(p.paris)
		})
	}
	p.settle()
}

// failBack first notes the loss that lyon has stated, if it has taken the service over by itself.
func (p *sitePlay) failBack(service string) error {
	if l := p.Loss[service]; p.ticket > 0 && l.StatedMS == 0 {
		id, err := p.takeoverOf(service)
		var e struct {
			Decision struct {
				Sentence string
				Loss     float64 `json:"possible_loss_ms"`
			}
		}
		if id != "" {
			err = p.ask(&e, nodeD, "explain", id)
		}
		if err != nil {
			return err
		}
		l.StatedMS, p.Explanation = e.Decision.Loss, cmp.Or(p.Explanation, e.Decision.Sentence)
	}
	return p.ask(nil, nodeD, "site", "failback", service, "--yes")
}

// takeoverOf is the decision by which lyon has taken a service in this run; "": none. It need not be
// the service's last move: on a busy machine a lease may run out at lyon afterwards.
func (p *sitePlay) takeoverOf(service string) (decision string, _ error) {
	out, err := p.command(p.ctx, nodeD, "events", "--service", service, "--json")
	for line := range bytes.Lines(out) {
		var e api.Event
		if json.Unmarshal(line, &e) == nil && e.Kind == "site-taken" && e.At.After(p.began) {
			decision = e.Decision
		}
	}
	return decision, err
}

func (p *sitePlay) judgeAnswers() {
	whole := p.finding(p.fault)
	if p.DualActiveMS, p.StaleAnswers = ms(whole.Dual), whole.Stale; whole.Dual > 0 || whole.Stale > 0 {
		p.fail("split brain: two nodes responded for %v, starting %v after the fault; %d responses were stale", whole.Dual, whole.DualFrom, whole.Stale)
	}
}

// judgeWrites looks for every write that was acknowledged at either site.
func (p *sitePlay) judgeWrites() {
	var answers, commits []entry
	for _, at := range p.places() {
		for _, r := range p.bed.coll.Since(at.name, p.begin) {
			if r.Why == probe.OK {
				answers = append(answers, entry{fmt.Sprintf("%s %d %d hello", r.Node, r.Epoch, r.Count), r.Start, r.End})
			}
		}
	}
	active := p.answered(p.paris.name, p.paris).Node
	p.do(func() error {
		have, err := os.ReadFile(fmt.Sprintf("/proc/%d/root%s/answers", p.host(active).PID(), echoPath))
		if err != nil {
			return err
		}
		return p.account(serviceName, answers, string(have))
	})
	if p.postgres == "" {
		return
	}
	since := p.fault // pgbench tells of its commits only when it ends
	for _, r := range p.bed.coll.Since(p.lyon.name, p.begin) {
		if r.Why == probe.OK {
			since = r.End
		}
	}
	p.until("pgbench to commit again", func() error {
		all, err := p.commitsAt(p.paris).acked()
		if len(all) == 0 || all[len(all)-1].acked < since {
			return errors.Join(err, errors.New(p.host(client).Tail("pgbench", 300)))
		}
		return nil
	})
	for _, at := range p.places() {
		p.do(func() error {
			all, err := p.commitsAt(at).acked()
			if err == nil {
				commits, p.judged[at.name] = append(commits, all[p.judged[at.name]:]...), len(all)
			}
			return err
		})
	}
	have := p.sql(p.paris, "select mark from marks")
	p.do(func() error { return p.account(ledgerName, commits, have) })
}

// sets are the directories of what was set aside from a node's copy.
func (p *sitePlay) sets(node, service string) []string {
	dirs, _ := filepath.Glob(filepath.Join(p.host(node).Dir(), "srv", ".hanode-"+service, "divergent", "[0-9]*")) // the pattern is good
	return dirs
}

func (p *sitePlay) account(service string, acked []entry, have string) error {
	var aside []byte
	for _, node := range p.paris.nodes {
		for _, dir := range p.sets(node, service) {
			records, err := os.ReadFile(filepath.Join(dir, "journal"))
			if err != nil {
				return err
			}
			aside = append(aside, records...)
		}
	}
	for _, problem := range p.Loss[service].judge(acked, strings.Split(have, "\n"), aside, p.fault) {
		p.fail("%s: %s", service, problem)
	}
	if l := p.Loss[service]; l.StatedMS > 0 {
		p.figure(lossFigure, max(p.Figures[lossFigure], l.RealMS))
		p.figure(statedFigure, max(p.Figures[statedFigure], l.StatedMS))
	}
	return nil
}

// judge applies the promise: each acknowledged write is there, or it is in the records that were
// set aside and within the stated loss.
func (l *SiteLoss) judge(acked []entry, have []string, aside []byte, fault cluster.Instant) (problems []string) {
	lost := missing(acked, have)
	if l.Acked, l.Lost = len(acked), len(lost); l.Acked == 0 {
		return []string{"no writes were acknowledged"}
	} else if l.Lost == 0 {
		return nil
	}
	var times []cluster.Instant
	for _, e := range acked {
		if slices.Contains(lost, e.text) {
			if times = append(times, e.acked); bytes.Contains(aside, []byte(e.text)) {
				l.Aside++
			}
		}
	}
	first := slices.Min(times)
	if l.RealMS = ms(max(slices.Max(times), fault).Sub(first)); l.StatedMS == 0 || l.RealMS > l.StatedMS || first < l.safeUntil {
		problems = append(problems, fmt.Sprintf("%d acknowledged writes spanning %s ms were lost (such as %q), which the reported potential data loss of %s ms does not cover", l.Lost, num(l.RealMS), lost[0], num(l.StatedMS)))
	}
	if l.Aside < l.Lost {
		problems = append(problems, fmt.Sprintf("%d of %d lost writes were not saved in any divergent set", l.Lost-l.Aside, l.Lost))
	}
	return problems
}

func (p *sitePlay) discardSets() {
	for _, service := range p.services() {
		for _, node := range p.paris.nodes {
			for _, dir := range p.sets(node, service) {
				if len(p.Problems) == 0 {
					p.until("a divergent set to be discarded", func() error {
						return p.ask(nil, node, "volume", "divergent", "discard", service, filepath.Base(dir), "--node", node, "--yes")
					})
				}
			}
		}
	}
}
