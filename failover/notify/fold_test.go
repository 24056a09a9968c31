package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func deadNode(s *script) ([]Key, Fold) {
	s.d.holding = true
	keys := []Key{{"failed-over", "db"}, {"failed-over", "web"}, {"node-silent", "a"}}
	for _, k := range keys {
		s.d.Raise(al(k.Code, k.Object, "warn"))
	}
	return keys, Fold{Incident: "I-1", URL: "https://console.example/I-1", Alarms: keys, Counts: []Count{{"failed-over", 2}}, Lead: keys[2], Text: "a is unreachable."}
}

func TestAnIncidentIsOneMessageButAServiceKeepsItsOwn(t *testing.T) {
	s := newScript(t, on("", "page", "warn", time.Hour), on("", "wake", "crit", 0), on("db", "dba", "warn", 0))
	keys, f := deadNode(s)
	s.at(sec, 31*sec, "db/dba raised failed-over")
	waiting := f
	waiting.Wait = true
	s.d.Fold(keys, []Fold{waiting})
	s.at(3*sec, 31*sec)

	s.d.Fold(keys, []Fold{f})
	s.ok = func(j Job) bool {
		m := message(&Config{}, &j)
		if all := string(m.json()) + m.sentence() + strings.Join(m.env(), " "); !strings.Contains(m.Text, "a is unreachable.") || strings.Count(all, f.URL) != 3 || len(m.Alarms) != 1 && j.State != Over {
			t.Errorf("message: %s", all)
		}
		return true
	}
	s.at(5*sec, 5*sec+cluster.Instant(time.Hour), "page raised node-silent")

	s.ok = func(j Job) bool {
		if j.Incident != "I-1" || j.Alarm.Code == "down" && (j.Alarm.Text != "text of down" || j.Alarm.Severity != "crit") {
			t.Errorf("message: %+v", j)
		}
		return true
	}
	s.d.Raise(al("down", "web", "crit"))
	keys = append(keys, Key{"down", "web"})
	f.Alarms, f.Also, f.Acked = keys, keys[3:], true
	s.d.Fold(keys, []Fold{f})
	s.at(20*sec, 0, "page raised down", "wake raised down")
	s.d.Clear("node-silent", "a")
	s.at(40*sec, 0, "page over node-silent")
}

func TestACriticalAlarmDoesNotWaitLongForItsIncident(t *testing.T) {
	s := newScript(t, on("", "page", "warn", 0))
	s.d.holding = true
	s.d.Raise(al("down", "db", "crit"))
	s.at(sec, 11*sec)
	s.at(11*sec, 0, "page raised down")
}

func TestAlarmsAreSentSeparatelyIfNothingFoldsThemInTime(t *testing.T) {
	s := newScript(t, on("", "page", "warn", 0))
	deadNode(s)
	s.d.Raise(al("disk-space", "b", "warn"))
	s.at(sec, 31*sec, "page raised disk-space")
	s.at(31*sec, 0, "page raised failed-over", "page raised failed-over", "page raised node-silent")
}

func TestASecondIncidentRightAfterTheFirstIsSent(t *testing.T) {
	s := newScript(t, on("", "page", "warn", 0))
	keys, f := deadNode(s)
	s.d.Fold(keys, []Fold{f})
	s.at(sec, 0, "page raised node-silent")
	s.d.Clear("node-silent", "a")
	s.d.Raise(al("node-silent", "a", "warn"))
	f.Incident = "I-2"
	s.d.Fold(keys, []Fold{f})
	s.at(11*sec, 0, "page raised node-silent")
}

func TestAnIncidentRightAfterABlipIsSent(t *testing.T) {
	s := newScript(t, on("", "page", "warn", 0))
	s.d.Raise(al("node-silent", "a", "warn"))
	s.at(sec, 0, "page raised node-silent")
	s.d.Clear("node-silent", "a")
	keys, f := deadNode(s)
	s.d.Fold(keys, []Fold{f})
	s.at(11*sec, 0, "page raised node-silent")
}
