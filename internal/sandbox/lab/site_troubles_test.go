package lab

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// TestOrdersBetweenSitesInTrouble gives the orders of docs/guides/sites.md when something is wrong.
func TestOrdersBetweenSitesInTrouble(t *testing.T) {
	onlyForTroubles(t)
	for name, troubles := range map[string][]func(*office){
		"moves":  {(*office).cutDuringAMove, (*office).failsAtLyon, (*office).movesAStoppedService, (*office).movesAll, (*office).slowLine},
		"losses": {(*office).falseDeclaration, (*office).buildsParisAnew, (*office).parisIsGoneForGood},
		"nodes":  {(*office).forgetsANode, (*office).rebuildsANode, (*office).activeDiesDuringAMove, (*office).recoversParis},
		"names":  {(*office).deletesDB, (*office).lyonHasTheName, (*office).bothShareOneName},
	} {
		t.Run(name, func(t *testing.T) {
			o := twoOffices(t)
			o.linksAndShares()
			for _, trouble := range troubles {
				trouble(o)
			}
		})
	}
}

// hooks gives db a hook that runs a line of the shell.
func (o *office) hooks(at, script string) {
	o.Helper()
	o.types(nodeA, changedSpec(fmt.Sprintf(`/^service "db"/a hook %q {\nat = %[1]q\nexec = ["/bin/sh", "-c", %q]\ntimeout = "60s"\n}`, at, script)))
	o.followed()
}

// cutDuringAMove cuts the line while the service stops, so that its last write cannot reach lyon.
func (o *office) cutDuringAMove() {
	o.beginsAMove()
	o.tells(nodeB, "hanode site switchover db", api.ExitRefused, "a move to lyon is already in progress")
	o.cutsLine(true)
	o.types(nodeA, "rm hold")
	o.Log(o.sees(nodeA, "cat moved", "paris keeps the service", siteWait))
	o.servedAt(nodeA, "final")
	o.Log(o.types(nodeA, "hanode explain db"))
	o.tells(nodeA, "hanode site switchover db", api.ExitRefused, "lyon is unreachable")
	o.tells(nodeA, changedSpec("s/30s/45s/"), api.ExitDone, "cannot validate the change at lyon")
	o.sees(lyon, "hanode alarm list", "site-lost", siteWait)
	o.sees(nodeA, "hanode alarm list", "site-silent", siteWait)
	o.cutsLine(false)
	o.sees(lyon, "hanode spec show", "45s", siteWait)
	o.followed()
}

func (o *office) failsAtLyon() {
	o.hooks("before-start", "test ! -e /root/broken")
	o.types(lyon, "touch broken")
	o.tells(nodeB, "hanode site switchover db", api.ExitFailed, "failed and was rolled back")
	o.types(lyon, "rm broken")
	o.servedAt(nodeA, "final")
	o.followed()
}

func (o *office) movesAStoppedService() {
	o.types(nodeA, "hanode service stop db")
	o.types(nodeA, "hanode site switchover db")
	o.servedAt(lyon, "final")
	o.tells(lyon, "hanode site failback db", api.ExitRefused, "the service is stopped at its site")
	o.types(nodeA, "hanode service start db && hanode site failback db")
}

// movesAll shares a service of lyon too.
func (o *office) movesAll() {
	o.types(lyon, `printf 'service "mail" {\nnodes = ["c"]\nvolume "data" { path = "/srv/mail" }\nremote "paris" {}\n}\n' > mail.hcl && hanode apply mail.hcl`)
	o.types(lyon, "hanode wait mail --for active && echo letter > /srv/mail/box")
	o.sees(nodeA, "hanode status", "away (lyon)", siteWait)
	for _, x := range []struct{ order, holders string }{{"switchover --all --to paris", "paris paris"}, {"switchover --all --to lyon", "lyon lyon"}, {"failback --all", "paris lyon"}} {
		o.followed()
		o.Log(o.types(nodeB, "hanode site "+x.order+" --plan"), o.types(nodeB, "hanode site "+x.order))
		if s := o.sites(lyon).Services; len(s) != 2 || s[0].Holder+" "+s[1].Holder != x.holders {
			o.Errorf("after %s: %+v", x.order, s)
		}
	}
	o.tells(lyon, "cat /srv/mail/box", 0, "letter")
}

