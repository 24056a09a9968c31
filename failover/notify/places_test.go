package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

func TestHundredsOfServicesThatFailKeepNoAlarmOfTheClusterAway(t *testing.T) {
	var b Desk
	began := time.Now()
	put := func(k *alarm.Kind, object string) *standing {
		began = began.Add(time.Second)
		if _, kept := b.Raise(Alarm{Alarm: k.Of(object), Since: began}); !kept {
			t.Fatalf("%s of %s is not even remembered", k.Code, object)
		}
		return b.find(k.Code, object)
	}
	const services = MaxAlarms - 10
	for i := range services {
		for _, k := range []*alarm.Kind{alarm.FailedOver, alarm.NotReady} {
			put(k, fmt.Sprint("s", i))
		}
	}
	if a := put(alarm.Held, "s7"); !a.placed {
		t.Error("a severe alarm has no place beside hundreds of others")
	}
	if a := put(alarm.NodeSilent, "b"); !a.placed {
		t.Error("the alarm that a node is silent has no place")
	}
	left := 2*services - MaxAlarms
	rest, some := b.rest("a")
	if !some || b.left != left || !strings.HasPrefix(rest.Text, fmt.Sprintf("a has more active alarms than can be listed (%d not shown: ", left)) {
		t.Errorf("%d have no place, want %d: %v %+v", b.left, left, some, rest)
	}
	if again := put(alarm.FailedOver, "s0"); !again.placed || b.left != left {
		t.Errorf("an alarm that is raised again loses its place: %+v, %d are left", again, b.left)
	}
	next := b.find("failed-over", fmt.Sprint("s", MaxAlarms/2))
	waited := !next.placed
	if b.Clear("failed-over", "s0"); !waited || !next.placed || b.left != left-1 {
		t.Errorf("the oldest one without a place does not get the free one: %+v", next)
	}
	for i := range services {
		b.Clear("failed-over", fmt.Sprint("s", i))
		b.Clear("not-ready", fmt.Sprint("s", i))
	}
	if _, some := b.rest("a"); some || b.left != 0 || b.taken != [minor + 1]int{1, 1, 0} {
		t.Errorf("in the end %d are left, %v have places", b.left, b.taken)
	}
}

func TestAFullListHidesNoCodeAndSilencesNoService(t *testing.T) {
	last := fmt.Sprint("s", MaxAlarms)
	s := newScript(t, on(last, "own", "warn", 0))
	for i := range MaxAlarms + 1 {
		s.d.Raise(Alarm{Alarm: alarm.FailedOver.Of(fmt.Sprint("s", i))})
	}
	s.d.Raise(Alarm{Alarm: alarm.StandbyBehind.Of("s1")})
	if s.d.find("failed-over", last).placed || !s.d.find("standby-behind", "s1").placed {
		t.Errorf("places: %+v", s.d.places)
	}
	s.at(sec, 0, last+"/own raised failed-over")
}

func TestAllAlarmsOfTheLargestFailoverAreListed(t *testing.T) {
	var d Desk
	for i := range cluster.MaxServices {
		d.Raise(Alarm{Alarm: alarm.FailedOver.Of(fmt.Sprint("s", i))})
		d.Raise(Alarm{Alarm: alarm.StandbyBehind.Of(fmt.Sprint("s", i))})
	}
	if rest, some := d.rest("b"); some {
		t.Error(rest.Text)
	}
}
