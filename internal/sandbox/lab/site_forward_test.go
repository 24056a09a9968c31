package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// lyon has a second node and a witness in these tests, so it keeps its quorum when c dies.
const (
	lyonStandby = "d"
	lyonWitness = "v"
)

// slowLink keeps each step of a move open for long enough to inject a fault in it.
const slowLink = 300 * time.Millisecond

// moveSteps are the steps of a planned move from a to c. Each begins when a node reports a text.
var moveSteps = []struct{ name, host, reports string }{
	{"stopping", nodeA, `"state":"moving"`},
	{"released", nodeA, `"name":"db","state":"away"`},
	{"taken", lyon, `"state":"unconfirmed"`},
	{"granted", lyon, `"last_active":"c"`},
}

// TestASiteMoveAlwaysHasAWayForward loses each participant at each step of a move. The service must
// then start without an operator, or by the command that the product names.
func TestASiteMoveAlwaysHasAWayForward(t *testing.T) {
	onlyForTroubles(t)
	for _, victim := range []string{lyon, nodeA, "link"} {
		t.Run(victim, func(t *testing.T) {
			o := twoFullSites(t)
			o.hooks("before-stop", "while [ -e /root/hold ]; do sleep 0.05; done; [ ! -s /root/last ] || cat /root/last > /srv/db/$(cat /root/last); rm -f /root/last")
			for _, step := range moveSteps {
				o.losesDuringAMove(victim, step.name, step.host, step.reports)
			}
		})
	}
}

func (o *office) losesDuringAMove(victim, step, host, reports string) {
	o.Logf("%s is lost at the step %q", victim, step)
	o.writes(nodeA, "before-"+step)
	kept := []string{"first", "before-" + step}
	must(o.T, o.world.Join(o.ctx, world.Wire{B: 1, Delay: slowLink}))
	o.types(nodeA, "touch hold; echo last-"+step+" > last; hanode site switchover db > moved 2>&1 < /dev/null &")
	o.awaitsReport(nodeA, moveSteps[0].reports)
	if step != "stopping" {
		o.types(nodeA, "rm hold")
		o.awaitsReport(host, reports)
		kept = append(kept, "last-"+step)
	}
	var off []string
	if victim == "link" {
		o.cutsLine(true)
	} else {
		o.switchesOff(victim)
		o.cutsLine(false)
		off = append(off, victim)
	}
	if victim != nodeA {
		o.types(nodeA, "rm -f hold")
	}
	active, remedies := o.goesForward(off...)
	for _, r := range remedies {
		if r.CanLoseData && (victim == lyon || step != "granted") {
			o.Errorf("every write is on a running node, and the remedy can lose data: %s", r.Line())
		}
	}
	o.hasFiles(active, kept...)
	o.cutsLine(false)
	o.switchesOn(off...)
	o.returnsToA()
}

// TestASiteThatAnswersButCannotServePassesTheServiceOn needs no node of that site to be switched off.
func TestASiteThatAnswersButCannotServePassesTheServiceOn(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()

	// The standby misses a write, and then the active dies.
	o.switchesOff(nodeB)
	o.writes(nodeA, "missed")
	o.sees(lyon, "grep -q missed /srv/db/missed && echo found-$?", "found-0", siteWait)
	o.switchesOff(nodeA)
	o.switchesOn(nodeB)
	o.sees(nodeB, "hanode status", "quorum 2/3", siteWait)
	o.sees(lyon, "hanode site switchover db", "--accept-loss", siteWait)
	o.tells(nodeB, "hanode site switchover db --accept-loss --plan", api.ExitDone, "acknowledged after")
	o.goesForwardBy("hanode site switchover db --to lyon --accept-loss", nodeA)
	o.servedAt(lyon, "missed")
	o.tells(lyon, "hanode explain db", api.ExitDone, "at most the last")
	o.switchesOn(nodeA)
	o.followed()

	// The only node of lyon loses its data disk.
	o.writes(lyon, "newer")
	o.sees(nodeA, "grep -q newer /srv/db/newer && echo found-$?", "found-0", siteWait)
	o.switchesOff(lyon)
	must(o.T, os.RemoveAll(o.at(lyon, "/srv/.hanode-db")))
	o.switchesOn(lyon)
	o.goesForwardBy("hanode site switchover db --to paris --accept-loss")
	o.servedAt(nodeA, "missed", "newer")
}