func (o *office) slowLine() {
	o.types(nodeA, changedSpec(`/max_lag/a max_rate = "128KiB"`))
	o.followed()
	o.types(nodeA, "for i in $(seq 600); do head -c 100000 /dev/urandom >> /srv/db/big; sleep 0.1; done > /dev/null 2>&1 < /dev/null &")
	o.Log(o.sees(nodeA, "hanode site status | tr -s '[:space:]' ' '", "the WAN link is too slow", siteWait))
	o.tells(nodeA, "hanode site switchover db", api.ExitRefused, "iB/s, but the link transfers")
	o.tells(nodeB, changedSpec("s/128KiB/100KiB/"), api.ExitUsage, "max_rate allows only 100KiB/s")
	o.servedAt(nodeA, "first")
}

// falseDeclaration lets both sites serve. paris stops at the first contact.
func (o *office) falseDeclaration() {
	o.cutsLine(true)
	o.types(lyon, "hanode site failover db --i-have-verified-off=paris")
	o.writes(nodeA, "ours")
	o.writes(lyon, "theirs")
	o.cutsLine(false)
	o.Log(o.sees(nodeA, "hanode status", "away (lyon)", siteWait))
	o.sees(nodeA, "hanode site status", "divergent writes on a", siteWait)
	o.sees(nodeA, "grep -c theirs /srv/db/theirs", "1", siteWait)
	o.tells(nodeA, "hanode explain db", api.ExitDone, "db was taken over by site lyon")
	o.followed()
	o.sees(nodeA, "curl -s --unix-socket /run/hanode/hanode.sock http://localhost/metrics", `hanode_site_copy_age_seconds{service="db"}`, siteWait)
}

// buildsParisAnew empties the machines of paris while lyon holds db. Node b joins after the link.
func (o *office) buildsParisAnew() {
	o.switchesOff(nodeA, nodeB, witnessHost)
	for _, h := range []string{nodeA, nodeB, witnessHost} {
		for _, dir := range []string{"/var/lib/hanode", "/var/lib/hanode-witness", "/srv/.hanode-db"} {
			must(o.T, os.RemoveAll(o.at(h, dir)))
		}
		o.on(h)
	}
	o.types(lyon, "hanode site remove paris")
	o.types(lyon, changedSpec("s/30s/50s/"))
	o.types(nodeA, initParis)
	o.opens("Link two sites").rest()
	o.opens("Joining without ssh").rest()
	o.until("b is linked", siteWait, func() bool { return len(o.sites(lyon).Copies) == 2 })
	o.followed()
	o.types(nodeA, "hanode site failback db")
	o.servedAt(nodeA, "first", "theirs")
}

// beginsAMove orders a move whose stop lasts until /root/hold is removed, and then writes a file.
func (o *office) beginsAMove() {
	o.hooks("before-stop", "touch /root/stopping; while [ -e /root/hold ]; do sleep 0.1; done; echo final > /srv/db/final; true")
	o.types(nodeA, "touch hold; rm -f stopping; hanode site switchover db > moved 2>&1 < /dev/null &")
	o.sees(nodeA, "ls", "stopping", siteWait)
}

func (o *office) forgetsANode() {
	o.types(lyon, "hanode site remove paris --guest b")
	o.until("b is linked anew", siteWait, func() bool {
		return slices.ContainsFunc(o.sites(lyon).Links, func(l api.SiteLink) bool { return l.Guest == nodeB && l.State == "connected" })
	})
}

// rebuildsANode replaces b with an empty machine. It must receive data from lyon without a command there.
func (o *office) rebuildsANode() {
	o.switchesOff(nodeB)
	for _, dir := range []string{"/var/lib/hanode", "/srv/.hanode-db"} {
		must(o.T, os.RemoveAll(o.at(nodeB, dir)))
	}
	o.on(nodeB)
	o.token = tokenRE.FindString(o.sees(nodeA, "hanode member replace b --yes", "hn1-", siteWait))
	o.types(nodeB, "hanode join --token TOKEN --name b --advertise 10.0.0.12 --unit && systemctl enable --now hanode")
	o.protects("db")
	o.followed()
	o.types(nodeA, "hanode site switchover db")
	o.writes(lyon, "rebuilt")
	o.sees(nodeB, "ls /srv/db", "rebuilt", siteWait)
	o.types(nodeA, "hanode site failback db")
	o.sees(nodeB, "hanode switchover db --to a --yes; hanode status db", "PROTECTED", siteWait)
	o.followed()
}

// activeDiesDuringAMove ends the node that carries the order out.
func (o *office) activeDiesDuringAMove() {
	o.beginsAMove()
	o.switchesOff(nodeA)
	began := time.Now()
	o.servedAt(nodeB, "first")
	o.Logf("b serves after %v", time.Since(began))
}

