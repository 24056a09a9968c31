package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// lyon is a node of another cluster, and far is how long a frame is on its way there.
const (
	lyon = "c"
	far  = 50 * time.Millisecond
)

// TestThePageAboutTwoSites types the commands of docs/guides/sites.md and docs/troubleshooting/site-failures.md.
func TestThePageAboutTwoSites(t *testing.T) {
	o := twoOffices(t)
	o.linkRefusals()
	o.linksAndShares()
	o.opens("Check the state of the sites").rest()
	o.moveRefusals()
	o.movesAndReturns()
	o.forecastsSiteSwitchover()
	o.losesParis()
	o.getsParisBack()
	o.claims()
	o.endsLink()
}

// twoOffices are the clusters paris and lyon, not yet linked.
func twoOffices(t *testing.T) *office {
	t.Helper()
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.opensAt(lyon, "lyon")
	return o
}

const initParis = "./bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --site paris --start"

func (o *office) linksAndShares() {
	o.Helper()
	o.opens("Link two sites").rest()
	page := o.opens("Give a service a second site")
	page.next(1)
	o.types(nodeA, `printf 'cluster {\n  profile = "normal"\n}\n' >> db.hcl`) // a busy machine moves nothing
	page.rest()
	o.writes(o.dbActive(), "first")
	o.followed()
}

// opensAt makes one more machine, with a cluster of its own.
func (o *office) opensAt(name, site string) {
	o.Helper()
	there, err := o.world.AddLink(o.ctx)
	must(o.T, err)
	must(o.T, o.world.Join(o.ctx, world.Wire{B: there, Delay: far}))
	_, err = o.world.Add(o.ctx, world.Spec{Name: name, Nics: []world.Nic{{Link: there, Prefix: "10.0.0.14/24", MAC: "02:00:00:00:00:14"}}})
	must(o.T, err)
	o.furnish(name)
	must(o.T, os.MkdirAll(o.at(name, "/root/bin"), 0o755))
	must(o.T, copyFile(o.at(nodeA, "/root/bin/hanode"), o.at(name, "/root/bin/hanode")))
	o.types(name, "install bin/hanode /usr/bin/hanode && hanode init --name "+name+" --advertise 10.0.0.14 --cluster "+site+" --site "+site+" --unit && systemctl enable --now hanode")
	o.sees(name, "hanode status", site, 20*time.Second)
	o.Cleanup(func() {
		if o.Failed() {
			o.Logf("hanode on %s: %s", name, o.world.Host(name).Tail("hanode", 4000))
		}
	})
}

// sites is what a node says of other sites.
func (o *office) sites(host string) (st api.SiteStatus) {
	o.Helper()
	out, _ := o.sh(host, "hanode site status --json")
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		o.Logf("site status on %s: %s", host, out)
	}
	return st
}

// until waits for a condition.
func (o *office) until(what string, within time.Duration, yes func() bool) {
	o.Helper()
	for end := time.Now().Add(within); !yes(); {
		if time.Now().After(end) {
			a, _ := o.sh(nodeA, "hanode site status")
			c, _ := o.sh(lyon, "hanode site status")
			o.Fatalf("not within %v: %s\n%s\n%s", within, what, a, c)
		}
		must(o.T, sleep(o.ctx, 100*time.Millisecond))
	}
}

// siteWait bounds each wait of these tests.
const siteWait = 90 * time.Second

// followed waits until both sites say that every copy follows, and is young.
func (o *office) followed() {
	o.Helper()
	follows := func(host string) bool {
		copies := o.sites(host).Copies
		return len(copies) > 0 && !slices.ContainsFunc(copies, func(k api.SiteCopy) bool {
			return k.State != "follows" || k.Unable != "" || k.AgeMs < 0 || k.AgeMs.D() > 5*time.Second
		})
	}
	o.until("the copies follow, and both sites say so", siteWait, func() bool { return follows(nodeA) && follows(lyon) })
}

// dbActive is the node of paris that serves db.
func (o *office) dbActive() string {
	o.Helper()
	var out api.Outcome
	must(o.T, json.Unmarshal([]byte(o.types(nodeA, "hanode wait db --for active --json 2> /dev/null")), &out))
	return out.To
}

// writes makes a durable file in the volume of db, whose content is its name.
func (o *office) writes(host, name string) {
	o.Helper()
	o.types(host, fmt.Sprintf("echo %[1]s > /srv/db/%[1]s && sync /srv/db/%[1]s", name))
}

// servedAt checks that the site of a node answers with these files at its address.
func (o *office) servedAt(host string, files ...string) {
	o.Helper()
	addr := map[bool]string{false: "10.0.0.51", true: "10.0.0.61"}[host == lyon]
	for _, name := range files {
		o.sees(host, "curl -sf --max-time 5 http://"+addr+":8081/"+name, name, siteWait)
	}
}

