package terminal

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/api/incident"
)

var refused = &api.Error{Code: api.CodeUnreachable, What: "cannot connect to the hanode daemon on this machine"}

func loseQuorum(s *api.Status) {
	s.Cluster.Quorum, s.Cluster.Votes.Heard, s.Source = false, 1, api.SourceLocal
	s.Members[1].State, s.Members[2].State = api.MemberSilent, api.MemberSilent
	for i := range s.Services {
		s.Services[i].State, s.Services[i].Protection = api.StateFailed, api.Down
	}
}

func TestEveryPageBeginsWithTheSharedHeadline(t *testing.T) {
	for _, f := range []*apitest.Fake{apitest.New(), large(500)} {
		for _, fault := range []func(*api.Status){func(*api.Status) {}, func(s *api.Status) { s.Members[1].State = api.MemberSilent }, loseQuorum} {
			f.Do(fault)
			st, _ := f.Status(t.Context(), api.StatusQuery{})
			d := start(t, local(t, f))
			for _, key := range []string{"1", "enter", "2", "3", "4", "5", "6", "7", "8", "0", "?"} {
				if d.press(key); !strings.HasPrefix(d.text(), incident.Headline(st).Line()) {
					t.Fatalf("after %s, the screen does not begin with %q:\n%s", key, incident.Headline(st).Line(), d.screen())
				}
			}
		}
	}
}

func TestAnActionRunsOnlyAfterItsPlanIsConfirmed(t *testing.T) {
	f := apitest.New()
	d := start(t, local(t, f))
	d.press("S")
	d.sees("switchover of db, a to b", "> [ Cancel ]", "Command: hanode switchover db", "Expected outage: unknown.")
	d.press("enter")
	d.ran(f)

	d.hold = true // these keys arrive before the plan
	d.press("S", "tab", "right")
	d.release()
	d.sees("> [ Cancel ]")
	d.send(tea.PasteMsg{Content: "\t\r"})
	d.ran(f)

	d.press("shift+tab", "kernel upgrade, q", "tab", "tab", "enter")
	d.ran(f, "switchover of db, a to b")
	d.sees("db is active on b", "done")
	if all, _ := f.Decisions(t.Context(), 1); all[0].Reason != "kernel upgrade, q" {
		t.Errorf("the reason is %q", all[0].Reason)
	}
	d.press("enter")
	d.sees("db served active b a")
}

func TestAnOutdatedPlanIsRefusedAndCanBeMadeAgain(t *testing.T) {
	f := apitest.New()
	d := start(t, local(t, f))
	d.press("S")
	f.Happen("something else")
	d.press("right", "enter")
	d.ran(f)
	d.sees("FAILED", "r plan again")
	d.press("r", "right", "enter")
	d.ran(f, "switchover of db")
}

func TestForceNeedsItsPhrasesAndAnUnchangedCluster(t *testing.T) {
	f := apitest.New()
	f.Risk = api.Risk{Bytes: 4096, Operations: 3}
	d := start(t, local(t, baseless{f}))
	d.choose("force")
	d.press("tab", "right") // the default target is refused, so Tab leads to that choice
	d.sees("At risk: 4 KiB in 3 acknowledged operations", `Type "db"`, `Type "a is off"`, "To: < b >")
	d.press("shift+tab", "shift+tab", "right", "enter")
	d.sees(`Nothing was changed. Type "db" to confirm.`)
	d.press("db", "tab", "a is on", "tab", "tab", "enter")
	d.sees(`Type "a is off" to confirm.`)
	d.press("backspace", "ff", "tab", "tab")
	f.Happen("db was restarted")
	d.press("enter")
	d.sees("has changed since this plan was made")
	d.ran(f)
	d.press("r", "shift+tab", "a is off", "shift+tab", "db", "tab", "tab", "tab", "enter")
	d.ran(f, "force of db, a to b")
}

func TestARefusedPlanCannotBeConfirmed(t *testing.T) {
	f := apitest.New()
	f.Do(func(s *api.Status) { s.Services[0].InSync = []string{"a"} })
	d := start(t, local(t, f))
	d.press("S", "right")
	d.sees("312 MiB behind", "> [ Cancel ]")
	d.seesNo("[ Switch over ]")
}

func TestActionsAreDisabledWhenTheyCannotWork(t *testing.T) {
	for why, change := range map[string]func(*driver, *apitest.Fake){
		"started with --read-only":   func(d *driver, _ *apitest.Fake) { d.m.cfg.ReadOnly = true },
		"without a quorum":           func(_ *driver, f *apitest.Fake) { f.Do(loseQuorum) },
		"until the cluster responds": func(_ *driver, f *apitest.Fake) { f.Fail = refused },
		"requires the role operate":  func(d *driver, _ *apitest.Fake) { d.m.Role = "read" },
	} {
		f := apitest.New()
		d := start(t, local(t, f))
		d.press("P")
		change(d, f)
		d.wait(time.Second)
		if d.m.Role == "" { // the dialog was already open
			d.press("right", "enter")
			d.sees(why)
		}
		d.press("esc", "2", "D")
		d.sees(why)
		d.seesNo("[ Cancel ]")
		d.ran(f)
	}
	d := start(t, local(t, apitest.New()))
	d.m.cfg.ReadOnly = true
	if d.press("8", "E", ":"); d.m.prompt != nil {
		t.Error("a read-only console takes commands")
	}
}

