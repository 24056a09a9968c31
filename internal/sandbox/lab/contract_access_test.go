package lab

import (
	"path/filepath"
	"strings"
)

// accessPlays show who may do what, from where, and by which certificate.
func accessPlays() []situation {
	return []situation{
		{name: "certificates are renewed while the service serves on", play: playCerts},
		{name: "an operator with a pass works from another machine", play: playPass},
	}
}

func playCerts(p *play) {
	before := p.prints(p.active, []string{" ok "}, "cert", "status")
	p.check(strings.Count(before, " ok ") == 3, "not three certificates:\n%s", before)
	p.prints(p.standby, []string{"renewed 3 of 3"}, "cert", "renew", "--yes", "--timeout", "40s")
	after := p.prints(p.active, nil, "cert", "status")
	for _, l := range strings.Split(before, "\n") {
		if f := strings.Fields(l); len(f) > 5 && f[2] == "ok" {
			p.check(!strings.Contains(after, f[5]), "the certificate %s of %s is still in use", f[5], f[0])
		}
	}
	p.undisturbed(p.begin)
	p.killDaemon(p.standby) // what it finds on its disk is the new one
	p.must(p.startDaemon(p.ctx, p.standby))
	p.must(p.waitProtected(p.ctx, protectedWithin))
	p.stillThere(p.begin)
}

func playPass(p *play) {
	const from = sideClient // on the members' network, and no member
	pass := func(name string) string { return filepath.Join(p.host(nodeA).Dir(), name+".pass") }
	for name, role := range map[string]string{"alice": "operate", "bob": "read"} {
		p.prints(nodeA, []string{"the credential of " + name}, "operator", "create", name, "--role", role, "-o", pass(name))
	}
	p.prints(from, []string{"PROTECTED"}, "--pass", pass("bob"), "status")
	p.refused(from, 3, "requires the role operate, but bob (remote) has the role read", "--pass", pass("bob"), "pause", serviceName, "--yes")
	p.prints(from, []string{"automatic actions are paused for " + serviceName}, "--pass", pass("alice"), "pause", serviceName, "--for", "1m", "--yes")
	p.prints(from, nil, "--pass", pass("alice"), "resume", serviceName, "--yes")
	p.refused(from, 3, "requires the role admin, but alice (remote) has the role operate", "--pass", pass("alice"), "token", "create")
	events := p.prints(nodeB, nil, "events", "-n", "100")
	p.check(strings.Contains(wordsOf(events), "paused by alice (remote)"), "the events do not name the remote operator:\n%s", events)
	p.prints(nodeB, []string{"alice", "bob"}, "operator", "list")
	p.prints(nodeB, nil, "operator", "remove", "alice", "--yes")
	p.refused(from, 3, "alice", "--pass", pass("alice"), "status")
	p.prints(nodeB, nil, "operator", "remove", "bob", "--yes")
	p.stillThere(p.begin)
}
