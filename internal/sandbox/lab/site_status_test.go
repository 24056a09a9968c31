package lab

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// dbStatus is what status on a host says about db.
func (o *office) dbStatus(host string) (db api.Service) {
	o.Helper()
	var st api.Status
	out, _ := o.sh(host, "hanode status --json 2> /dev/null")
	if json.Unmarshal([]byte(out), &st) == nil && st.Service("db") != nil {
		db = *st.Service("db")
	}
	return db
}

// degradedFor waits until status on a host gives a reason why db is not protected.
func (o *office) degradedFor(host, reason string) {
	o.Helper()
	o.until(host+" reports "+reason, siteWait, func() bool {
		db := o.dbStatus(host)
		return db.Protection == api.Degraded && slices.Contains(db.ProtectionReasons, reason)
	})
}

// runsRemedy waits until status on each host names a command that begins with want, and runs it.
func (o *office) runsRemedy(want string, hosts ...string) {
	o.Helper()
	var r *api.Remedy
	for _, host := range hosts {
		o.until(host+" names "+want, siteWait, func() bool {
			r = o.dbStatus(host).Remedy
			return r != nil && strings.HasPrefix(r.Line(), want)
		})
		o.Log(o.sees(host, "hanode status", r.Line(), siteWait))
	}
	o.types(r.Node, r.Line()+" --yes")
}

func TestAPortConflictAtTheSecondSiteEndsProtection(t *testing.T) {
	o := twoOffices(t)
	o.linksAndShares()
	for _, host := range []string{nodeA, nodeB, lyon} {
		o.types(host, `echo 'use IO::Socket::INET; $s = IO::Socket::INET->new(LocalPort => 7051, Listen => 5) or die; sleep' > /srv/listen.pl`)
	}
	o.types(nodeA, changedSpec(`/^service "db"/a process "listener" { start = ["/usr/bin/perl", "/srv/listen.pl"] }`))
	o.until("lyon has been told the port", siteWait, func() bool {
		return slices.ContainsFunc(o.sites(lyon).Services, func(v api.SiteService) bool {
			return v.Serving != nil && strings.Contains(strings.Join(v.Serving.Listens, " "), ":7051")
		})
	})
	o.types(lyon, "hanode wait db --for protected --timeout 90s")
	o.types(lyon, "setsid perl /srv/listen.pl >/dev/null 2>&1 & echo $! > rival")
	began := time.Now()
	o.degradedFor(nodeA, api.ReasonRemoteUnable)
	t.Log("degraded after", time.Since(began))
	o.sees(nodeA, "hanode alarm list", "at lyon is not ready", siteWait)
	took := time.Since(began)
	if t.Log("alarm after", took); took > 15*time.Second {
		t.Error("the conflict was not reported within 15 s")
	}
	o.types(lyon, "kill $(cat rival)")
	o.types(nodeA, "hanode wait db --for protected --timeout 90s")
}

func TestStatusComparesTheSitesAndReportsARevertedSpecChange(t *testing.T) {
	o := twoOffices(t)
	o.linksAndShares()
	for host, text := range map[string]string{nodeA: "one", nodeB: "one", lyon: "two"} {
		o.types(host, "echo "+text+" > /root/db.conf")
	}
	sameFiles := changedSpec(`/^service "db"/a same_files = ["/root/db.conf"]`)
	o.tells(nodeA, sameFiles, api.ExitUsage, "/root/db.conf differs between nodes")
	o.types(lyon, "echo one > /root/db.conf")
	o.types(nodeA, sameFiles)
	o.sees(lyon, "hanode spec show", "db.conf", siteWait)
	o.types(lyon, "hanode wait db --for protected --timeout 90s")

	epoch := o.dbStatus(nodeA).Epoch
	o.types(lyon, "echo two > /root/db.conf")
	o.tells(nodeA, "hanode site switchover db", api.ExitRefused, "db might fail to start at lyon: /root/db.conf differs between nodes")
	if now := o.dbStatus(nodeA); now.Epoch != epoch || now.State != api.StateActive {
		t.Errorf("the refused move has interrupted db: %+v", now)
	}
	o.degradedFor(nodeA, api.ReasonRemoteDiffers)
	o.sees(lyon, "hanode alarm list", "site-differs", siteWait)

	o.cutsLine(true)
	o.degradedFor(nodeA, api.ReasonRemoteUnreachable)
	o.types(nodeA, "hanode wait db --for locally-protected --timeout 90s")
	o.tells(nodeA, "hanode wait db --for remote-in-sync --timeout 1s", api.ExitTimeout, "remote-in-sync")
	o.tells(nodeA, changedSpec("s/30s/45s/"), api.ExitDone, "its older service block replaces this change")
	o.switchesOff(nodeA, nodeB, witnessHost)
	o.runsRemedy("hanode site failover db", lyon)
	o.servedAt(lyon, "first")

	o.cutsLine(false)
	o.switchesOn(witnessHost, nodeA, nodeB)
	o.Log(o.sees(nodeA, "hanode alarm list", "spec-reverted", siteWait))
	o.tells(nodeA, "hanode alarm list", api.ExitDone, "in spec version 3 never reached lyon")
	o.tells(nodeA, "hanode spec show 3", api.ExitDone, "45s")
}

// outlivesTheActive leaves b, which has missed a write, as the only node of paris.
func (o *office) outlivesTheActive(beforeTheLoss func()) {
	o.Helper()
	o.types(nodeA, "hanode wait db --for protected --timeout 90s && (hanode switchover db --to a --yes; hanode wait db --for protected --timeout 90s)")
	o.switchesOff(nodeB)
	o.writes(nodeA, "second")
	beforeTheLoss()
	o.switchesOff(nodeA)
	o.switchesOn(nodeB)
}

func TestStatusNamesACommandThatStartsTheService(t *testing.T) {
	onlyForTroubles(t)
	t.Run("the other site has more", func(t *testing.T) {
		o := twoOffices(t)
		o.linksAndShares()
		o.outlivesTheActive(func() { o.sees(lyon, "cat /srv/db/second", "second", siteWait) })
		o.runsRemedy("hanode site switchover db --to lyon", nodeB, lyon)
		o.servedAt(lyon, "first", "second")
	})
	t.Run("the other site is off", func(t *testing.T) {
		o := twoOffices(t)
		o.linksAndShares()
		o.types(nodeA, changedSpec(`/^service "db"/a failover = "manual"`)+" && hanode wait db --for remote-in-sync")
		o.until("b is in sync", siteWait, func() bool { return len(o.dbStatus(nodeA).InSync) == 2 })
		o.switchesOff(nodeA)
		o.runsRemedy("hanode failover db", nodeB, lyon)
		o.servedAt(nodeB, "first")
		o.switchesOn(nodeA)
		o.types(nodeB, changedSpec(`/failover = "manual"/d`))
		o.outlivesTheActive(func() {})
		o.until("b has reached lyon", siteWait, func() bool { return o.dbStatus(nodeB).Remedy != nil })
		o.switchesOff(lyon)
		o.runsRemedy("hanode force db --to b", nodeB)
		o.servedAt(nodeB, "first")
	})
}