func TestWithoutTheDaemonTheLastStateIsShownWithItsAgeAndNothingIsGreen(t *testing.T) {
	for name, fail := range map[string]func(*driver, *apitest.Fake){
		"killed": func(_ *driver, f *apitest.Fake) { f.Fail = refused },
		"hung":   func(d *driver, _ *apitest.Fake) { d.hold = true },
	} {
		f := apitest.New()
		f.Happen("an event from before")
		d := start(t, local(t, f))
		d.press("5", "1")
		if !d.hasGreen() {
			t.Fatalf("a healthy cluster has no green:\n%q", d.raw())
		}
		fail(d, f)
		d.wait(time.Second)
		d.wait(4 * time.Second)
		d.sees("The daemon on a is not responding.", "LAST KNOWN STATE, 5 s old", "db unknown was active")
		for _, key := range []string{"1", "enter", "2", "enter", "3", "4", "6", "7", "8", "0", "5"} {
			if d.press(key); d.hasGreen() {
				t.Errorf("%s: after %s, something is green:\n%q", name, key, d.raw())
			}
		}
		d.wait(time.Second)
		d.sees("an event from before", "This page was last updated at")
		f.Fail = nil
		d.release()
		d.wait(minTimeout)
		d.press("1")
		d.sees("db served active")
	}
}

func TestTheConsoleStartsWithoutTheDaemon(t *testing.T) {
	f := apitest.New()
	f.Fail = refused
	c := local(t, f)
	d := start(t, c)
	d.sees("The local daemon is not responding.", refused.What)

	saved := apitest.Healthy()
	saved.At = api.At(apitest.Epoch0.Add(-10 * time.Minute))
	decision := &api.Decision{ID: "D-7", Service: "db", Sentence: "b was unreachable", TimeLine: []api.Moment{{OffsetMs: api.Ms(750 * time.Millisecond), What: "lease expired"}}}
	if api.SaveLastStatus(c.StateDir, &saved) != nil || api.SaveLastDecisions(c.StateDir, []*api.Decision{decision}) != nil {
		t.Fatal("cannot save the state")
	}
	d = start(t, c)
	d.sees("LAST KNOWN STATE, 10 min old", "db unknown was active")
	d.press("x")
	d.sees("b was unreachable", "last known state", "750 ms |########################| lease expired")
}

func TestAnotherClusterOpensWhileOneIsUnreachable(t *testing.T) {
	dead, alive := apitest.New(), large(3)
	dead.Fail = refused
	d := start(t, Cluster{Name: "paris", Backend: dead, Role: "admin"}, Cluster{Name: "lyon", Backend: alive, Role: "admin"})
	d.sees("No node of paris is responding.")
	d.press("0", "j", "enter", "P", "right", "enter")
	d.ran(alive, "pause")
}

func TestFiveHundredServicesWithLongNames(t *testing.T) {
	f := large(500)
	f.Do(func(s *api.Status) {
		s.Services[321].State, s.Services[321].Protection, s.Services[321].Note = api.StateFailed, api.Down, "the disk is full"
	})
	d := start(t, local(t, f))
	d.sees("1 of 500", longService(321)+": failed. The disk is full.")
	if row := regexp.MustCompile(`> \S+321 +DOWN +failed +\S*01\S* +\S*02\S* `); !row.MatchString(d.screen()) {
		t.Errorf("the first row is not the failed service with distinguishable nodes:\n%s", d.screen())
	}
	d.press("/", "europe-04", "enter", "j", "j")
	d.sees("3 of 10 (500 in all)", longService(42)+" runs on "+longA)

	// The selection stays on its service when the order changes.
	f.Do(func(s *api.Status) { s.Services[47].State, s.Services[47].Protection = api.StateFailed, api.Down })
	d.wait(time.Second)
	d.sees("4 of 10", longService(42)+" runs on")
	d.press("2")
	d.sees("500 services", "If "+longA+" fails")
}

func TestMarkedServicesAreMovedTogether(t *testing.T) {
	f := large(30)
	f.Do(func(s *api.Status) { s.Services[11].InSync = []string{longA} })
	d := start(t, local(t, f))
	d.press("/", "-01", "enter", "esc", "/", "europe-01", "enter", "*", "g", " ", "S")
	d.sees("Switch over 9 services", "8 to run in sequence, 1 skipped.", "312 MiB behind")
	f.Do(func(s *api.Status) { // its plan is now a move in the other direction
		s.Services[12].Active, s.Services[12].Standby = longB, longA
	})
	d.press("right", "enter")
	d.sees("7 of 9 succeeded, 1 failed, 1 skipped.", longService(12)+" failed: nothing was changed")
	if len(f.Orders) != 7 || !strings.Contains(f.Orders[0], longService(13)) {
		t.Errorf("the daemon ran %q", f.Orders)
	}
}

