package lab

import (
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// orders are what the protocol leaves to people: a service that nobody may take by himself, the alarm that a failover leaves, a node that is taken out.
func orders() []situation {
	return []situation{
		{name: "e, n: after the witness the active is lost, and the standby is given the service by force", moves: true, play: forced},
		{name: "a: the alarm of a failover stands until somebody has seen it", moves: true, play: failoverAlarm},
		{name: "a removed node ends by itself and serves nothing", own: true, play: removed},
	}
}

// forced is for a quorum that may not decide: the active may have gone on alone, and may still.
func forced(p *play) {
	force := func(more ...string) []string {
		return append([]string{"force", serviceName, "--to", p.standby}, more...)
	}
	p.refused(p.standby, 3, "is active and reachable, so there is no need to force a failover", force("--accept-loss", "--yes", "--i-have-verified-off", p.active)...)
	p.refused(p.standby, 3, "is already running the service", "force", serviceName, "--to", p.active, "--accept-loss", "--yes")
	p.loseWitness()
	p.must(p.host(p.active).Die(p.ctx))
	dead := probe.Now()
	p.alarmed(p.standby, "no-quorum", 30*time.Second)
	p.alarmed(p.standby, "node-silent", 30*time.Second)

	p.must(p.revive(p.ctx, witnessHost))
	p.until("a quorum again", 30*time.Second, func() bool { return p.ask(p.standby).Cluster.Quorum })
	p.until("the alarm no-quorum is over", 30*time.Second, func() bool { return p.ask(p.standby).alarm("no-quorum") == "" })
	p.outlastLease()
	p.unserved(dead.Add(300*time.Millisecond), probe.Now())

	p.refused(p.standby, 3, "this causes split brain", force()...)
	p.refused(p.standby, 3, "you have not confirmed that "+p.active+" is powered off", force("--accept-loss", "--yes")...)
	p.refused(p.standby, 3, "you have not confirmed that "+p.active+" is powered off", force("--accept-loss", "--yes", "--i-have-verified-off", witnessHost)...)
	p.unserved(dead.Add(300*time.Millisecond), probe.Now())
	at := probe.Now()
	p.prints(p.standby, []string{"is now assigned to " + p.standby}, force("--accept-loss", "--yes", "--i-have-verified-off", p.active, "--reason", "seen by hand")...)
	p.servedBy(p.standby, at, takeoverTimeout())
	p.check(p.ask(p.standby).epoch() == p.epoch+1, "the epoch is %d, and was %d", p.ask(p.standby).epoch(), p.epoch)
	p.explained(p.standby, "was forced to "+p.standby, p.active+" is powered off")

	p.must(p.revive(p.ctx, p.active))
	p.until("the alarm node-silent is over", 30*time.Second, func() bool { return p.ask(p.standby).alarm("node-silent") == "" })
}

func failoverAlarm(p *play) {
	p.until("the standby has run for long enough to take a failover for news", 30*time.Second, func() bool { return time.Since(p.started[p.standby]) > 11*time.Second })
	p.must(p.host(p.active).Die(p.ctx))
	p.takenOver(p.begin)
	p.alarmed(p.standby, "failed-over", 30*time.Second)
	p.check(strings.Contains(p.ask(p.standby).alarm("failed-over"), p.active+" to "+p.standby), "the alarm says %q", p.ask(p.standby).alarm("failed-over"))
	p.prints(p.standby, nil, "alarm", "ack", "failed-over", "--yes")
	p.until("the alarm is over", 30*time.Second, func() bool { return p.ask(p.standby).alarm("failed-over") == "" })
}

func removed(p *play) {
	gone := p.standby
	pid := p.pid(gone, serviceName)
	p.check(pid != 0, "the standby's process does not run")
	p.refused(p.active, 3, "has active services", "member", "remove", p.active, "--yes")
	p.prints(p.active, []string{gone + " was removed"}, "member", "remove", gone, "--yes")
	exit, err := p.host(gone).Wait(p.ctx, p.daemons[gone])
	p.must(err)
	p.check(exit == 3, "the daemon of the removed node ended with status %d: its unit would start it again", exit)
	p.check(strings.Contains(p.said(gone), gone+" was removed from the cluster"), "it did not say why it ended:\n%s", p.said(gone))
	p.check(p.host(gone).Signal(p.ctx, pid, 0) != nil, "its process %d outlived it", pid)
	p.refused(gone, 3, gone+" was removed from the cluster", "run", "--data", p.dataDir(gone))
	p.undisturbed(p.begin)
	p.check(p.answers(pinnedOf(gone), gone, p.begin) == 0, "%s answered", gone)
}
