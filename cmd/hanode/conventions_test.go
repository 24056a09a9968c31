package main

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"github.com/hanode/hanode/internal/api"
)

func TestHelpFitsOnOneScreen(t *testing.T) {
	w := newWorld(t)
	help := w.want(0, "Daily work:\n  status      Show the state", "", "--help").out
	lines := strings.Split(strings.TrimSuffix(help, "\n"), "\n")
	if len(lines) > 23 || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 80 }) {
		t.Errorf("the help and a prompt do not fit in 80 columns and 24 lines:\n%s", help)
	}
	w.want(0, help, "", "-h")
	w.want(api.ExitUsage, "", help)
	w.want(0, "hanode switchover", "", "switchover", "--help")

	all := w.want(0, "--credential", "", "help").out
	root := commands(w.env(nil, io.Discard, io.Discard))
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() && !strings.Contains(all, "\n  "+cmd.Name()+" ") {
			t.Errorf("hanode help does not list %s", cmd.Name())
		}
	}
	if strings.Contains(all, "Additional Commands") || strings.Contains(all, "--pass") {
		t.Errorf("unexpected help:\n%s", all)
	}
	for _, name := range dailyCommands {
		if cmd, _, _ := root.Find([]string{name}); cmd.Name() != name {
			t.Errorf("the help names %s, which is not a command", name)
		}
	}
}

func TestConventionalFlagsWork(t *testing.T) {
	w := newWorld(t)
	w.want(0, "hanode 1.0.3", "", "--version")
	w.want(0, `"version":"1.0.3"`, "", "--version", "--json")
	w.want(0, "hanode switchover db --base", "", "switchover", "db", "--dry-run")
	w.want(2, "", "add --yes", "service", "stop", "db")
	if len(w.Orders) != 0 {
		t.Fatalf("executed %q", w.Orders)
	}
	w.want(0, "db", "", "service", "stop", "db", "-y")
	if len(w.Orders) != 1 {
		t.Errorf("executed %q", w.Orders)
	}
	for _, cmd := range allCommands(commands(w.env(nil, io.Discard, io.Discard))) {
		if f := cmd.Flags(); f.Lookup("yes") != f.ShorthandLookup("y") || (f.Lookup("plan") == nil) != (f.Lookup("dry-run") == nil) {
			t.Errorf("%s is missing -y or --dry-run", cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Usage == "" {
				t.Errorf("%s --%s has no description", cmd.CommandPath(), f.Name)
			}
		})
	}
}

func TestReleasedFlagsSetTheSameValuesAsTheirNewNames(t *testing.T) {
	w := newWorld(t)
	for _, c := range []struct{ line, flag, want string }{
		{"status --pass f", "credential", "f"},
		{"web --pass f --credential g --pass h", "credential", "[f,g,h]"},
		{"site remove lyon --guest c", "remote", "c"},
		{"site remove lyon --gone-for-good", "permanently", "true"},
		{"apply f --spec-version 3", "base", "3"},
		{"wait db --state in-sync", "for", "in-sync"},
	} {
		cmd, rest, err := commands(w.env(nil, io.Discard, io.Discard)).Find(strings.Fields(c.line))
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err != nil || cmd.Flag(c.flag).Value.String() != c.want {
			t.Errorf("%s: --%s is %v, want %s: %v", c.line, c.flag, cmd.Flag(c.flag).Value, c.want, err)
		}
	}
	for want, variables := range map[string]map[string]string{"old": {"HANODE_PASS": "old"}, "new": {"HANODE_PASS": "old", "HANODE_CREDENTIAL": "new"}} {
		e := w.env(nil, io.Discard, io.Discard)
		e.Getenv = func(name string) string { return variables[name] }
		if commands(e); e.pass != want {
			t.Errorf("%v: the credential is %q", variables, e.pass)
		}
	}
}

func TestATypoGetsASuggestion(t *testing.T) {
	w := newWorld(t)
	for line, want := range map[string]string{
		"stauts":               `unknown command "stauts". Did you mean "status"?`,
		"swithcover db --to b": `Did you mean "switchover"?`,
		"switch db":            `Did you mean "switchover"?`,
		"node darin a":         `unknown command "darin" for "hanode node". Did you mean "drain"?`,
		"web lgoin":            `Did you mean "login"?`,
		"status --wacth":       "unknown flag: --wacth. Did you mean --watch?",
		"status --jsno":        "Did you mean --json?",
		"pause db --dryrun":    "Did you mean --dry-run?",
		"pause db -plan":       "Did you mean --plan?",
		"status --nonsense":    "unknown flag: --nonsense\n",
		"volume nonsense":      "choose one of list,",
		"stop db":              "do:   hanode service stop db\n",
		"log":                  "do:   hanode events\n",
	} {
		w.want(2, "", want, strings.Fields(line)...)
	}
}

