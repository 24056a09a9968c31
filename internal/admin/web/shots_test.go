package web

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/browser"
)

// TestShots reviews the pages of states that the lab's cluster does not come into. The lab has the others.
func TestShots(t *testing.T) {
	if os.Getenv("HANODE_SHOTS") == "" {
		t.Skip("pictures are made by: make shots")
	}
	b := browser.Start(t)
	shop := func(*testing.T) []Cluster { return oneCluster(shop()) }
	open := func(selector string) func(*browser.Tab) {
		return func(p *browser.Tab) {
			p.Click(selector)
			p.Until("document.getElementById('dialog').open")
		}
	}
	for _, x := range []struct {
		name     string
		clusters func(*testing.T) []Cluster
		path     string
		role     string
		then     func(*browser.Tab)
	}{
		{"now-several-services", shop, "/c/lab/", "read", nil},
		{"service-held", shop, "/c/lab/service/mail", "admin", nil},
		{"decision-slow-start", shop, "/c/lab/decision/D-231", "operate", nil},
		{"alarms", shop, "/c/lab/alarms", "operate", nil},
		{"members-five", five, "/c/lab/members", "operate", nil},
		{"data-resync", shop, "/c/lab/data", "operate", nil},
		{"order-refused", shop, "/c/lab/service/db", "operate", open("a[href*='do=switchover']")},
		{"service-ninety-days", ninetyDays, "/c/lab/service/web1", "operate", nil},
		{"spec-colors", shop, "/c/lab/spec", "operate", nil},
		{"clusters", many, "/", "operate", nil},
		{"me", many, "/me", "operate", nil},
		{"login", shop, "/login?code=", "operate", nil},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := run(t, Config{Clusters: x.clusters(t)}, x.role)
			p := b.Open(t, "")
			c.login(p)
			p.Visit(c.url + x.path)
			if x.then != nil {
				x.then(p)
			}
			p.Review(x.name)
			if len(p.Complaints()) > 0 {
				t.Errorf("the browser complains: %s", p.Complaints())
			}
		})
	}
}

