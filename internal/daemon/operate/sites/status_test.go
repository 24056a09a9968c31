package sites

import (
	"math/rand/v2"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/test/tier"
)

// seenFromLyon is db at paris with a replica on c, as lyon sees it. Each node has the user postgres.
func seenFromLyon() (survey.Views, *snapshot.Shared) {
	db := &snapshot.Shared{SiteService: api.SiteService{Name: "db", State: api.SiteAway, Holder: "paris", Other: "lyon", Failover: "manual"}, Peer: "paris", SpareNodes: []string{"c"},
		Spec: &cluster.ServiceSpec{Name: "db", MaxLoss: 5 * time.Second, Processes: []cluster.ProcessSpec{{Name: "pg", User: "postgres"}}}}
	view := func(site, node, state string) *api.SiteStatus {
		return &api.SiteStatus{Site: site, Node: node,
			Services: []api.SiteService{{Name: "db", State: state, Setup: &api.NodeSetup{Users: map[string]string{"postgres": "101:101"}}}},
			Copies:   []api.SiteCopy{{Service: "db", Site: site, Node: node, State: "away", AgeMs: api.Ms(time.Second), Position: api.Position{Epoch: 1, Sequence: 50}}}}
	}
	all := survey.Views{"a": view("paris", "a", api.SiteHere), "c": view("lyon", "c", api.SiteAway)}
	all["a"].Services[0].Serving = &api.Serving{Node: "a", Quorum: true, State: api.StateActive, Protection: api.Protected}
	return all, db
}

func TestAReplicaFollowsOnlyWithAKnownAndSmallAge(t *testing.T) {
	for age, want := range map[api.Millis]string{api.Ms(time.Second): "follows", api.Ms(8 * time.Second): "behind", api.NotKnown: "behind"} {
		if got := copyState(false, true, age); got != want {
			t.Errorf("age %v: %s, want %s", age.D(), got, want)
		}
	}
	all, db := seenFromLyon()
	all["c"].Copies[0].State, all["c"].Copies[0].AgeMs = "follows", api.NotKnown
	if k := all.Spares(db)[0]; k.State == "follows" || k.LagKnown {
		t.Errorf("a replica of an older version that waits for its neighbour: %+v", k)
	}
}

func TestTheOutlookPromisesNoTakeoverThatWouldBeRefused(t *testing.T) {
	for _, x := range []struct {
		name        string
		age, silent time.Duration
		refusal     string
		automatic   bool
	}{
		{"current", time.Second, 0, "", true},
		{"beyond max_loss", 29 * time.Second, 0, "", false},
		{"current when the holder fell silent", 9 * time.Second, 8 * time.Second, "", true},
		{"beyond max_loss when the holder fell silent", 37 * time.Second, 8 * time.Second, "", false},
		{"refused for another reason", 9 * time.Second, 8 * time.Second, "the arbiter does not answer either", false},
	} {
		all, db := seenFromLyon()
		db.Failover, all["c"].Copies[0].AgeMs, all["c"].Services[0].NotAutomatic = "automatic", api.Ms(x.age), x.refusal
		if x.silent > 0 {
			delete(all, "a")
		}
		for _, db.ImageCacheMs = range []api.Millis{0, api.Ms(40 * time.Second)} {
			if v := outlookOf(all, db, x.silent); strings.Contains(v.IfLost, "automatic failover") != x.automatic {
				t.Errorf("%s, with a cache of %v: %s", x.name, db.ImageCacheMs.D(), v.IfLost)
			}
		}
	}
}