// tells checks the status and the words of a command.
func (o *office) tells(host, line string, status int, words string) {
	o.Helper()
	if out, exit := o.sh(host, line); exit != status || !strings.Contains(strings.Join(strings.Fields(out), " "), words) {
		o.Errorf("on %s, %.90s: status %d, want %d and %q:\n%s", host, line, exit, status, words, out)
	}
}

func (o *office) tokenFor(host, line string) string {
	o.Helper()
	out, _ := o.sh(host, line)
	return tokenRE.FindString(out)
}

func (o *office) cutsLine(cut bool) {
	o.Helper()
	must(o.T, o.world.Join(o.ctx, world.Wire{B: 1, Delay: far, Cut: cut}))
}

func (o *office) switchesOff(hosts ...string) {
	o.Helper()
	for _, h := range hosts {
		must(o.T, o.world.Host(h).Die(o.ctx))
	}
}

func (o *office) switchesOn(hosts ...string) {
	o.Helper()
	for _, h := range hosts {
		(&reader{office: o}).boots(h)
	}
}

func (o *office) linkRefusals() {
	const join = "hanode site join --token "
	invitation := o.tokenFor(nodeA, "hanode site invite lyon")
	o.tells(nodeA, "hanode site invite paris", api.ExitRefused, "this site is named paris")
	o.tells(lyon, join+"hn1-x", api.ExitRefused, "damaged")
	o.tells(lyon, join+o.tokenFor(nodeA, "hanode token create"), api.ExitRefused, "a join token for a node, not a site token")
	o.tells(lyon, join+o.tokenFor(nodeA, "hanode site invite oslo"), api.ExitRefused, "the token was issued for site oslo, but this site is named lyon")
	o.tells(nodeA, join+invitation, api.ExitRefused, "created by this node's own cluster")
	o.tells(lyon, "hanode join --data /root/x --name d --advertise 10.0.0.14:7500 --token "+invitation, api.ExitRefused, "this is a site token")
	o.tells(nodeA, "hanode site remove oslo --yes", api.ExitUsage, "site oslo is not linked")
}

// changedSpec is a command line that applies the spec in force with one change.
func changedSpec(sed string) string {
	return "hanode spec show | sed '" + sed + "' > x.hcl && hanode apply x.hcl"
}

const (
	deleteDB      = `printf 'cluster {\n  profile = "normal"\n}\n' > none.hcl && hanode apply --remove db --yes none.hcl`
	withoutRemote = `/remote "lyon"/,/}/d; /10.0.0.61/d`
)

func (o *office) moveRefusals() {
	automatic := func(loss string) string {
		return changedSpec(`/^service "db"/a site_failover = "automatic"\nmax_loss = "` + loss + `"`)
	}
	o.tells(lyon, "hanode site join --token "+o.tokenFor(nodeA, "hanode site invite lyon"), api.ExitRefused, "already linked with paris")
	o.tells(lyon, "hanode site remove paris --yes", api.ExitRefused, "db is still configured for both sites")
	o.tells(nodeA, "hanode site remove lyon --gone-for-good --yes", api.ExitRefused, "lyon is still reachable")
	o.tells(nodeA, deleteDB, api.ExitRefused, "remove its remote block first")
	o.tells(nodeA, automatic("10s"), api.ExitUsage, "automatic site failover requires an arbiter")
	o.tells(nodeA, automatic("2s"), api.ExitUsage, "is too short to be guaranteed")
	o.tells(nodeA, changedSpec("s/lyon/oslo/"), api.ExitUsage, `site "oslo"`)
	o.tells(nodeA, changedSpec("s/10.0.0.61/10.9.0.61/"), api.ExitUsage, "10.9.0.61") // only lyon can know that
	o.tells(lyon, changedSpec("s/30s/40s/"), api.ExitRefused, "apply the change on a node at paris")
	o.tells(nodeA, "hanode site switchover db --to oslo", api.ExitUsage, "oslo is not a site of db; choose paris or lyon")
	o.tells(nodeA, "hanode volume verify db --node c", api.ExitRefused, "only replicas at the site that owns the service can be verified")
	o.tells(nodeA, "hanode site switchover mail", api.ExitUsage, "there is no service mail")
	o.tells(nodeA, "hanode site failover db --to lyon --yes", api.ExitRefused, "run it on a node at lyon")
	o.tells(lyon, "hanode site failover db --i-have-verified-off=paris --yes", api.ExitRefused, "paris is not powered off")
	o.tells(lyon, "hanode site failover db --i-have-verified-off=oslo --yes", api.ExitUsage, "the other site of db is paris")
	for _, order := range []string{"site claim db", "switchover db", "service stop db", "approve db", "force db --to c --accept-loss"} {
		o.tells(lyon, "hanode "+order+" --yes", api.ExitRefused, "paris owns the service")
	}
	o.types(lyon, `printf 'cluster {\n  profile = "normal"\n}\n' > own.hcl && hanode apply own.hcl`)
	o.tells(lyon, "hanode spec show", api.ExitDone, `service "db"`)
	if out, _ := o.sh(lyon, "hanode alarm list"); strings.Contains(out, "down") {
		o.Errorf("a service that is away raises an alarm:\n%s", out)
	}
}

