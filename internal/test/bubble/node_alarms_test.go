package bubble_test

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/node"
	"github.com/hanode/hanode/internal/test/bubble"
)

const (
	withVIP    = `vip "192.0.2.1/32" { interface = "lo" }` + "\n"
	withVolume = `volume "data" { path = "$DIR/db" }` + "\n"
	pager      = `alert "pager" {
  exec = ["/bin/true", "page"]
  severity = "info"
}`
	withLyon = `remote "lyon" {}` + "\n"
)

func awaitEvent(w *bubble.World, m *bubble.Machine, text string) {
	w.Helper()
	w.Until("the log has the event "+text, func() bool {
		return slices.ContainsFunc(m.State().Events, func(e state.Event) bool { return strings.Contains(e.Kind+" "+e.Text, text) })
	})
}

// wantMetrics takes the beginnings of lines without "hanode_". One with a "!" must be absent.
func wantMetrics(w *bubble.World, m *bubble.Machine, lines ...string) {
	w.Helper()
	text := m.Metrics()
	for _, line := range lines {
		if start, absent := strings.CutPrefix(line, "!"); strings.Contains(text, "\nhanode_"+start) == absent {
			w.Errorf("the metrics of %s do not match %s", m.Name, line)
		}
	}
}

func TestAlarmsAboutMembersEndWhenTheyReturn(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		w.Partition([]*bubble.Machine{a}, []*bubble.Machine{b})
		if awaitAlarm(w, a, alarm.LinkDown, "only other members can reach b"); hasAlarm(a, alarm.NodeSilent, "") {
			w.Error("b counts as unreachable although the witness reaches it")
		}
		w.Heal()
		awaitCleared(w, a, alarm.LinkDown)
		w.Kill(witness)
		if awaitAlarm(w, a, alarm.WitnessLost, "w"); hasAlarm(a, alarm.WitnessLost, "no quorum") {
			w.Error("two of three voters count as no quorum")
		}
		w.Kill(b)
		awaitAlarm(w, a, alarm.NoQuorum, "")
		awaitAlarm(w, a, alarm.NodeSilent, "b")
		awaitAlarm(w, a, alarm.WitnessLost, "no quorum")
		wantMetrics(w, a, "quorum 0", `member_up{member="b",role="node"} 0`)
		b.Start()
		witness.Start()
		awaitCleared(w, a, alarm.NoQuorum, alarm.NodeSilent, alarm.WitnessLost)
	})
}

func TestOnlyAnUnplannedMoveIsReportedAsAFailover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVIP, pager)
		a.Stop()
		if awaitActive(w, "b"); hasAlarm(b, alarm.FailedOver, "") || len(w.Calls("stop")) != 1 {
			w.Error("the shutdown of a was not a graceful handover")
		}
		a.Start()
		awaitProtected(w, b)

		b.SetClientLink(false)
		awaitActive(w, "a")
		awaitAlarm(w, a, alarm.FailedOver, "db")
		awaitAlarm(w, b, alarm.NotReady, "db")
		awaitEvent(w, a, alarm.NotReady.Code)
		w.Until("an alert is sent", func() bool { return len(w.Calls("page")) > 0 })
		wantMetrics(w, a, `service_moves_total{kind="failover",service="db"} 1`, `service_protected{service="db"} 0.5`)

		a.SetClientLink(false)
		awaitAlarm(w, a, alarm.Unreachable, "db")
		a.SetClientLink(true)
		b.SetClientLink(true)
		awaitCleared(w, a, alarm.Unreachable)
		awaitCleared(w, b, alarm.NotReady)
	})
}

func TestAServiceThatFailsWithoutAStandbyIsDownUntilItRunsAgain(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		w.OnProgram("warm-up", func(bubble.Call) (int, string) { return 1, "cold cache" })
		a, b, _ := startDB(w, "hook \"h\" {\n at = \"after-start\"\n exec = [\"/bin/true\", \"warm-up\"]\n}", "")
		time.Sleep(5 * time.Second)
		awaitAlarm(w, a, alarm.HookFailed, "cold cache")
		a.Apply(dbSpec("", ""))
		awaitCleared(w, a, alarm.HookFailed)

		w.Kill(b)
		awaitAlarm(w, a, alarm.NodeSilent, "b")
		a.Break("db")
		awaitAlarm(w, a, alarm.Down, "It is not running on a")
		awaitEvent(w, a, "db is not running on a, and no other node can take over")
		a.Repair("db")
		awaitActive(w, "a")
		awaitCleared(w, a, alarm.Down)
	})
}