func TestSynonymsDoTheSameAsTheirOriginals(t *testing.T) {
	for synonym, original := range map[string]string{
		"node drain a": "member drain a", "drain a": "member drain a", "node list": "member list", "alarms": "alarm list",
		"service pause db": "pause db", "service status db": "status db",
	} {
		got, want := newWorld(t).run(strings.Fields(synonym)...), newWorld(t).run(strings.Fields(original)...)
		if got != want || got.status != 0 {
			t.Errorf("%s: %+v\n%s: %+v", synonym, got, original, want)
		}
	}
}

// withSecondService adds a service that is down, with an alarm, and gives db a volume that is catching up.
func withSecondService(w *world) {
	w.Do(func(s *api.Status) {
		s.Services[0].Volumes = []api.Volume{{Name: "data", Path: "/srv/db", Mode: "sync", Copies: []api.Copy{
			{Member: "a", State: "all"}, {Member: "b", State: "resync", DoneBytes: 100 << 20, TotalBytes: 300 << 20, RateBytes: 50 << 20, EtaMs: api.Ms(4 * time.Second)}}}}
		s.Services = append(s.Services, api.Service{Name: "mail", State: api.StateFailed, Protection: api.Down})
		s.Alarms = []api.Alarm{{Code: "of-mail", Severity: "crit", Object: "mail/spool"}, {Code: "of-b", Severity: "info", Object: "b"}}
	})
}

func TestStatusOfOneService(t *testing.T) {
	w := newWorld(t)
	withSecondService(w)
	if r := w.want(0, "db", "", "status", "db"); strings.Contains(r.out, "mail") {
		t.Errorf("shows another service:\n%s", r.out)
	}
	var s api.Status
	if err := json.Unmarshal([]byte(w.want(0, "db", "", "status", "db", "--json").out), &s); err != nil || len(s.Services) != 1 || len(s.Alarms) != 1 || s.Alarms[0].Code != "of-b" {
		t.Errorf("%v: %+v", err, s)
	}
	w.want(1, "mail", "", "status", "mail")
	w.want(0, "mail", "", "status")
	w.want(2, "", "unknown service dbb", "status", "dbb")
	w.want(0, "HANODE OK", "", "status", "db", "--nagios")
	w.want(2, "HANODE CRITICAL", "", "status", "mail", "--nagios")
	w.want(3, "HANODE UNKNOWN", "", "status", "dbb", "--nagios")
	w.Do(func(s *api.Status) { s.Services[0].State = api.StateStopped })
	w.want(1, "stopped", "", "status", "db")
	w.Do(func(s *api.Status) { s.Cluster.Quorum = false })
	w.want(4, "db", "", "status", "db")
	w.want(4, "", "the state of dbb is unknown", "status", "dbb")
}

func TestVolumesAreListedWithoutNamingAService(t *testing.T) {
	w := newWorld(t)
	withSecondService(w)
	w.want(0, "db/data  /srv/db      sync  a in sync; b catching up (100 MiB of 300 MiB", "", "volume", "list")
	w.want(0, `{"volumes":[{"service":"db","name":"data","path":"/srv/db"`, "", "volume", "list", "--json")
	w.want(0, `{"volumes":[]}`, "", "volume", "list", "mail", "--json")
	w.want(2, "", "unknown service dbb", "volume", "list", "dbb")
	if all, one := w.run("volume", "status"), w.run("volume", "status", "db"); all != one || all.status != 0 {
		t.Errorf("%+v, want %+v", all, one)
	}
	w.want(0, `{"services":[{"action":"status"`, "", "volume", "status", "--json")
	w.Do(func(s *api.Status) { s.Cluster.Quorum = false })
	w.want(4, "db/data", "may be out of date", "volume", "list")
}

func TestWaitShowsTheProgressOfAResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		withSecondService(w)
		w.Do(func(s *api.Status) { s.Services[0].InSync = []string{"a"} })
		var errOut bytes.Buffer
		e := w.env(nil, io.Discard, &errOut)
		e.Now = time.Now
		status := run(t.Context(), e, []string{"wait", "db", "--for", "in-sync", "--timeout", "5s"})
		for _, want := range []string{"for db to become in-sync", "+1 s  db/data on b is catching up (100 MiB of 300 MiB, 50 MiB/s, about 4", "why:  db/data on b is catching up"} {
			if status != api.ExitTimeout || strings.Count(errOut.String(), want) != 1 {
				t.Errorf("exit %d, want %q once in:\n%s", status, want, errOut.String())
			}
		}
	})
}
