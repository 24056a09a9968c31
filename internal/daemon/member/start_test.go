package member

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// sharePort makes the member use a port that outlives it, as on a witness.
func (h *host) sharePort() {
	var ident Identity
	must(h.t, ReadIdentity(h.dir, &ident))
	port, err := link.Listen(link.Config{Listen: []netip.AddrPort{netip.MustParseAddrPort(ident.Advertise[0])}})
	must(h.t, err)
	go port.Run(h.t.Context())
	h.configure = func(c *Config) { c.Endpoint = port }
}

func TestAMemberWithAnInvalidIdentityDoesNotStart(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := founder(t)
		for want, damage := range map[string]func(*Dir){
			"xyz":                      func(d *Dir) { d.Identity.NodeID = "xyz" },
			"invalid address":          func(d *Dir) { d.Identity.Advertise = []string{"db01"} },
			"0 listen addresses":       func(d *Dir) { d.Identity.Advertise = nil },
			"unknown role":             func(d *Dir) { d.Identity.Role = "judge" },
			"invalid cluster identity": func(d *Dir) { d.Identity.ClusterID = "?" },
			movesFile:                  func(d *Dir) { d.Path = t.TempDir(); must(t, obstruct(d.Path+"/"+movesFile)) },
		} {
			a.configure = func(c *Config) { damage(c.Dir) }
			wantFailure(t, a.open(), want)
		}
	})
}

func TestAMemberDoesNotStartWithoutATimer(t *testing.T) {
	wantFailure(t, sysfault.Fail(t, "timerfd", founder(t).open), "cannot create a timer")
}

func TestAFailedStartReleasesThePortAndTheLog(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		for _, shared := range []bool{false, true} {
			a := founder(t, configured(func(c *Config) { c.Log, c.Wall = nil, nil }))
			if shared {
				a.sharePort()
			}
			for _, call := range []string{"open .*/raft.db", "rename .*" + begunFile, "stat .*/raft.db"} {
				expect(t, call+" is reported", sysfault.Is(sysfault.Fail(t, call, a.open)), true)
				expect(t, "open files", sysfault.OpenFiles(a.dir), "[]")
				if strings.Contains(call, begunFile) {
					a.start()
					a.stop()
				}
			}
			wantFailure(t, sysfault.Fail(t, "stat .*/raft.db", a.open), "cannot access the Raft log")
			a.start()
			a.enroll("b")
			a.stop()
		}
	})
}

func TestAStoppedMemberNoLongerAnswersForItsFormerCluster(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		a.stop()
		former := a.m.ident.ClusterID
		must(t, errOf(a.m.Dir().OrderRecover(nil, "test", "")), errOf(FinishRecover(a.dir)))
		a.sharePort()
		for range 2 {
			a.start()
			expect(t, "former clusters", len(a.m.former), 1)
			caller := link.Outsider{ClusterID: former, Certificate: a.m.Dir().PKI.TLS(), Verify: func([]*x509.Certificate) error { return nil }}
			wantFailure(t, errOf(caller.Dial(t.Context(), a.m.NodeAddrs(false), link.API)), "certificate")
			a.stop()
		}
	})
}

func TestAMemberExitsIfItsPortCannotBeServed(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := founder(t)
		must(t, a.open())
		go a.m.ep.Run(t.Context())
		synctest.Wait()
		a.run(a.m.Run)
		wantFailure(t, a.exit(), "already been started")

		b := idle(t)
		b.m.Mesh().Close()
		wantFailure(t, b.m.serveRelay(t.Context()), "cannot accept relayed commands")
		wantFailure(t, b.m.serveRenewals(t.Context()), "cannot accept certificate requests")
	})
}

func TestAMemberExitsIfANewerRunOfItIsKnown(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		b := single(t).add("b")
		eventually(t, "b is admitted", b.joined)
		b.stop()
		must(t, writeIncarnation(b.dir, 0))
		b.start()
		expect(t, "it is a second run", errors.Is(b.exit(), link.ErrSecondRun), true)
	})
}

func TestAStoppedMemberAnswersEveryCallWithAnError(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed().admitted()
		a.feed(specCommand(t, webSpec))
		for wanted, d := range map[string]interface {
			Look(cluster.ServiceNo) (decide.Look, bool)
		}{
			"web": a.m.Detail("web"), "all": a.m.DetailAll(), "none": a.m.Detail()} {
			_, evaluated := d.Look(1)
			expect(t, "web is evaluated in the detail of "+wanted, evaluated, wanted != "none")
		}
		expect(t, "stopped", a.m.Stopped(), false)
		a.stop()
		expect(t, "stopped", a.m.Stopped(), true)
		ctx, fsm := t.Context(), machine{a.m.loop}
		for range 30 { // a call either enters the queue or does not
			_, _, summarize := a.m.Summarize()
			_, _, _, observe := a.m.Observe(nil)
			for i, err := range []error{summarize, observe, a.m.Snapshot().Err(), a.m.DetailAll().Err(), a.m.WaitJoined(ctx),
				a.m.found(ctx), a.m.lookAtCert(ctx), errOf(a.m.health.keys()), errOf(fsm.Snapshot()), fsm.Restore(nil),
				errOf(encodeResult(fsm.Apply(9, nil)))} {
				expect(t, fmt.Sprint("call ", i), err, errStopped)
			}
		}
		expect(t, "a join", a.m.authorize(ctx, a.request(pki.Token{Role: cluster.RoleNode}, "b")), errStopped)
		wantFailure(t, errOf(encodeResult(7)), "type int")
	})
}

