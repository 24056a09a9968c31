package server

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/region"
)

// addRegions gives the service a memory region in addition to its volume.
func (b *testbed) addRegions() {
	for _, n := range []*testNode{b.a, b.b} {
		n.spec.Memory = &Memory{Images: n.path("memory/db"), Regions: []cluster.MemorySpec{{Name: "calls", Size: 4096, Checkpoint: "sync"}}}
	}
}

func TestAReplicaIsOnlyAsGoodAsItsFilesAndItsMemory(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.addRegions()
		a, standby := b.pair()
		if st := a.h.eng.Status(); len(st.Regions) != 1 || !st.Replicas[0].Good || !a.reported(2).Good {
			b.Errorf("with both connections: %+v", st)
		}
		dials := len(a.sent.of(kindDial))
		pass(2 * dialAgain)
		wantEqual(b, "dials while connected", len(a.sent.of(kindDial))+len(standby.sent.of(kindDial)), dials)
		wantEqual(b, "replicas known to the standby", standby.h.both.regions.Status().Replicas, nil)

		b.links[link.Memory].Close()
		pass(2 * lookActive)
		lost := a.h.both.regions.Status().Replicas
		for _, r := range []cluster.Copy{a.h.eng.Status().Replicas[0], a.reported(2)} {
			if r.Good || r.Connected || len(lost) != 1 || r.State != lost[0].State {
				b.Errorf("without the connection for memory: %+v, memory %+v", r, lost)
			}
		}
		b.until("it reconnects", func() bool { return a.h.eng.Status().Replicas[0].Good })

		wantErr(b, a.h.eng.Drain(canceled()), "canceled")
		a.h.eng.Fence("a move")
		wantEqual(b, "roles", []string{a.Status().Role, a.h.both.regions.Status().Role}, []string{"fenced", "fenced"})
		standby.fs.fail("state")
		wantInjected(b, standby.h.eng.Close(b.Context()))
		wantEqual(b, "the connection for memory is closed", b.links[link.Memory].peerClosed(), true)
		<-standby.h.both.regions.ended
	})
}

func TestAPromotionNeedsBothFilesAndMemory(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.addRegions()
		a := b.a.open()
		wantErr(b, errOf(a.h.both.regions.Lead(canceled(), 1)), "has not reached epoch 1")
		done := inBackground(func() error { return errOf(a.h.eng.Lead(b.Context(), 1)) })
		b.wantBlocked(done)
		b.must(a.abortMount(0))
		a.grant()
		wantErr(b, b.await(done), "was aborted")
		wantEqual(b, "the role of the memory", a.h.both.regions.Status().Role, "standby")

		a.open().grant()
		a.h.both.regions.Fence("")
		if _, err := a.lead(); err == nil || a.gate() == nil {
			b.Errorf("with fenced memory: promotion %v, gate %v", err, a.gate())
		}

		a.kill()
		a.spec.Memory.Had = true
		b.must(os.RemoveAll(a.path("memory")))
		a.open().grant()
		wantErr(b, errOf(a.lead()), "hanode force db")
		if st := a.h.eng.Status(); st.Promotable || st.Role != "standby" || !strings.Contains(st.Inconsistent, "images") {
			b.Errorf("without its images: %+v", st)
		}
	})
}

func TestMemoryNeedsADirectoryOfItsOwn(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.addRegions()
		a := b.a
		wantErr(b, sysfault.Fail(b, "^mkdir .*/memory$", a.tryOpen), "cannot create the directory for memory regions")
		for _, call := range []string{"^flock .*/data$", "^stat .*/memory$", "^chmod .*/memory$", "^mkdir .*/memory/db"} {
			wantReported(b, call, a.tryOpen)
		}
		b.must(os.Chmod(a.path("memory"), 0o777))
		wantErr(b, a.tryOpen(), "was not created by hanode (owner 0")
	})
}

func TestTheSocketIsPublicOnlyForServicesWithSeveralUsers(t *testing.T) {
	for owner, want := range map[int]os.FileMode{os.Geteuid(): 0o600, -1: 0o666} {
		start := memoryOnly(t)
		start.Memory.Owner = owner
		noErr(t, errOf(rigOf(t, start, Events{}, engineFor).s.begin(soon(t))))
		st, err := os.Stat(start.Memory.Socket)
		noErr(t, err)
		wantEqual(t, "mode", st.Mode().Perm(), want)
	}
}

func TestRegionsRefuseAConnectionForFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, other := memPipe()
		defer other.Close()
		new(regions).AddConn(2, c, link.Stream)
		wantEqual(t, "closed", other.peerClosed(), true)
	})
}

func TestRepeatedHeartbeatsOfAnApplicationAreThinnedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := new(sentEvents)
		r := newRegions(&host{wire: &wire{conn: sent}}, Start{})
		for _, pid := range []int{1, 2, 1, 2} {
			r.health(memory.Peer{PID: pid}, true, "")
		}
		r.health(memory.Peer{PID: 1}, false, "stuck")
		time.Sleep(time.Second)
		r.health(memory.Peer{PID: 2}, true, "")
		var got []Said
		for _, m := range sent.of(kindSaid) {
			got = append(got, *m.Said)
		}
		wantEqual(t, "reports", got, []Said{{Pid: 1, Healthy: true}, {Pid: 2, Healthy: true}, {Pid: 1, Text: "stuck"}, {Pid: 2, Healthy: true}})
		for pid := range 300 {
			r.health(memory.Peer{PID: pid}, true, "")
		}
		if len(r.said) == 300 {
			t.Error("processes are never forgotten")
		}
	})
}

func TestMemoryReportsANewerEpochOfTheStandby(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.addRegions()
		a, standby := b.pair()
		f := granted(5)
		f.Holder, f.Peers = standby.spec.Self, b.facts.Peers
		standby.h.both.regions.SetFacts(f)
		b.links[link.Memory].Close()
		b.until("the epoch is reported", func() bool { return len(a.sent.of(kindHigher)) > 0 })
		wantEqual(b, "epoch", a.sent.of(kindHigher)[0].Epoch, 5)
	})
}

func TestACheckpointWaitsForTheStandbyUntilTheActiveContinuesAlone(t *testing.T) {
	start := memoryOnly(t)
	k := rigOf(t, start, Events{}, engineFor)
	noErr(t, errOf(k.s.begin(soon(t))))
	f := granted(1)
	k.w.Set(1, 1<<62, page.Active)
	k.s.SetFacts(f)
	noErr(t, errOf(k.s.Lead(soon(t), 1)))
	app, err := region.Dial(start.Memory.Socket)
	noErr(t, err)
	defer app.Close()
	r, err := app.Open("calls", region.Options{Size: 4096})
	noErr(t, err)
	f.Sticky, f.InSync = true, cluster.SetOf(1, 2)
	k.s.SetFacts(f)
	noErr(t, errOf(k.s.Status(soon(t)))) // the facts have arrived
	r.Update(func(b []byte) { b[0] = 1 })
	done := inBackground(r.Checkpoint)
	within(t, "the checkpoint waits", func() bool {
		st, err := k.s.Status(t.Context())
		return err != nil || len(done) > 0 || len(st.Replicas) > 0 && st.Replicas[0].WaitingMs > 0
	})
	wantEqual(t, "completed checkpoints", len(done), 0)
	f.Alone = f.Gen
	k.s.SetFacts(f)
	within(t, "the checkpoint completes", func() bool { return len(done) > 0 })
	noErr(t, <-done)
}

func TestAReplicaIsReportedByItsFilesUntilItsMemoryIsKnown(t *testing.T) {
	b := &both{copies: map[cluster.MemberNo][parts]cluster.Copy{}}
	files := cluster.Copy{Member: 2, Good: true, Connected: true}
	wantEqual(t, "the report", *b.merge(message{Kind: kindReplica, Replica: &files}).Replica, files)
}

func TestTheStateOfAReplicaPrecedesTheReportThatItHasCaughtUp(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.addRegions()
		a, standby := b.pair()
		before := len(a.sent.list())
		a.h.both.regions.caughtUp(standby.spec.Self, 1, 1)
		if got := a.sent.list()[before:]; len(got) != 2 || got[0].Replica.Member != 2 || got[1].Kind != kindCaughtUp {
			b.Errorf("the events: %+v", got)
		}
	})
}