// recoversParis makes a new cluster of b alone, and links that with lyon.
func (o *office) recoversParis() {
	o.writes(nodeB, "alone")
	o.switchesOff(witnessHost)
	o.Log(o.sees(nodeB, "sleep 2; hanode recover --keep b --i-have-verified-off=a,w --yes && echo forked-$?", "forked-0", 2*siteWait))
	o.Log(o.sees(nodeB, "hanode status", "quorum 1/1", siteWait), o.types(nodeB, "hanode site status"))
	o.types(lyon, "hanode site remove paris")
	o.types(nodeB, "hanode site invite lyon")
	o.types(lyon, "hanode site join --token TOKEN")
	o.servedAt(nodeB, "alone")
	o.types(nodeB, "hanode site switchover db")
	o.servedAt(lyon, "alone")
}

// parisIsGoneForGood makes db a service of lyon alone. The end of the link does not do that: paris still
// has the service. Only after a person's word does lyon start it without asking anybody.
func (o *office) parisIsGoneForGood() {
	o.followed()
	o.switchesOff(nodeA, nodeB, witnessHost)
	o.types(lyon, "hanode site failover --all --i-have-verified-off=paris")
	o.tells(lyon, "hanode site remove paris --gone-for-good --yes", api.ExitRefused, "first remove its remote block")
	o.types(lyon, "hanode site remove paris")
	o.types(lyon, changedSpec(`s/"a", "b"/"c"/; /remote "lyon"/,/}/d; /10.0.0.51/d`))
	o.sees(lyon, "hanode site status", "hanode site remove paris --plan", siteWait)
	o.types(lyon, "systemctl restart hanode")
	o.sees(lyon, "hanode site status", api.SiteUnconfirmed, siteWait)
	o.tells(lyon, "hanode site remove paris --gone-for-good --yes", api.ExitRefused, "hanode site claim db")
	o.types(lyon, "hanode site claim db --i-have-verified-off=paris")
	o.tells(lyon, "hanode site remove paris --yes", api.ExitDone, "--permanently")
	o.tells(lyon, "hanode site remove paris --gone-for-good --plan", api.ExitDone, "if paris comes back before it is wiped")
	o.types(lyon, "hanode site remove paris --gone-for-good --yes")
	o.sees(lyon, "hanode site status", "is not linked to another site", siteWait)
	o.types(lyon, "systemctl restart hanode")
	o.servedAt(lyon, "theirs")
}

// deletesDB is refused for as long as lyon may take the service over, and not a moment longer (T14).
func (o *office) deletesDB() {
	o.cutsLine(true)
	o.types(nodeA, changedSpec(withoutRemote))
	o.tells(nodeA, deleteDB, api.ExitRefused, "which lyon may still take over")
	o.types(nodeA, "hanode apply db.hcl")
	o.cutsLine(false)
	o.followed()
	o.types(nodeA, changedSpec(withoutRemote)+" && "+deleteDB)
	o.until("lyon has deleted the service", siteWait, func() bool { st := o.sites(lyon); return st.Site != "" && len(st.Services) == 0 })
}

// lyonHasTheName lets paris share a name that is taken at lyon, while lyon cannot say so. paris gets out of that alone.
func (o *office) lyonHasTheName() {
	const own = `printf 'service "mail" {\n nodes = ["c"]\n process "p" { start = ["/bin/sleep", "1000"] }\n}\n' | cat none.hcl - > mail.hcl && hanode apply mail.hcl`
	o.types(lyon, `printf 'cluster {\n  profile = "normal"\n}\n' > none.hcl && `+own)
	o.cutsLine(true)
	o.types(nodeA, `sed 's/"db"/"mail"/; s,/srv/db,/srv/mail,' db.hcl > mail.hcl && hanode apply mail.hcl`)
	o.cutsLine(false)
	o.types(nodeA, changedSpec(withoutRemote))
	o.until("the ticket of mail has ended", siteWait, func() bool { st := o.sites(nodeA); return st.Site != "" && len(st.Services) == 0 })
}

// bothShareOneName gives each site a service that names the other one, while the line is cut. Neither follows, and either can be deleted.
func (o *office) bothShareOneName() {
	o.cutsLine(true)
	o.types(nodeA, `sed 's/"db"/"news"/; s,/srv/db,/srv/news,; /vip/d' db.hcl > news.hcl && hanode apply --remove mail --yes news.hcl`)
	news, _ := o.sh(nodeA, `sed 's/"a", "b"/"c"/; s/lyon/paris/' news.hcl`)
	must(o.T, os.WriteFile(o.at(lyon, "/root/news.hcl"), []byte(news), 0o644))
	o.types(lyon, "hanode apply --remove mail --yes news.hcl")
	o.cutsLine(false)
	o.sees(lyon, "hanode apply --remove news --yes none.hcl && echo deleted-$?", "deleted-0", siteWait)
}
