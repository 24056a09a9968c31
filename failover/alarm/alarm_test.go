package alarm

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// What was released: programs of operators and their rules know these words.
func TestAnAlarmSaysWhatHappenedToWhatAndWhatToDo(t *testing.T) {
	for _, c := range []struct {
		a                                    Alarm
		code, object, severity, text, remedy string
	}{
		{NodeSilent.Of("b"), "node-silent", "b", "warn", "node b is unreachable", "check power and network on b; if it is up, check the daemon's log and state disk there; if it is permanently lost, run hanode member replace b"},
		{LinkDown.Of("b 10.0.0.2:7400", "10.0.0.1:7400", "10.0.0.2:7400", "b"), "link-down", "b 10.0.0.2:7400", "warn", "the link from 10.0.0.1:7400 to 10.0.0.2:7400 is down, but b is still reachable over another link",
			"check the cable, switch and firewall (TCP and UDP port 7400) of that network"},
		{FailedOver.Of("db", "a", "b", "a is silent", "D-7"), "failed-over", "db", "warn", "db failed over automatically from a to b: a is silent", "review hanode explain D-7, then run hanode alarm ack failed-over"},
		{CopiesDiffer.Of("db/data", 3, "b", "x/y", "other bytes"), "copies-differ", "db/data", "crit", "db/data has files that differ from the active node (3 on b). The first is x/y: other bytes",
			"list the differences with hanode volume verify db/data --node b; either replica may be the damaged one, so inspect the files and disks of both nodes before you overwrite one with hanode volume resync"},
		{LastCopy.Of("db", "a", time.Minute, "b: 3 KiB behind"), "last-copy", "db", "crit", "a is shutting down but has the only complete replica of db. It keeps running for up to 1m0s while another replica catches up (b: 3 KiB behind)",
			"if the daemon exits before then, start hanode on a again, because no other node can run db"},
		{DiskSpace.At(Crit).Of("b", 100, 1), "disk-space", "b", "crit", "the state directory of b has only 100 MiB (1 %) of disk space left", "free up disk space on b"},
		{DiskFailed.Do("").Of("db", "EIO"), "disk-failed", "db", "crit", "this node cannot serve the data of db: EIO", "check the disk and the log on this node, remount its file system if that has shut down, then run hanode volume status db"},
		{DiskFailed.Do("mount {it}").Of("db", errors.New("no {object} there")), "disk-failed", "db", "crit", "this node cannot serve the data of db: no {object} there", "mount {it}"},
		{StandbySlow.Of("db on b", "db", "b", 2*time.Second), "standby-slow", "db on b", "warn", "writes to db are waiting for the replica on b", "check the disk of b and the links to it; after 2s, the service continues without that replica"},
	} {
		if c.a.Code != c.code || c.a.Object != c.object || c.a.Severity != c.severity || c.a.Text != c.text || c.a.Remedy != c.remedy {
			t.Errorf("%+v", c.a)
		}
	}
}

func TestEachAlarmOfTheTableIsWhole(t *testing.T) {
	for _, k := range All() {
		if k.Code == "" || k.Severity == "" || k.Text == "" || k.Remedy == "" || strings.ContainsAny(k.Code, " _/") {
			t.Errorf("%+v", k)
		}
		if k.Meaning == "" || k.Action == "" || !slices.Contains(Sections, k.Section) {
			t.Errorf("%s needs a Section, a Meaning and an Action for the manual", k.Code)
		}
		for _, other := range All() {
			if other.Code == k.Code && (other.Ends != k.Ends || other.Severity != k.Severity || other.Lasts != k.Lasts) {
				t.Errorf("%s is declared in two ways", k.Code)
			}
		}
	}
}