func TestTheRemedyWhenASiteIsUnreachableOrHasNoQuorum(t *testing.T) {
	const failover = "hanode site failover db --i-have-verified-off=paris"
	down := func(all survey.Views) *api.Serving {
		s := all["a"].Services[0].Serving
		s.State, s.Protection = api.StateFailed, api.Down
		return s
	}
	noQuorum := func(all survey.Views) {
		s := down(all)
		s.Quorum, s.Recover, all["a"].NoQuorumMs = false, &api.Remedy{Command: []string{"hanode", "recover"}, Node: "a"}, api.Ms(time.Minute)
	}
	for _, x := range []struct {
		name, node, want string
		change           func(survey.Views, *snapshot.Shared)
	}{
		{"served", "", "", func(survey.Views, *snapshot.Shared) {}},
		{"the holder is off", "c", failover, func(all survey.Views, _ *snapshot.Shared) { delete(all, "a") }},
		{"a neighbour hears the holder", "", "", func(all survey.Views, _ *snapshot.Shared) {
			delete(all, "a")
			all["d"] = &api.SiteStatus{Site: "lyon", Links: []api.SiteLink{{Site: "paris", HeardMs: api.Ms(time.Second)}}}
		}},
		{"a takeover is expected", "", "", func(all survey.Views, db *snapshot.Shared) { delete(all, "a"); db.Failover = "automatic" }},
		{"the takeover was refused", "c", failover, func(all survey.Views, db *snapshot.Shared) {
			delete(all, "a")
			db.Failover, all["c"].Services[0].NotAutomatic = "automatic", "max_loss"
		}},
		{"no usable replica", "", "", func(all survey.Views, _ *snapshot.Shared) {
			delete(all, "a")
			all["c"].Copies[0].Unable = "inconsistent"
		}},
		{"the holder waits for an approval", "a", "hanode approve db", func(all survey.Views, _ *snapshot.Shared) {
			down(all).Unblock = &api.Remedy{Command: []string{"hanode", "approve", "db"}, Node: "a"}
		}},
		{"no quorum, equal replicas", "c", failover, func(all survey.Views, _ *snapshot.Shared) { noQuorum(all) }},
		{"no quorum, the holder has more", "a", "hanode recover", func(all survey.Views, _ *snapshot.Shared) { noQuorum(all); all["a"].Copies[0].Position.Sequence++ }},
		{"a minority answers", "", "", func(all survey.Views, _ *snapshot.Shared) { noQuorum(all); all["c"].Copies[0].State = "follows" }},
		{"unconfirmed, and the other site is off", "a", "hanode site claim db --i-have-verified-off=lyon", func(all survey.Views, db *snapshot.Shared) {
			down(all)
			delete(all, "c")
			db.Peer, db.State, all["a"].Services[0].State = "lyon", api.SiteUnconfirmed, api.SiteUnconfirmed
		}},
	} {
		all, db := seenFromLyon()
		x.change(all, db)
		v := outlookOf(all, db, time.Minute)
		switch r := remedyFor(all, db, &v, peerFacts{}); {
		case r == nil && x.want == "":
		case r == nil || r.Line() != x.want || r.Node != x.node:
			t.Errorf("%s: %+v, want %q on %s", x.name, r, x.want, x.node)
		}
	}
}

func TestAnUnconfirmedSiteGivesUpTheServiceOnlyIfItWasRolledBack(t *testing.T) {
	all, db := seenFromLyon()
	all["a"].Services[0].State, all["a"].Services[0].Serving.Protection = api.SiteUnconfirmed, api.Down
	v := outlookOf(all, db, 0)
	if r := remedyFor(all, db, &v, peerFacts{}); r != nil {
		t.Errorf("while the confirmation is on its way: %+v", r)
	}
	if r := remedyFor(all, db, &v, peerFacts{rolledBack: true}); r == nil || r.Line() != "hanode site switchover db --to lyon --accept-loss" {
		t.Errorf("after a rollback: %+v", r)
	}
}

func TestARemedyNamesANewerReplicaThatItCannotUse(t *testing.T) {
	all, db := seenFromLyon()
	all["c"].Copies[0].Position.Sequence++
	r := withWarnings(all, db, &api.Remedy{Node: "a", Site: "paris", CanLoseData: true, VerifyOff: []string{"b"}})
	if !strings.Contains(r.Text, "on c at lyon is newer") || !strings.Contains(r.Text, "b is powered off") {
		t.Error(r.Text)
	}
}

