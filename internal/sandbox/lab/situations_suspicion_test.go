package lab

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/tier"
)

// suspicions are the nodes that are not dead but late: they give their services away before a lease runs out, and nobody has to notice it for them.
func suspicions() []situation {
	return []situation{
		{name: "i: the active is starved of the CPU again and again", moves: true, play: func(p *play) {
			// Each stop spans two renewals, and the daemon reacts to five of them within 5 s.
			stop, every := p.lease*2/5, min(p.lease*4/5, 700*time.Millisecond)
			argv := append(append([]string(nil), p.bed.self...), starveCommand, fmt.Sprint(p.daemons[p.active]), stop.String(), every.String(), "20s")
			pid, err := p.host(p.active).Spawn(p.ctx, world.Cmd{Argv: argv, Log: p.host(p.active).Log("starve")})
			p.must(err)
			p.begin = probe.Now()
			p.gaveAway("the daemon keeps missing its timers")
			_ = p.host(p.active).Signal(p.ctx, pid, 15) // it may have ended
			p.must(p.signalDaemon(p.ctx, p.active, 18)) // SIGCONT
		}},
		{name: "h: the disk of the active, which does not lead, hangs", moves: true, play: func(p *play) {
			p.lead(witnessHost)
			p.must(p.signalDaemon(p.ctx, p.standby, syscall.SIGSTOP)) // it was late once: that is over, and no reason to stay
			p.wait(p.lease * 8 / 5)
			p.must(p.signalDaemon(p.ctx, p.standby, syscall.SIGCONT))
			p.start()
			p.hang(p.active)
			p.gaveAway("writes to the Raft log have been stalled")
			p.quick(p.active)
		}},
	}
}

// gaveAway waits until the standby serves because the active accused itself, and checks that it was a planned move: no lease ran out for it.
func (p *play) gaveAway(why string) {
	p.Helper()
	p.servedBy(p.standby, p.begin, 30*time.Second)
	f := p.view(p.begin, probe.Now())
	p.Logf("given away after %v, with a gap of %v", f.GapAt, f.Gap)
	tier.AtMost(p, "the handover", f.Gap, still)
	p.check(f.EpochAfter == p.epoch+1, "the epoch went from %d to %d: it was more than one move", p.epoch, f.EpochAfter)
	_, sentence, err := p.explain(p.ctx, p.standby)
	p.must(err)
	p.check(strings.Contains(sentence, p.active+" reported itself unhealthy") && strings.Contains(sentence, why), "explain says %q", sentence)
}