func (o *office) movesAndReturns() {
	page := o.opens("Move a service to the other site")
	o.Log(page.next(1))
	o.writes(o.dbActive(), "last")
	o.Log(page.next(1))
	o.servedAt(lyon, "first", "last")
	if _, exit := o.sh(nodeA, "touch /srv/db/stale"); exit == 0 {
		o.Error("paris takes a write after the move")
	}
	o.Log(page.next(1))
	o.tells(lyon, "hanode explain db", api.ExitDone, "root moved db from paris to lyon")
	o.types(lyon, changedSpec("s/30s/40s/"))
	o.sees(nodeA, "hanode spec show", "40s", siteWait)
	o.writes(lyon, "there")
	o.followed()
	o.Log(page.rest())
	o.servedAt(nodeA, "there")
	if out := o.types(nodeA, "hanode status --json || true"); !strings.Contains(out, `"spec_version":2,`) {
		o.Errorf("the nodes of paris have copied one change more than once:\n%s", out)
	}
	o.followed()
}

// losesParis cuts the line, so that paris alone has a write, and then ends paris.
func (o *office) losesParis() {
	active := o.dbActive()
	o.cutsLine(true)
	o.writes(active, "lost")
	acknowledged := time.Now()
	o.switchesOff(nodeA, nodeB, witnessHost)
	o.tells(lyon, "hanode site failover db --yes", api.ExitRefused, "you have not confirmed that paris is powered off")
	var plan api.Plan
	lost := time.Since(acknowledged)
	must(o.T, json.Unmarshal([]byte(o.types(lyon, "hanode site failover db --plan --json 2> /dev/null")), &plan))
	if stated := plan.Risk.AgeMs.D(); stated < lost {
		o.Errorf("the stated loss is %v, and a write of %v ago is missing", stated, lost)
	}
	o.Log(o.sees(lyon, "hanode status", "Site paris is unreachable", siteWait))
	o.sees(lyon, "hanode status", api.ReasonSiteSilent, siteWait)
	page := o.opens("A site is lost")
	o.Log(page.next(1), page.next(1), page.rest())
	o.tells(lyon, "hanode explain db", api.ExitDone, "root declared paris powered off")
	o.writes(lyon, "after")
	o.servedAt(lyon, "there", "after")
}

func (o *office) getsParisBack() {
	o.cutsLine(false) // not earlier: the wire drops a frame at its far end
	o.switchesOn(witnessHost, nodeA, nodeB)
	o.until("lyon lists what paris has set aside", siteWait, func() bool { return len(o.sites(lyon).SetAside) > 0 })
	o.followed()
	o.sees(lyon, "hanode explain db --json", " at paris: ", siteWait)
	page := o.opens("The lost site returns")
	o.Log(page.next(1), page.next(1), page.rest())
	o.servedAt(nodeA, "first", "after")
	o.types(nodeA, "hanode wait db --for protected")
	o.tells(o.dbActive(), "cat /srv/db/lost", 1, "No such file")
}

func (o *office) claims() {
	o.switchesOff(lyon, nodeA, nodeB, witnessHost)
	o.switchesOn(witnessHost, nodeA, nodeB)
	o.sees(nodeA, "hanode status", "quorum 3/3", siteWait)
	o.Log(o.sees(nodeA, "hanode site status", api.SiteUnconfirmed, siteWait))
	o.tells(nodeA, "hanode site claim db --yes", api.ExitRefused, "you have not confirmed that lyon is powered off")
	o.Log(o.opens("Both sites were off").rest())
	o.servedAt(nodeA, "after")
	o.switchesOn(lyon)
	o.followed()
}

func (o *office) endsLink() {
	page := o.opens("Unlink the sites")
	page.edits(nodeA, `sed -i -e '/remote "lyon"/,/}/d' -e /10.0.0.61/d "$1"`)
	page.rest()
	o.until("lyon has deleted the service", siteWait, func() bool { st := o.sites(lyon); return st.Site != "" && len(st.Services) == 0 })
	for _, h := range []string{nodeA, nodeB, lyon} {
		o.sees(h, "hanode site status", "is not linked to another site", siteWait)
	}
	o.servedAt(nodeA, "after")
}