func TestMetricsOfAHealthyCluster(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVIP, "")
		time.Sleep(10 * time.Second)
		wantMetrics(w, a, `info{cluster="paris",node="a",profile="normal"`, "quorum 1", `alarms{severity="crit"} 0`,
			`service_role{role="active",service="db"} 1`, `service_protected{service="db"} 1`, `service_epoch{service="db"} 1`,
			`member_up{member="w",role="witness"} 1`, "link_up{", "link_rtt_seconds{", "lease_seconds ", "lease_remaining_seconds{",
			"raft_leader ", "raft_term ", "raft_commit_index ", "raft_applied_index ", "raft_fsync_p99_seconds ", "lateness_p999_seconds ",
			"frames_dropped_total 0", "frames_malformed_total 0", "connections_told_total 0", `connections{service="db"} 0`,
			"!renew_round_trip_seconds_count 0", "service_availability_ratio{", "service_availability_seconds{", "service_outages{",
			"!site_holds", "!volume_", "!stream_", "!rewind_")
		wantMetrics(w, b, `service_role{role="standby",service="db"} 1`, "!lease_remaining_seconds")
	})
}

// twoSites runs db on a at paris, with x at lyon as its second site.
func twoSites(w *bubble.World, blocks string) (a, x *bubble.Machine) {
	text := w.Spec(strings.Replace(dbSpec(withLyon+blocks, ""), `, "b"`, "", 1))
	a, x = w.Site("paris", "a")[0], w.Site("lyon", "x")[0]
	invitation := bubble.Do(x, api.OpSiteInvite, api.SiteRequest{Site: "paris", TTLMs: api.Ms(time.Hour)})
	bubble.Do(a, api.OpSiteJoin, api.SiteRequest{Token: invitation.Token})
	time.Sleep(5 * time.Second)
	a.Apply(text)
	awaitActive(w, "a")
	w.Until("lyon has db", func() bool { return x.Service("db").State == api.StateAway })
	return a, x
}

func TestMetricsOfVolumesArchivesAndSites(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, x := twoSites(w, withVolume+"rewind {}\n"+`drill { every = "0s" }`)
		w.Must(a.WriteFile("$DIR/db/file", "12345"))
		time.Sleep(20 * time.Second)
		wantMetrics(w, a, `site_holds{service="db"} 1`, `volume_in_sync{member="a",service="db"} 1`, "volume_position{",
			`volume_written_bytes_total{service="db",volume="data"} 5`, `volume_lag_bytes{member="x",service="db"} 0`,
			"stream_sent_bytes_total{", "stream_wire_bytes_total{", `rewind_recording{service="db"} 1`, "rewind_lag_seconds{",
			"rewind_earliest_timestamp_seconds{", "rewind_mirror_bytes{", "rewind_history_bytes{", "rewind_history_limit_bytes{",
			"job_running{")
		wantMetrics(w, x, `site_holds{service="db"} 0`, "site_copy_age_seconds{", "!service_protected")
	})
}

func TestBothSitesReportALostWANLink(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, x := twoSites(w, "")
		if time.Sleep(5 * time.Second); hasAlarm(a, alarm.SiteSilent, "") || hasAlarm(a, alarm.SiteManual, "") {
			w.Error("healthy sites raise an alarm")
		}
		w.Isolate(x)
		awaitAlarm(w, a, alarm.SiteSilent, "lyon")
		awaitAlarm(w, x, alarm.SiteLost, "paris owns it and is unreachable")
		w.Heal()
		awaitCleared(w, a, alarm.SiteSilent)
		awaitCleared(w, x, alarm.SiteLost)
	})
}

func TestASiteThatWasRestoredFromASnapshotDoesNotServe(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, x := twoSites(w, "")
		a.Stop()
		snapshot := a.StateDir + ".snapshot"
		w.Must(exec.Command("cp", "-a", a.StateDir, snapshot).Run())
		for range 3 {
			a.Start()
			awaitActive(w, "a")
			time.Sleep(5 * time.Second)
			a.Stop()
		}
		w.Must(os.RemoveAll(a.StateDir))
		w.Must(os.Rename(snapshot, a.StateDir))
		a.Start()
		awaitAlarm(w, x, alarm.SiteRolledBack, "paris")
		awaitAlarm(w, a, alarm.OwnSiteRolledBack, "lyon")
		x.Stop()
		x.Start()
		time.Sleep(10 * time.Second)
		if !hasAlarm(x, alarm.SiteRolledBack, "paris") || w.RunsOn("db") != "" {
			w.Errorf("lyon has forgotten the rollback, and db runs on %q", w.RunsOn("db"))
		}
	})
}