// shop has a database whose standby is being brought up to date, a web server that is well, and one that is held.
func shop() *replay {
	f := apitest.New()
	s := apitest.Healthy()
	ago := func(d time.Duration) api.Time { return api.At(s.At.Add(-d)) }
	ms := func(n int) api.Millis { return api.Ms(time.Duration(n) * time.Millisecond) }
	s.Cluster.Protection = api.Down
	db := &s.Services[0]
	web, mail := *db, *db
	db.Active, db.Standby, db.StandbyState, db.Epoch, db.Since, db.InSync = "b", "a", "resync", 8, ago(41*time.Second), []string{"b"}
	db.Protection, db.ProtectionReasons = api.Degraded, []string{api.ReasonStandbyBehind}
	db.SetOutlook(api.OutlookDown, api.DownUntil("b"))
	db.Volumes = []api.Volume{{Name: "data", Path: "/var/lib/postgresql", Mode: "sync", Copies: []api.Copy{{Member: "b", State: "all"},
		{Member: "a", State: "resync", DoneBytes: 192 << 20, TotalBytes: 310 << 20, RateBytes: 48 << 20, EtaMs: ms(3000)}}, SetAside: []api.SetAside{{Member: "a", Operations: 3}}}}
	db.LastMove = &api.LastMove{Decision: "D-231", Kind: "failover", From: "a", To: "b", At: db.Since, OutageMs: ms(268), ReadyMs: ms(4100), ReadyBy: "postgres", Reason: "b took over because a, the active, was heard by nobody for 150 ms"}
	web.Name, web.Volumes, web.Epoch, web.Identity = "web", nil, 3, []api.Identity{{Address: "10.0.0.51/24", Interface: "ens3", State: "announced"}}
	web.Checks, web.Processes = []api.Check{{Name: "http", State: "ok", Output: "200 OK", TookMs: ms(2), From: "a"}}, []api.Process{{Name: "nginx", State: "running"}}
	mail.Name, mail.Volumes, mail.State, mail.Protection, mail.Active, mail.Standby, mail.IfActiveFails = "mail", nil, api.StateHeld, api.Down, "", "", "held: 3 failovers in 10 min"
	mail.ProtectionReasons, mail.Operator = []string{api.ReasonHeld}, &api.OperatorState{State: "held", By: "policy", Reason: "it moved 3 times within 10 min"}
	mail.Checks = []api.Check{{Name: "smtp", State: "failing", Output: "421 too many connections", From: "b"}}
	s.Services = []api.Service{*db, web, mail}
	s.Members[0].HeardMs, s.Node = ms(14), "b"
	s.Alarms = []api.Alarm{
		{Code: "held", Severity: "crit", Object: "mail", Since: ago(9 * time.Minute), Text: "mail has failed over 3 times within 10 min and stays where it is", Remedy: "look at its log; hanode service clear mail", Member: "b"},
		{Code: "failed-over", Severity: "warn", Object: "db", Since: db.Since, Text: "db was moved from a to b by itself: b took over because a, the active, was heard by nobody for 150 ms", Remedy: "read hanode explain D-231, then hanode alarm ack failed-over", Member: "b"},
		{Code: "clock-skew", Severity: "info", Object: "b", Since: ago(time.Hour), Text: "b's wall clock is 2 s late", AckedBy: "alice"},
	}
	f.Do(func(st *api.Status) { *st = s })
	line := func(n int, kind, what, who string) api.Moment {
		return api.Moment{OffsetMs: ms(n), Kind: kind, What: what, Who: []string{who}}
	}
	d := &api.Decision{ID: "D-231", At: db.Since, Service: "db", Kind: "failover", From: "a", To: "b", EpochFrom: 7, EpochTo: 8, OrderedBy: "policy", Sentence: db.LastMove.Reason, Zero: "after a was last heard",
		WhyNot: []api.WhyNot{{Question: "Why not later or sooner?", Answer: "profile fast: 3 beats, lease 250 ms"}}, Lost: "nothing acknowledged",
		TimeLine: []api.Moment{line(0, api.MomentHeard, "last beat of a heard", "w"), line(150, api.MomentMissed, "3 beats missed: a is silent", "w"), line(262, api.MomentPromise, "promise not to renew the lease of a", "b"), line(262, api.MomentQuorum, "promises suffice", "w"),
			line(264, api.MomentGrant, "grant of epoch 8 to b committed", "w"), line(266, api.MomentData, "volumes writable (3 operations of the journal's tail applied)", "b"), line(268, api.MomentAddress, "10.0.0.50 on ens3, announced", "b"), line(4100, api.MomentReady, "check sql ok", "b")}}
	const text = "cluster {\n  profile = \"fast\"\n}\n\nservice \"db\" {\n  nodes   = [\"a\", \"b\"]\n  address \"10.0.0.50/24\" {}\n\n  volume \"data\" {\n    path = \"/var/lib/postgresql\"\n  }\n  process \"postgres\" {\n    exec = [\"/usr/lib/postgresql/15/bin/postgres\", \"-D\", \"/var/lib/postgresql\"]\n  }\n}\n"
	order := api.Order{Who: "alice", Reason: "room for the shop"}
	_, _ = f.Apply(context.Background(), api.ApplyRequest{Order: order, Text: text}, nil)
	return &replay{Fake: f, explain: &api.Explanation{Kind: "decision", Sentence: d.Sentence, Decision: d}}
}

// ninetyDays has a longer history than a cluster in the lab.
func ninetyDays(*testing.T) []Cluster { return oneCluster(withHistory{fakeWith(fleet(1))}) }

// five has more members than a triangle has corners, and long names.
func five(*testing.T) []Cluster {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		for _, name := range []string{"warehouse-database-03", "warehouse-database-04"} {
			m := s.Members[1]
			m.Name = name
			s.Members = append(s.Members, m)
		}
	})
	return oneCluster(f)
}

func many(*testing.T) []Cluster {
	all := oneCluster(shop())
	for i, name := range []string{"berlin", "hamburg", "lyon", "paris", "turin"} {
		f := apitest.New()
		f.Do(func(s *api.Status) { s.Cluster.Name = name })
		b := api.Backend(f)
		if i == 2 {
			b = hanging{f}
		}
		all = append(all, Cluster{Key: name, Name: name, User: "alice", Role: "read", Command: "hanode --pass " + name + ".pass", As: func(string, string) api.Backend { return b }})
	}
	return all
}