func TestADifferenceBetweenTheSitesRefusesOnlyTheMoveOfARunningService(t *testing.T) {
	for _, x := range []struct {
		name           string
		refused, warns bool
		change         func(c *api.SiteService, holder *api.Serving)
	}{
		{"equal", false, false, func(*api.SiteService, *api.Serving) {}},
		{"another uid", true, false, func(c *api.SiteService, _ *api.Serving) { c.Setup.Users["postgres"] = "1984:101" }},
		{"a program is missing", true, false, func(c *api.SiteService, _ *api.Serving) { c.Setup.Missing = []string{"/usr/bin/postgres"} }},
		{"an older version", false, true, func(c *api.SiteService, _ *api.Serving) { c.Setup = nil }},
		{"the service is down", false, true, func(c *api.SiteService, holder *api.Serving) {
			c.Setup.Users["postgres"], holder.Protection = "1984:101", api.Down
		}},
	} {
		all, db := seenFromLyon()
		x.change(&all["c"].Services[0], all["a"].Services[0].Serving)
		if warning, err := judgeSetup(all, "site switchover of db", db, "c"); (err != nil) != x.refused || (warning != "") != x.warns {
			t.Errorf("%s: warning %q, error %v", x.name, warning, err)
		}
	}
}

func TestTheClockOffsetCoversEveryNodeOfTheOtherSite(t *testing.T) {
	random := rand.New(rand.NewPCG(21, 4))
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	for round := range 1000 {
		var w linkWatch
		if _, _, known := w.offsetOf("lyon"); known {
			t.Fatal("an offset is known before any measurement")
		}
		base := upTo(20*time.Minute) - 10*time.Minute
		real := map[string]time.Duration{"c": base, "d": base + upTo(time.Second)}
		for _, node := range []string{"c", "d"} {
			sent := time.Unix(1e9, 0)
			read := sent.Add(upTo(2 * time.Second))
			w.measured("lyon", node, sent, read.Add(upTo(2*time.Second)), read.Add(real[node]).Truncate(time.Millisecond))
		}
		offset, within, _ := w.offsetOf("lyon")
		for node, want := range real {
			own := w.clockOf(node)
			if (want-offset).Abs() > within || within > 5*time.Second || (want-own.OffsetMs.D()).Abs() > own.ErrorMs.D() || want.Abs() > time.Minute && !own.Significant() {
				t.Fatalf("round %d: the clock of %s is off by %v; measured %v within %v, and %+v", round, node, want, offset, within, own)
			}
		}
	}
}

func TestASurveyWaitsForANodeWhoseHeartbeatsStillArrive(t *testing.T) {
	const s = time.Second
	for _, x := range []struct {
		name                     string
		waited, heard, roundTrip time.Duration
		want                     bool
	}{
		{"powered off before the question", 2 * s, 2 * s, s / 10, false},
		{"its last heartbeat was in flight", 2 * s, 17 * s / 10, s / 10, false},
		{"a saturated link", 4 * s, s, s / 10, true},
		{"a link that was slow the last time", 3 * s, 3 * s, 2 * s, true},
		{"powered off during the wait", 7 * s, 6 * s, s / 10, false},
	} {
		if got := stillAwaited(x.waited, x.heard, x.roundTrip); got != x.want {
			t.Errorf("%s: %v", x.name, got)
		}
	}
}

func TestAProbeFindsAPortThatAcceptsConnectionsAndSendsNothing(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var w linkWatch
	addrs := []string{l.Addr().String()}
	if w.portOpen("c", addrs) {
		t.Error("the port counts as open before the probe has ended")
	}
	for end := time.Now().Add(tier.Timeout(probeEvery)); !w.portOpen("c", addrs); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatal("the probe did not find the port")
		}
	}
}

func TestALossyRemedyFirstNamesAnUnlistedInSyncNode(t *testing.T) {
	db := &snapshot.Shared{SiteService: api.SiteService{Name: "db", State: api.SiteHere, Lock: &api.SiteLock{Quorum: true, Unlisted: []string{"a"}}}}
	if r := withWarnings(nil, db, &api.Remedy{CanLoseData: true}); !strings.HasPrefix(r.Text, "First add a to the nodes of db") {
		t.Error(r.Text)
	}
}