// TestASiteOfOneNodeHasAWayForwardAfterADisaster restarts that node, and then loses it.
func TestASiteOfOneNodeHasAWayForwardAfterADisaster(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()
	paris := []string{witnessHost, nodeA, nodeB}
	o.switchesOff(paris...)
	o.goesForwardBy("hanode site failover db --i-have-verified-off=paris", paris...)
	o.types(lyon, "systemctl restart hanode")
	o.goesForwardBy("hanode site claim db --i-have-verified-off=paris", paris...)
	o.switchesOff(lyon)
	o.switchesOn(paris...)
	o.goesForwardBy("hanode site claim db --i-have-verified-off=lyon", lyon)
	o.servedAt(nodeA, "first")
}

// TestADeclarationIsRefusedWhileAnotherNodeHearsTheSite isolates only c from paris.
func TestADeclarationIsRefusedWhileAnotherNodeHearsTheSite(t *testing.T) {
	onlyForTroubles(t)
	o := twoFullSites(t)
	o.types(lyon, "ip route add blackhole 10.0.0.11 && ip route add blackhole 10.0.0.12")
	o.sees(lyon, "hanode site status", "paris is unreachable", siteWait)
	o.tells(lyon, "hanode site failover db --i-have-verified-off=paris --yes", api.ExitRefused, "paris is not powered off: d received a message from it")
}

// twoFullSites are paris and lyon, each with two nodes and a witness. a serves db.
func twoFullSites(t *testing.T) *office {
	o := twoOffices(t)
	for i, name := range []string{lyonStandby, lyonWitness} {
		number, program, role := 15+i, "hanode", "node"
		if name == lyonWitness {
			program, role = "witness", "witness"
		}
		_, err := o.world.Add(o.ctx, world.Spec{Name: name, Nics: []world.Nic{{Link: 1, Prefix: fmt.Sprintf("10.0.0.%d/24", number), MAC: fmt.Sprintf("02:00:00:00:00:%d", number)}}})
		must(t, err)
		o.furnish(name)
		must(t, os.MkdirAll(o.at(name, "/root/bin"), 0o755))
		must(t, copyFile(o.at(nodeA, "/root/bin/"+program), o.at(name, "/root/bin/"+program)))
		o.types(lyon, "hanode token create --role "+role)
		o.types(name, fmt.Sprintf("./bin/%s join --token TOKEN --name %s --advertise 10.0.0.%d --start", program, name, number))
	}
	o.sees(lyon, "hanode status", "quorum 3/3", siteWait)
	o.linksAndShares()
	return o
}

// awaitsReport returns as soon as a node's own view of the sites contains a text.
func (o *office) awaitsReport(host, text string) {
	o.Helper()
	const view = "curl -s --unix-socket /run/hanode/hanode.sock 'http://localhost/v1/sites?local=true'"
	if _, exit := o.sh(host, fmt.Sprintf("while [ $SECONDS -lt 50 ]; do [[ $(%s) == *'%s'* ]] && exit 0; done; exit 1", view, text)); exit != 0 {
		moved, _ := o.sh(nodeA, "cat moved")
		o.Fatalf("%s does not report %s. The move says:\n%s", host, text, moved)
	}
}

// hasFiles checks that the active node has these files, each with its name as its content.
func (o *office) hasFiles(active string, files ...string) {
	o.Helper()
	for _, name := range files {
		o.tells(active, "cat /srv/db/"+name, 0, name)
	}
}

var concededRE = regexp.MustCompile(`hanode site claim db --conceded-term=\d+-[0-9a-f]+`)

