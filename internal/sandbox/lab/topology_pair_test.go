package lab

import (
	"fmt"
	"testing"
	"time"
)

// reboots starts a host that is off with a new boot ID.
func (o *office) reboots(host string) {
	o.Helper()
	o.on(host)
	o.saves(host, "/root/boot_id", fmt.Sprintf("%08x-0000-4000-8000-000000000000\n", time.Now().Unix()))
	o.types(host, "mount --bind /root/boot_id /proc/sys/kernel/random/boot_id && systemctl start hanode")
}

func TestTopologiesTwoNodesWithoutAWitness(t *testing.T) {
	needsTopologies(t)
	d := &changingDB{office: openOffice(t, t.Context(), programs(t)), nodes: bothNodes}
	d.blocks = "process \"p\" {\n  start = [\"/bin/sh\", \"-c\", \"echo $$ > /srv/data/pid; exec sleep infinity\"]\n  ready = \"started\"\n}\n"
	inSync := func(host string) {
		d.sees(host, "hanode wait db --for in-sync --timeout 20s && echo synced-$? || hanode status", "synced-0", 2*siteWait)
	}
	movesToB := func() {
		inSync(nodeA)
		d.types(nodeA, "hanode switchover db --to b --yes")
		d.servesAll(nodeB)
		inSync(nodeB)
	}
	shows := func(host, words string) {
		d.sees(host, "hanode status | tr -s ' \n' ' '", words, siteWait)
	}
	d.types(nodeA, initParis)
	page := d.opens("Joining without ssh")
	page.left = page.left[:2] // the rest adds the witness
	page.rest()
	shows(nodeB, "b node")
	d.changesTo(nodeA, "", "data")
	movesToB()
	shows(nodeA, "pinned to b")

	t.Log("a dies; b writes and restarts its program")
	d.switchesOff(nodeA)
	d.servesAll(nodeB)
	d.types(nodeB, `p=$(cat /srv/data/pid) && rm /srv/data/pid && kill -9 "$p"`)
	d.sees(nodeB, "test -s /srv/data/pid && echo restarted-$?", "restarted-0", siteWait)
	shows(nodeB, "No quorum: a is unreachable. db is serving clients")

	t.Log("b reboots after it has written alone, and resumes when a is back")
	d.switchesOff(nodeB)
	d.reboots(nodeB)
	d.switchesOn(nodeA)
	d.servesAll(nodeB)
	inSync(nodeB)

	t.Log("b reboots while a is in sync, so a takes over")
	d.switchesOff(nodeB)
	shows(nodeA, "hanode force db --to a")
	d.reboots(nodeB)
	d.servesAll(nodeA)
	inSync(nodeA)

	t.Log("a dies while it is active")
	d.switchesOff(nodeA)
	d.sees(nodeB, "hanode recover --keep b --i-have-verified-off=a --yes && echo recovered-$? || sleep 5", "recovered-0", time.Minute+siteWait)
	d.servesAll(nodeB)
}
