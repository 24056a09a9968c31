package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/tier"
)

// disks are the rows h and j: the disk of a Raft log hangs, or is full.
func disks() []situation {
	return []situation{
		{name: "h: the disk of the witness, which leads, hangs for a while", play: func(p *play) {
			p.lead(witnessHost)
			p.hang(witnessHost)
			p.until("another leader", 30*time.Second, func() bool { l := p.ask(p.active).Cluster.Leader; return l != "" && l != witnessHost })
			p.orders(p.active)
			p.undisturbed(p.begin)
			p.check(strings.Contains(p.said(witnessHost), "alarm=store-stalled"), "the witness does not say that its disk hangs")
			p.quick(witnessHost)
			p.until("the witness takes part again", 30*time.Second, func() bool { return strings.Contains(p.said(witnessHost), "alarm=store-recovered") })
		}},
		{name: "h: the disk of the standby, which leads, hangs for a while", play: func(p *play) {
			p.lead(p.standby)
			p.hang(p.standby)
			p.until("another leader", 30*time.Second, func() bool { l := p.ask(p.active).Cluster.Leader; return l != "" && l != p.standby })
			p.alarmed(p.standby, "store-stalled", 30*time.Second)
			p.orders(p.active)
			p.undisturbed(p.begin)
			p.quick(p.standby)
			p.until("no alarm", 30*time.Second, func() bool { return p.ask(p.standby).alarm("store-stalled") == "" })
		}},
		{name: "h: the disk of the active, which leads, hangs for good", moves: true, play: func(p *play) {
			p.lead(p.active)
			p.hang(p.active)
			p.until("another leader", 30*time.Second, func() bool { l := p.ask(p.standby).Cluster.Leader; return l != "" && l != p.active })
			p.alarmed(p.active, "store-stalled", 30*time.Second)
			p.servedBy(p.standby, p.begin, 30*time.Second)
			f := p.view(p.begin, probe.Now())
			p.Logf("handed over, with a gap of %v", f.Gap)
			tier.AtMost(p, "the handover", f.Gap, still)
			ctx, cancel := context.WithTimeout(p.ctx, tier.Timeout(20*time.Second))
			defer cancel()
			_, err := p.host(p.active).Wait(ctx, p.daemons[p.active])
			p.must(err) // the daemon has ended
			p.Logf("the daemon has ended %v after its disk began to hang", probe.Now().Sub(p.begin))
			p.quick(p.active)
		}},
		{name: "j: the disk of the standby's Raft log is full", play: full},
	}
}

// hang lets every write to a host's Raft log take longer than the log waits.
func (p *play) hang(host string) {
	p.Helper()
	p.must(os.WriteFile(p.slowDisk(host), []byte("1s"), 0o644))
	p.begin = probe.Now()
}

func (p *play) quick(host string) {
	p.Helper()
	p.must(os.Remove(p.slowDisk(host)))
}

// sh runs a line of shell on a host.
func (p *play) sh(host, format string, args ...any) {
	p.Helper()
	_, err := p.shell(host, format, args...)
	p.must(err)
}

// shell runs a line of shell on a host, and says how it ended.
func (p *play) shell(host, format string, args ...any) (string, error) {
	p.Helper()
	line := fmt.Sprintf(format, args...)
	res, err := p.host(host).Exec(p.ctx, world.Cmd{Argv: []string{"/bin/sh", "-ec", line}, Env: p.env(host)})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("on %s: %s: status %d: %s", host, line, res.Exit, res.Stderr)
	}
	return string(res.Stdout), err
}

// full gives the Raft log of the standby a small file system of its own and fills it. The standby keeps committing, and its daemon can restart.
func full(p *play) {
	raft := filepath.Join(p.dataDir(p.standby), "raft")
	aside := filepath.Join(p.host(p.standby).Dir(), "raft-aside")
	p.killDaemon(p.standby)
	p.sh(p.standby, "rm -f %[1]s/ballast; cp -a %[1]s %[2]s; mount -t tmpfs -o size=80m,mode=0700 tmpfs %[1]s; cp -a %[2]s/. %[1]s; rm -r %[2]s", raft, aside)
	p.must(p.startDaemon(p.ctx, p.standby))
	p.must(p.waitProtected(p.ctx, protectedWithin))

	p.sh(p.standby, "rm %s/ballast; dd if=/dev/zero of=%[1]s/fill bs=64k 2>/dev/null || true", raft)
	for range 10 {
		p.orders(p.standby)
	}
	p.killDaemon(p.standby)
	p.must(p.startDaemon(p.ctx, p.standby))
	p.must(p.waitProtected(p.ctx, protectedWithin))
	p.orders(p.standby)
	p.stillThere(p.begin)

	p.sh(p.standby, "rm %s/fill", raft)
	p.killDaemon(p.standby)
	p.sh(p.standby, "rm -f %[1]s/ballast; cp -a %[1]s %[2]s; umount -l %[1]s; rm -r %[1]s; mv %[2]s %[1]s", raft, aside)
	p.must(p.startDaemon(p.ctx, p.standby))
}
