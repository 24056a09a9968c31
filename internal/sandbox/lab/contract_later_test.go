package lab

import (
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// playAvoid keeps the service off its active for a time: it leaves, and nothing brings it back.
func playAvoid(p *play) {
	p.prints(p.active, []string{"move " + serviceName + " to " + p.standby, "only " + p.standby + " is left"}, "service", "avoid", serviceName, "--node", p.active, "--plan")
	p.prints(p.active, []string{"is set to avoid " + p.active + " until"}, "service", "avoid", serviceName, "--node", p.active, "--for", "2h", "--yes")
	p.takenOver(p.begin)
	p.prints(p.standby, []string{"avoids", p.active + " until"}, "status")
	p.refused(p.standby, 3, "is set to avoid "+p.active, "switchover", serviceName, "--to", p.active, "--yes")
	p.refused(p.standby, 3, "no node would be left", "service", "avoid", serviceName, "--node", p.standby, "--yes")
	p.prints(p.standby, []string{"may run on any of its nodes"}, "service", "avoid", serviceName, "--clear")
	p.must(p.waitProtected(p.ctx, 30*time.Second))
}

// playAppointment arranges a switchover. The daemon that was told of it, and which is its target, is killed before the time comes.
func playAppointment(p *play) {
	at := time.Now().Add(tier.Timed(3*time.Second, 8*time.Second)).Format("15:04:05")
	p.prints(p.standby, []string{"will be switched over to " + p.standby}, "switchover", serviceName, "--at", at, "--yes", "--reason", "new kernel")
	p.prints(p.active, []string{"planned", "switchover to " + p.standby, "new kernel"}, "status")
	p.killDaemon(p.standby)
	p.must(p.startDaemon(p.ctx, p.standby))
	p.until("the time has come, and the service goes", 60*time.Second, func() bool { return p.ask(p.active).active() == p.standby })
	p.takenOver(p.begin)
	p.explained(p.standby, "at the request of root")
	p.until("it is off the list", 20*time.Second, func() bool { return p.ask(p.standby).service(serviceName).SwitchoverAt == nil })
	p.prints(p.standby, nil, "switchover", serviceName, "--at", time.Now().Add(time.Hour).Format("15:04"), "--yes")
	p.prints(p.active, []string{"is canceled"}, "switchover", serviceName, "--cancel")
	p.refused(p.active, 2, "no switchover of "+serviceName+" is scheduled", "switchover", serviceName, "--cancel")
}