func TestSetupCommandsRefuseMistakes(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, ctx, fresh := w.Site("paris", "a")[0], w.Context(), w.Dir+"/new"
		wantCode := func(err error, code api.Code) {
			w.Helper()
			if err == nil || api.AsError(err).Code != code {
				w.Errorf("got %v, want an error of the kind %s", err, code)
			}
		}
		token := bubble.Do(a, api.OpTokenCreate, api.TokenRequest{Role: "witness", TTLMs: api.Ms(time.Hour)}).Token
		for _, c := range []struct {
			dir, name string
			code      api.Code
		}{{a.StateDir, "b", api.CodeRefused}, {fresh, "no name", api.CodeUsage}} {
			_, err := node.Init(ctx, api.InitOptions{DataDir: c.dir, Name: c.name, Advertise: "127.1.9.1"}, nil)
			wantCode(err, c.code)
			_, err = node.Join(ctx, api.JoinOptions{DataDir: c.dir, Name: c.name, Advertise: "127.1.9.1", Token: token}, nil)
			wantCode(err, c.code)
		}
		for token, code := range map[string]api.Code{token: api.CodeRefused, "nonsense": api.CodeUsage} {
			_, err := node.Join(ctx, api.JoinOptions{DataDir: fresh, Name: "b", Advertise: "127.1.9.1", Token: token}, nil)
			wantCode(err, code)
		}
		wantCode(node.Run(ctx, api.RunOptions{DataDir: fresh, Metrics: "no address"}), api.CodeUsage)
		wantCode(node.Run(ctx, api.RunOptions{DataDir: fresh, Health: "no address"}), api.CodeUsage)

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if node.Wipe(ctx, w.Dir) == nil || node.Wipe(short, a.StateDir) == nil {
			w.Fatal("a foreign directory, or that of a running daemon, was wiped")
		}
		a.Stop()
		w.Must(node.Wipe(ctx, a.StateDir))
		if _, err := os.Stat(a.StateDir); err == nil {
			w.Error("the state directory still exists")
		}
	})
}

func TestALostWitnessIsOnlyAWarningWhileAVoteIsSpare(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "w1", "w2", "w3")
		w.Kill(all[4])
		awaitAlarm(w, all[0], alarm.WitnessUnreachable, "w3")
	})
}

func TestASiteReportsASpecThatItCannotCopy(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, x := twoSites(w, "")
		w.Isolate(x)
		awaitAlarm(w, a, alarm.SiteSilent, "lyon")
		x.Break("web") // two running services with one name would count as a split brain
		withoutWeb := bubble.Do(x, api.OpSpec, 0).Text
		x.Apply(withoutWeb + "\n" + `service "web" { nodes = ["x"] }`)
		a.Apply(bubble.Do(a, api.OpSpec, 0).Text + "\nservice \"web\" {\n nodes = [\"a\"]\n" + withLyon + "}")
		w.Heal()
		awaitAlarm(w, x, alarm.SiteSpec, "web")
		bubble.Do(x, api.OpApply, api.ApplyRequest{File: "test.hcl", Text: withoutWeb, Remove: []string{"web"}})
		awaitCleared(w, x, alarm.SiteSpec)
	})
}

func TestAServiceThatAnEarlierReleaseHeldRaisesHeld(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startAtLimit(w, "")
		a.Hold("db")
		w.Kill(b)
		awaitAlarm(w, a, alarm.Held, "db")
	})
}

func TestALostArbiterMakesSiteFailoverManual(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := twoSites(w, "")
		arbiter, token := w.Arbiter("arbiter")
		bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
		time.Sleep(5 * time.Second)
		a.Apply(strings.Replace(dbSpec(withLyon+"site_failover = \"automatic\"\n max_loss = \"1m\"", ""), `, "b"`, "", 1))
		time.Sleep(5 * time.Second)
		w.Kill(arbiter)
		awaitAlarm(w, a, alarm.SiteManual, "arbiter")
	})
}
