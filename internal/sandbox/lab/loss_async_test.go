package lab

import (
	"regexp"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

const asyncVolume = "volume \"data\" {\n path = \"/srv/db\"\n mode = \"async\"\n}"

// In mode async no standby is ever in sync, so the refusals name other remedies. Each is run here.
func TestRemediesForAnAsyncReplica(t *testing.T) {
	onlyForTroubles(t)
	alongside(t)
	o := openOffice(t, t.Context(), programs(t))
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.sees(nodeA, "hanode leave --plan", "At risk", siteWait) // refused until the votes of b and w have settled
	o.types(nodeA, o.dbFile(nodeA, `"a", "b"`, asyncVolume))
	o.activeWith(nodeA)
	o.writes(nodeA, "first")
	o.sees(nodeB, "cat /srv/db/first 2> /dev/null", "first", siteWait)

	const toB = "hanode force db --to b --accept-loss --i-have-verified-off=a"
	onlyB := o.dbFile(nodeB, `"b"`, asyncVolume)
	o.tells(nodeB, onlyB, api.ExitRefused, toB)
	o.types(nodeA, "hanode service stop db --yes && systemctl stop hanode")
	o.sees(nodeB, "hanode service start db --timeout 1s > /dev/null 2>&1; hanode status", "DOWN", siteWait) // it cannot start before the force
	o.sees(nodeB, toB+" --yes && echo forced-$?", "forced-0", siteWait)
	o.activeWith(nodeB, "first")
	o.risks(nodeB, onlyB, api.RiskUnknown, "writes that an earlier failover gave up")

	// b writes alone and is then forced out, so it saves those writes as a divergent set when it returns.
	o.writes(nodeB, "divergent")
	o.types(nodeB, "systemctl stop hanode")
	o.types(nodeA, "systemctl start hanode")
	o.sees(nodeA, "hanode force db --to a --accept-loss --i-have-verified-off b --yes && echo forced-$?", "forced-0", siteWait)
	o.activeWith(nodeA, "first")
	o.types(nodeB, "systemctl start hanode")
	o.sees(nodeA, "hanode member remove b --plan", "At risk: 1 divergent set of db saved on b", siteWait)
	o.tells(nodeA, "hanode member remove b --yes", api.ExitRefused, "hanode volume divergent list db")
	set := regexp.MustCompile(`"set": *"([^"]+)"`).FindStringSubmatch(o.types(nodeA, "hanode volume divergent list db --json"))
	if set == nil {
		t.Fatal("the divergent set is not listed")
	}
	o.types(nodeA, "hanode volume divergent discard db/data "+set[1]+" --yes")
	o.risks(nodeA, "hanode member remove b", api.RiskNothing, "the data for db is also on a")

	o.writes(nodeA, "second")
	o.sees(nodeB, "cat /srv/db/second 2> /dev/null", "second", siteWait)
	o.risks(nodeA, "hanode leave --force", api.RiskUnknown, "a is writing to db", "db")
	o.tells(nodeA, "hanode leave --force --yes", api.ExitRefused, "in mode async, hanode service stop db")
	o.types(nodeA, "hanode service stop db --yes")
	o.tells(nodeA, "hanode leave --yes", api.ExitDone, toB)
	o.sh(nodeB, "hanode service start db --timeout 1s") // it cannot start before the force
	o.sees(nodeB, toB+" --yes && echo forced-$?", "forced-0", siteWait)
	o.activeWith(nodeB, "first", "second")
}