func TestQuittingAsksAgainWhileAnActionRuns(t *testing.T) {
	f := apitest.New()
	d := start(t, local(t, f))
	d.press("S", "right")
	d.hold = true
	d.press("enter", "esc")
	running := d.held
	d.hold, d.held = false, nil
	d.sees("w 1 running")
	if d.press("q"); d.quit {
		t.Fatal("the console quit without a warning")
	}
	d.held = running
	d.release()
	d.sees("Switch over db has finished.")
	if d.press("w", "enter", "q"); !d.quit {
		t.Fatal("the console did not quit")
	}
}

func TestEscIsRecognizedWhenTheNextKeyArrivesWithIt(t *testing.T) {
	d := start(t, local(t, apitest.New()))
	d.press("S")
	d.send(tea.KeyPressMsg{Code: '2', Mod: tea.ModAlt})
	d.sees("-- Members")
}

func TestFoldingLosesNoText(t *testing.T) {
	for _, line := range []string{strings.Repeat("word ", 50), strings.Repeat("x", 200), "a " + strings.Repeat("日本語", 40), strings.Repeat("e\u0301", 200), "\x1b[1m" + strings.Repeat("bold text ", 20) + "\x1b[0m"} {
		for columns := 2; columns < 90; columns++ {
			folded := pen{ui.Options{Width: columns}}.fold([]string{line})
			joined := strings.ReplaceAll(ansi.Strip(strings.Join(folded, "")), " ", "")
			if joined != strings.ReplaceAll(ansi.Strip(line), " ", "") || slices.ContainsFunc(folded, func(l string) bool { return width(l) > columns }) {
				t.Fatalf("%q in %d columns is %q", line, columns, folded)
			}
		}
	}
}

func TestHostNamesKeepWhatDistinguishesThem(t *testing.T) {
	for _, names := range [][]string{
		{longA, longB}, {"db01-prod-fra-example-org", "db02-prod-fra-example-org"}, {"fra-prod-postgres-db01", "fra-prod-postgres-db02", "fra-prod-postgres-db11"},
		{"node-with-a-long-name", "node-with-a-long-name-2"}, {"alpha-production", "b"},
	} {
		for n := 8; n < 50; n++ {
			seen := map[string]bool{}
			for _, name := range names {
				short := cutAmong(names)(name, n)
				if seen[short] || width(short) > n || len(name) <= n && short != name {
					t.Errorf("%s in %d columns is %q", name, n, short)
				}
				seen[short] = true
			}
		}
	}
}

// Random keys, sizes and faults never crash the console, overflow the screen, or let foreign text control the terminal.
func TestRandomUseKeepsTheScreenIntact(t *testing.T) {
	const noisy = "wide 日本語 \x1b]0;title\x07 \x1b[2J\r\nline\ttab \u202e"
	keys := strings.Fields("1 2 3 4 5 6 7 8 0 enter enter enter esc esc tab shift+tab left right right up down pgdown backspace j G g s * / ? M M S B P R C D U A o x l a c d r b v u i w f y [ ]")
	styles := regexp.MustCompile("\x1b\\[[0-9;]*m")
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 1))
		f := []*apitest.Fake{apitest.New(), large(30), large(0)}[seed%3]
		f.Happen(noisy)
		f.Do(func(s *api.Status) {
			s.Alarms = []api.Alarm{{Code: "clock-skew", Severity: "warn", Object: noisy, Text: noisy, Remedy: noisy}}
			s.Incidents = []api.Incident{{ID: "I-1", Severity: "warn", Object: noisy, Title: noisy, Summary: noisy, Actions: []string{noisy}}}
			for i := range s.Services {
				s.Services[i].Note, s.Services[i].Checks = noisy, []api.Check{{Name: "sql", State: "failing", Output: noisy}}
			}
		})
		d := start(t, local(t, f), Cluster{Name: noisy, Backend: apitest.New()})
		for step := range 400 {
			switch r.IntN(40) {
			case 0:
				d.send(tea.WindowSizeMsg{Width: 50 + r.IntN(80), Height: 14 + r.IntN(20)})
			case 1:
				d.send(tea.PasteMsg{Content: noisy})
			case 2:
				f.Fail = []error{nil, nil, refused}[r.IntN(3)]
			case 3, 4:
				d.wait(2 * time.Second)
			default:
				d.press(keys[r.IntN(len(keys))])
			}
			if rest := styles.ReplaceAllString(d.raw(), ""); strings.ContainsAny(rest, "\x1b\x07\r\t\u202e") {
				t.Fatalf("seed %d, step %d: the screen has a control character:\n%q", seed, step, rest)
			}
		}
		for size := range 4 {
			d.send(tea.WindowSizeMsg{Width: size, Height: size})
			d.raw()
		}
	}
}
