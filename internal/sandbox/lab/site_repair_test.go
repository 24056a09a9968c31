package lab

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hanode/hanode/replication/tree"
)

var parisHosts = []string{nodeA, nodeB, witnessHost}

// runsNamedCommand runs the first command in a text that begins with the given words, as an operator would copy it.
func (o *office) runsNamedCommand(host, text, words string) {
	o.Helper()
	command := regexp.MustCompile(regexp.QuoteMeta(words) + `( --(to|node|discard) \w+| --accept-loss| --i-have-verified-off=\w+)*`).FindString(strings.Join(strings.Fields(text), " "))
	if command == "" {
		o.Fatalf("%q is not named in:\n%s", words, text)
	}
	o.Log(o.types(host, command+" --yes"))
}

// copiesDisks copies the state and volume directories of paris, which is off, between two suffixes.
func (o *office) copiesDisks(from, to string) {
	o.Helper()
	for _, h := range parisHosts {
		for _, dir := range []string{"/var/lib/hanode", "/var/lib/hanode-witness", "/srv/.hanode-db"} {
			if out, err := exec.Command("sh", "-c", `[ ! -d "$1" ] || { rm -rf "$2" && cp -a "$1" "$2"; }`, "sh", o.at(h, dir)+from, o.at(h, dir)+to).CombinedOutput(); err != nil {
				o.Fatalf("%v: %s", err, out)
			}
		}
		// Unlike cp, a disk snapshot preserves the ctimes. The witness has no such directory.
		if err := new(tree.Inspection).Accept(o.at(h, "/srv/.hanode-db")+to, false); err != nil && !os.IsNotExist(err) {
			o.Fatal(err)
		}
	}
}

// rollsParisBack writes a file, restarts paris so that its log and its runs advance, and then restores
// a snapshot from before. It returns the status at lyon.
func (o *office) rollsParisBack(file string) string {
	o.Helper()
	o.switchesOff(parisHosts...)
	o.copiesDisks("", ".snapshot")
	for range 2 {
		o.switchesOn(parisHosts...)
		o.servedAt(nodeA, "first")
		o.writes(o.dbActive(), file)
		o.sees(lyon, "cat /srv/db/"+file+" 2> /dev/null", file, siteWait)
		o.types(nodeA, "hanode wait db --for protected")
		o.switchesOff(parisHosts...)
	}
	o.copiesDisks(".snapshot", "")
	o.switchesOn(parisHosts...)
	o.sees(nodeA, "hanode status", "site-rolled-back", siteWait)
	o.types(nodeA, "for i in $(seq 30); do hanode pause db --for 1m --yes && hanode resume db --yes; done > /dev/null") // the log grows past its old end
	o.tells(nodeA, "hanode site status", 0, "unconfirmed")
	o.tells(lyon, "cat /srv/db/"+file, 0, file)
	return o.sees(lyon, "hanode status", "site-rolled-back", siteWait)
}

func TestASiteThatWasRolledBackWaitsForTheOperator(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()

	o.runsNamedCommand(lyon, o.rollsParisBack("kept"), "hanode site switchover db")
	o.servedAt(lyon, "first", "kept")
	o.followed()
	o.types(nodeA, "hanode site failback db")
	o.servedAt(nodeA, "kept")
	o.followed()

	status := o.rollsParisBack("discarded")
	o.tells(lyon, "hanode volume resync db --yes", 3, "--discard db")
	o.tells(lyon, "hanode volume replace db --yes", 3, "restored from a snapshot")
	o.tells(lyon, "hanode volume resync db --discard db", 2, "--yes")
	o.runsNamedCommand(lyon, status, "hanode volume resync db")
	o.servedAt(nodeA, "kept")
	o.writes(o.dbActive(), "later")
	o.sees(lyon, "cat /srv/db/later 2> /dev/null", "later", siteWait)
	o.tells(lyon, "test -e /srv/db/discarded", 1, "")
	for _, host := range []string{nodeA, lyon} {
		o.sees(host, "hanode status | grep -c site-rolled-back", "0", siteWait)
	}
}

// sharesWithSmallJournal is linksAndShares with a journal that 100 MiB overflow.
func (o *office) sharesWithSmallJournal() {
	o.Helper()
	o.opens("Link two sites").rest()
	page := o.opens("Give a service a second site")
	page.next(1)
	o.types(nodeA, `printf 'cluster {\n  profile = "normal"\n}\n' >> db.hcl && sed -i 's|{ path = "/srv/db" }|{\npath = "/srv/db"\njournal_size = "16MiB"\n}|' db.hcl`)
	page.rest()
	o.writes(o.dbActive(), "first")
	o.followed()
}

// leavesStandbyBehind writes a file while the standby is off, and then more until no journal has it.
// Then the active is lost, and the standby returns.
func (o *office) leavesStandbyBehind(file string) (lost, stale string) {
	o.Helper()
	o.types(nodeA, "hanode wait db --for protected")
	lost, stale = nodeA, nodeB
	if o.dbActive() == nodeB {
		lost, stale = nodeB, nodeA
	}
	o.switchesOff(stale)
	o.writes(lost, file)
	o.sees(lyon, "cat /srv/db/"+file+" 2> /dev/null", file, siteWait)
	dropped := func(host string) bool {
		_, exit := o.sh(host, "grep -rqa "+file+" /srv/.hanode-db/journal")
		return exit == 1
	}
	o.until("the journals drop the file", siteWait, func() bool {
		o.types(lost, "dd if=/dev/zero of=/srv/db/log bs=1M count=8 conv=notrunc,fsync status=none")
		o.followed()
		return dropped(lyon) && dropped(lost)
	})
	o.switchesOff(lost)
	o.switchesOn(stale)
	return lost, stale
}