func TestTimeoutsAreTheLongestUntilTheProfileIsKnown(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed()
		expect(t, "before the admission", values(a.m.patience()), "[750ms 1.5s]")
		expect(t, "with profile normal", values(a.admitted().m.patience()), "[300ms 600ms]")
		a.feed(state.Command{Pin: &state.Pin{Profile: "fast"}})
		expect(t, "with profile fast", values(a.m.patience()), "[200ms 250ms]")
	})
}

func TestAnAlarmOfRaftNamesTheMemberAsOperatorsKnowIt(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		var got raft.Alarm
		a := idle(t, configured(func(c *Config) { c.OnAlarm = func(a raft.Alarm) { got = a } }))
		a.m.onAlarm(raft.Alarm{Kind: raft.AlarmSetBack, Member: a.m.serverID, Text: a.m.serverID + " was rolled back"})
		expect(t, "alarm", got.Member+": "+got.Text, "a: a was rolled back")
	})
}

func TestAMemberWithoutServicesConfirmsEveryFence(t *testing.T) {
	var events []decide.Event
	local := Nothing{Step: func(e decide.Event) { events = append(events, e) }}
	local.Do(decide.Joined{})
	local.Do(decide.Close{Service: 2, Epoch: 3})
	Nothing{}.Do(decide.Close{})
	expect(t, "events", events, values(decide.Shut{Service: 2, Epoch: 3}))
}

func TestTheLabDelaysWritesOnlyWhileItsFileExists(t *testing.T) {
	log, file := slog.New(slog.DiscardHandler), t.TempDir()+"/delay"
	t.Setenv(FaultDiskEnv, "")
	expect(t, "enabled by default", FaultDisk(log) != nil, false)
	t.Setenv(FaultDiskEnv, file)
	delay := FaultDisk(log)
	expect(t, "without the file", delay(), "0s")
	must(t, os.WriteFile(file, []byte("2s\n"), 0o600))
	expect(t, "with the file", delay(), "2s")
}

// observer is a Local that shows the log to a function.
type observer struct {
	Nothing
	applied func(*state.Command)
}

func (o observer) Applied(_ uint64, c *state.Command, _ state.Outcome) { o.applied(c) }

func TestANewLeaderCoordinatesOnlyAfterItHasAppliedTheOldLog(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t, configured(func(c *Config) { c.Slow = func() time.Duration { return time.Millisecond } }))
		a.stop()
		must(t, a.open())
		a.m.SetLocal(observer{applied: func(c *state.Command) {
			if c.Init != nil {
				a.record(fmt.Sprint(a.m.core.Leads()))
			}
		}})
		a.takeCalls()
		a.run(a.m.Run)
		for deadline := time.Now().Add(time.Minute); !a.leads() && time.Now().Before(deadline); {
			a.m.onState(raft.State{Running: true}) // the report of its candidacy can be handled at any time
			time.Sleep(200 * time.Microsecond)
		}
		expect(t, "a led at the first entry", a.takeCalls(), "[false]")
		a.m.onState(raft.State{Running: true})
		synctest.Wait()
		expect(t, "a leads after an outdated report", values(a.leads(), a.m.leading.Load()), "[true true]")
	})
}

func TestANewClusterHasItsFounderAndARandomGossipKey(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := founder(t)
		a.start()
		eventually(t, "the cluster exists", func() bool { return a.state().ClusterID != "" })
		synctest.Wait()
		expect(t, "members", len(a.state().Members), 1)
		expect(t, "the key is predictable", bytes.Equal(a.state().GossipKeys[0].Key, newGossipKey()), false)
	})
}

func TestRepeatedProbesLeakNoSockets(t *testing.T) {
	t.Chdir(t.TempDir())
	l, err := net.Listen("unix", "api")
	must(t, err)
	defer l.Close()
	open := func() int { all, err := os.ReadDir("/proc/self/fd"); must(t, err); return len(all) }
	before := open()
	for range 10 {
		expect(t, "the probes", values(answers("api"), Absent(at(1))), "[true []]")
	}
	expect(t, "each probe leaks a socket", open() >= before+10, false)
}
