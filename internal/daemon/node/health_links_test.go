package node

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/base/rt"
)

func TestAPathThatNeverWasIsMissedByNobodyAndOneThatWentIs(t *testing.T) {
	n := &Node{log: slog.New(slog.DiscardHandler), alerts: notify.New(notify.Config{Now: rt.Now})}
	b, w := cluster.NodeID{2}, cluster.NodeID{3}
	net, cable := netip.MustParseAddrPort("10.0.0.1:7400"), netip.MustParseAddrPort("192.168.9.1:7400")
	toB, toBCable, toW := netip.MustParseAddrPort("10.0.0.2:7400"), netip.MustParseAddrPort("192.168.9.2:7400"), netip.MustParseAddrPort("10.0.0.3:7400")
	links := []link.LinkState{
		{Peer: b, Name: "b", Local: net, Remote: toB, Up: true},
		{Peer: b, Name: "b", Local: cable, Remote: toBCable, Up: true},
		{Peer: w, Name: "w", Local: net, Remote: toW, Up: true},
		{Peer: w, Name: "w", Local: cable, Remote: toW, Heard: -1}, // the witness is not on the cable
	}
	long := func() { // twice, as if linkDown had passed between
		since := map[string]time.Time{}
		heard := map[cluster.NodeID]bool{b: true, w: true}
		n.judgeLinks(links, heard, since)
		for object := range since {
			since[object] = time.Now().Add(-linkDown)
		}
		n.judgeLinks(links, heard, since)
	}
	if long(); len(n.standing()) != 0 {
		t.Errorf("all that there is works, and there stands %+v", n.standing())
	}
	links[1].Up, links[1].Heard = false, -1 // the cable was out when the daemon started
	if long(); len(n.standing()) != 1 {
		t.Errorf("the cable is out: %+v", n.standing())
	}
	links[1].Up = true
	links[3].Heard = time.Minute // by a router, until now
	if long(); len(n.standing()) != 1 || n.standing()[0].Object != "w 10.0.0.3:7400 from 192.168.9.1:7400" {
		t.Errorf("a way to the witness that worked is gone, and there stands %+v", n.standing())
	}
}

func TestTheAlarmOfALinkEndsWhenTheLinkIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, since, b := alarmOnlyNode(), map[string]time.Time{}, cluster.NodeID{2}
		down := []link.LinkState{{Peer: b, Name: "b"}}
		for _, step := range []struct {
			name      string
			links     []link.LinkState
			reachable bool
			alarms    int
		}{
			{"just down", down, true, 0},
			{"up again", []link.LinkState{{Peer: b, Name: "b", Up: true}}, true, 0},
			{"just down again", down, true, 0},
			{"still down", down, true, 1},
			{"removed", nil, true, 0},
			{"added again", down, true, 0},
			{"still down", down, true, 1},
			{"the member has stopped", down, false, 1},
			{"the member is removed", nil, false, 0},
		} {
			n.judgeLinks(step.links, map[cluster.NodeID]bool{b: step.reachable}, since)
			if got := n.standing(); len(got) != step.alarms || len(got) > 0 && !strings.Contains(got[0].Text, "only other members") {
				t.Errorf("%s: the alarms are %+v", step.name, got)
			}
			time.Sleep(linkDown)
		}
	})
}