func TestForceNamesAndSparesTheNewerReplicaAtTheOtherSite(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.sharesWithSmallJournal()

	lost, stale := o.leavesStandbyBehind("order-4711")
	o.runsNamedCommand(stale, o.sees(stale, "hanode force db --plan --to "+stale, "on c at lyon", siteWait), "hanode site switchover db")
	o.servedAt(lyon, "order-4711")
	o.switchesOn(lost)
	o.followed()
	o.types(nodeA, "hanode site failback db")
	o.followed()

	lost, stale = o.leavesStandbyBehind("order-4712")
	o.sees(stale, "hanode force db --plan --to "+stale, "on c at lyon", siteWait)
	o.Log(o.sh(stale, "hanode site switchover db --to lyon --yes --timeout 20s")) // it fails, and may leave db without a holder
	o.sees(stale, "hanode force db --accept-loss --yes --to "+stale+" --i-have-verified-off "+lost, "is now assigned to", siteWait)
	o.servedAt(stale, "order-4711")
	o.switchesOn(lost)
	for _, host := range []string{lyon, lost} {
		o.sees(host, "hanode status --local", "replica-held", siteWait)
		o.tells(host, "cat /srv/db/order-4712", 0, "order-4712")
	}
	o.tells(lyon, "hanode volume resync db --yes", 3, "--discard db")
	o.types(lyon, "hanode volume resync db --node c --discard db --yes")
	o.sees(lyon, "test -e /srv/db/order-4712 || echo overwritten", "overwritten", siteWait)
	for _, command := range []string{"replace", "resync"} { // the old active has the last replica with the file
		o.tells(stale, "hanode volume "+command+" db --yes --node "+lost, 3, "that no remaining replica has")
	}
	o.types(stale, "hanode volume replace db --discard db --yes --node "+lost)
	o.types(stale, "hanode wait db --for protected")
}

func TestTheLastReplicaAtTheOtherSiteIsNotGivenUp(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.switchesOff(nodeA, nodeB)
	for _, h := range []string{nodeA, nodeB} {
		must(t, os.RemoveAll(o.at(h, "/srv/.hanode-db")))
	}
	o.switchesOn(nodeA, nodeB)
	o.sees(lyon, "hanode volume replace db --plan", "missing", siteWait)
	refusal := ""
	for _, command := range []string{"replace", "resync"} {
		exit := 0
		if refusal, exit = o.sh(lyon, "hanode volume "+command+" db --yes"); exit != 3 {
			t.Fatalf("%s of the last replica: status %d: %s", command, exit, refusal)
		}
	}
	o.runsNamedCommand(lyon, refusal, "hanode site switchover db")
	o.servedAt(lyon, "first")
	for _, h := range []string{nodeA, nodeB} {
		o.types(h, "hanode volume replace db --yes")
	}
	o.followed()
}

func TestRecoverAndRestoreNameTheNewerReplicaAtTheOtherSite(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.sharesWithSmallJournal()
	o.types(nodeA, "hanode backup -o shop.backup")
	o.tells(nodeA, "hanode restore --plan --name a --advertise 10.0.0.11 shop.backup", 0, "hanode site failover db --i-have-verified-off=paris")

	lost, stale := o.leavesStandbyBehind("order-4711")
	o.sees(stale, "hanode force db --plan --to "+stale, "on c at lyon", siteWait)
	o.switchesOff(witnessHost)
	recoverPlan := "sleep 2; hanode recover --plan --keep " + stale + " --i-have-verified-off=" + lost + ",w"
	plan := o.sees(stale, recoverPlan, "on c at lyon", 2*siteWait)
	o.Log(plan)
	o.types(stale, "systemctl stop hanode")
	o.sees(lyon, "hanode site failover db --plan", "At risk", siteWait)
	o.runsNamedCommand(lyon, plan, "hanode site failover db")
	o.servedAt(lyon, "order-4711")
}

// After a power cut only b returns. Its daemon never reaches a quorum, and so does not apply its log.
func TestASiteIsRecoveredFromANodeThatStartedWithoutAQuorum(t *testing.T) {
	onlyForTroubles(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.switchesOff(parisHosts...)
	o.switchesOn(nodeB)
	command := "hanode recover --keep b --i-have-verified-off=a,w"
	o.Log(o.sees(nodeB, "sleep 2; "+command+" --plan", "on c at lyon", 2*siteWait))
	o.tells(nodeB, "hanode recover --keep b --i-have-verified-off=a --yes", 3, "these members are powered off: w")
	o.tells(nodeB, command+" --yes", 0, "--name a")
	o.sees(nodeB, "hanode status", "quorum 1/1", siteWait)
	o.types(lyon, "hanode site remove paris")
	o.types(nodeB, "hanode site invite lyon")
	o.types(lyon, "hanode site join --token TOKEN")
	o.servedAt(nodeB, "first")
}