// goesForward runs what the product names until db is active, and returns its node and the remedies.
// It skips a remedy that needs a running site or node to be off.
func (o *office) goesForward(off ...string) (active string, ran []api.Remedy) {
	o.Helper()
	nodes := slices.DeleteFunc([]string{nodeA, nodeB, lyon, lyonStandby}, func(n string) bool { return slices.Contains(off, n) || o.world.Host(n) == nil })
	isOff := func(party string) bool {
		paris := slices.Contains(nodes, nodeA) || slices.Contains(nodes, nodeB)
		return slices.Contains(off, party) || party == "paris" && !paris || party == "lyon" && !slices.Contains(nodes, lyon) && !slices.Contains(nodes, lyonStandby)
	}
	run := func(r api.Remedy) {
		out, exit := o.sh(r.Node, r.Line()+" --yes")
		if o.Logf("%s# %s\n%s", r.Node, r.Line(), out); exit != 0 {
			o.Errorf("the remedy ends with status %d", exit)
		}
		ran = append(ran, r)
	}
	o.until("db is active", siteWait, func() bool {
		var named []api.Remedy
		for _, node := range nodes {
			var st api.Status
			out, _ := o.sh(node, "hanode status --json 2> /dev/null")
			if json.Unmarshal([]byte(out), &st) != nil || st.Service("db") == nil {
				continue
			}
			db := st.Service("db")
			if db.State == api.StateActive && db.Active == node {
				active = node
				return true
			}
			if r := db.Remedy; r != nil && !slices.ContainsFunc(r.VerifyOff, func(party string) bool { return !isOff(party) }) {
				named = append(named, *r)
			}
		}
		if len(off) == 0 && len(named) == 0 {
			paris := o.sites(nodeA).Services
			if line := concededRE.FindString(fmt.Sprint(paris)); line != "" && o.sites(lyon).Services[0].State != api.SiteHere {
				named = append(named, api.Remedy{Node: lyon, Command: strings.Fields(line)})
			}
		}
		if len(named) > 0 {
			run(named[0])
		}
		return false
	})
	return active, ran
}

// goesForwardBy checks that exactly this command is named, and that it starts db.
func (o *office) goesForwardBy(command string, off ...string) {
	o.Helper()
	if _, ran := o.goesForward(off...); len(ran) != 1 || ran[0].Line() != command {
		o.Errorf("status named %v, want %q", ran, command)
	}
}

// returnsToA makes a the active again, with all replicas following.
func (o *office) returnsToA() {
	o.Helper()
	o.followed()
	o.sees(nodeA, "hanode site failback db && echo back-$?", "back-0", siteWait)
	if o.dbActive() != nodeA {
		o.sees(nodeA, "hanode wait db --for protected && hanode switchover db --to a && echo back-$?", "back-0", siteWait)
	}
	o.types(nodeA, "hanode service clear db --yes; hanode wait db --for protected")
	o.followed()
}

// TestTheHoldingSiteIsManualWhileTheOtherCouldNotTakeOver lets the replica fall beyond max_loss, and then isolates paris.
func TestTheHoldingSiteIsManualWhileTheOtherCouldNotTakeOver(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()
	const arbiter = "z"
	_, err := o.world.Add(o.ctx, world.Spec{Name: arbiter, Nics: []world.Nic{{Link: 1, Prefix: "10.0.0.19/24", MAC: "02:00:00:00:00:19"}}})
	must(t, err)
	o.furnish(arbiter)
	must(t, copyFile(o.at(nodeA, "/root/bin/witness"), o.at(arbiter, "/root/witness")))
	token := regexp.MustCompile(`"token":\s*"([^"]+)"`).FindStringSubmatch(o.types(arbiter, "./witness arbiter add shop --advertise 10.0.0.19 --start --json"))
	o.sees(nodeA, "hanode site arbiter join --token "+token[1]+" && echo joined-$?", "joined-0", siteWait)
	o.types(nodeA, changedSpec(`/^service "db"/a site_failover = "automatic"\nmax_loss = "6s"\nsite_timeout = "10s"`))
	o.types(nodeA, changedSpec(`/max_lag/a max_rate = "64KiB"`))
	mode := func(want string) {
		t.Helper()
		o.until("the mode is "+want, siteWait, func() bool { s := o.sites(nodeA).Services; return len(s) == 1 && s[0].Failover == want })
	}
	mode("automatic")
	o.types(nodeA, "head -c 3000000 /dev/urandom > /srv/db/burst")
	mode("manual")
	o.sees(nodeA, "hanode alarm list --json", "could lose more than max_loss", siteWait)

	o.cutsLine(true)
	o.sees(nodeA, "hanode alarm list", "site-silent", siteWait) // later than site_timeout
	o.writes(nodeA, "isolated")
	o.cutsLine(false)
	mode("automatic")
}
