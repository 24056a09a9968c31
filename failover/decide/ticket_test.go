package decide

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// share gives web a remote block for lyon.
func (k *bench) share() *bench {
	spec := *k.c.st.Compiled()
	spec.Services = slices.Clone(spec.Services)
	spec.Services[0].Remotes = []cluster.RemoteSpec{{Site: "lyon"}}
	compiled, err := spec.Encode()
	if err != nil {
		k.t.Fatal(err)
	}
	if acts := k.apply(&state.Command{SpecApply: &state.SpecApply{Base: k.c.st.Spec.N, Compiled: compiled}}); find[Close](acts) != nil {
		k.t.Fatal("a second site ends the tenure")
	}
	return k
}

func (k *bench) record() *ticket.Record { return &k.c.st.Services[0].Lock.Ticket }

func TestAClusterWithOneSiteAsksNobody(t *testing.T) {
	k := serve(t)
	if e := k.c.Errands(k.now); e != nil {
		t.Errorf("without a remote block: %+v", e)
	}
	if e := k.share().c.Errands(k.now); len(e) != 1 || e[0].Questions[0].Want != ticket.News {
		t.Errorf("in calm the other site is to be asked for news alone: %+v", e)
	}
}

func TestALaterTermShutsTheActiveWithoutItsLog(t *testing.T) {
	k := serve(t).share()
	later := []ticket.Question{{Service: "web", Holds: true, Word: ticket.Word{Term: 1}}}
	if find[Close](k.step(Asked{Site: "berlin", Questions: later})) != nil {
		t.Fatal("a site that the spec does not name ends the tenure")
	}
	if acts := k.step(Asked{Site: "lyon", Questions: later}); find[Close](acts) == nil || find[Propose](acts) == nil {
		t.Fatalf("lyon has a later term, and the core answers %+v", acts)
	}
}

func TestTheGatesGetTheEarlierOfLeaseAndTicket(t *testing.T) {
	k := serve(t).share()
	until := k.now + 300*ms
	k.record().Mode, k.c.svcs[0].sites.Permit = ticket.Automatic, ticket.Permit{Until: until}
	k.now += 200 * ms
	if e := find[Extend](k.ack(w, 1)); e == nil || e.Deadline != until {
		t.Fatalf("the ticket ends at %d, and the gates get %+v", until, e)
	}
	if k.now = until; find[Close](k.ack(w, 1)) == nil || !k.c.report(k.c.svcs[0]).NoTicket {
		t.Error("the tenure outlives the ticket, or the leader is not told")
	}
}

func TestAPushedGrantWaitsForTheTicketInTheLog(t *testing.T) {
	k := newBench(t, a).share()
	g := &Granted{Service: 1, Epoch: 1, To: lock.Holder{Node: a, Inc: 1}, TTL: time.Second, TicketRev: k.record().Rev + 1}
	if find[Begin](k.hear(w, g)) != nil {
		t.Fatal("a node begins that may not know of the automatic mode")
	}
	if g.TicketRev--; find[Begin](k.hear(w, g)) == nil {
		t.Fatal("a node with the whole ticket does not begin")
	}
}

func TestAFailedStopTakesTheMoveToAnotherSiteBack(t *testing.T) {
	k := serve(t).share()
	give := &state.Ticket{Service: "web", Command: ticket.Command{Op: ticket.Give, Rev: k.record().Rev}}
	if p := find[Prepare](k.apply(&state.Command{Ticket: give})); p == nil || p.Stop {
		t.Fatalf("after Give: %+v", p)
	}
	acts := k.step(Drained{Service: 1, Epoch: 1, Err: errors.New("the hook failed")})
	if find[Restore](acts) == nil || find[Prepare](k.step(Tick{})) != nil {
		t.Fatal("the service is not restored, or is stopped again")
	}
	k.apply(find[Propose](acts).Command)
	if why := k.c.st.Services[0].SiteMove.Reason; k.record().Phase != ticket.Here || why != "the hook failed" {
		t.Errorf("the ticket is %v, because %q", k.record().Phase, why)
	}
}

func TestFramesHaveRoomForTheEpochsOfLateTerms(t *testing.T) {
	epoch := ticket.InTerm(cluster.Epoch(1), 500)
	frames := []Frame{&Ack{Inc: 1000, VoterInc: 1000, Sent: 1 << 60, VoterSets: 100,
		Leases: slices.Repeat([]Lease{{Service: 1000, Epoch: epoch, TTL: 10 * time.Second, Refused: true, Highest: epoch}}, leaseRoom)}}
	plain := Report{Service: 1000, Epoch: epoch, Ready: true, Unhealthy: true, Serving: true, NoTicket: true, FenceDoubt: true}
	durable := plain
	durable.Durable, durable.DurEpoch, durable.DurGen, durable.DurSeq = true, epoch, cluster.Generation(epoch), 1<<50
	for _, r := range []Report{plain, durable} {
		beat := &Beat{Inc: 1000, Heard: slices.Repeat([]Heard{{No: 60, Ms: 100}}, 30)}
		beat.Reports = slices.Repeat([]Report{r}, beat.room()/r.room())
		frames = append(frames, beat)
	}
	for _, f := range frames {
		if _, err := DecodeFrame(f.Kind(), EncodeFrame(f)); err != nil {
			t.Errorf("%T: %v", f, err)
		}
	}
}

func TestADeletedServiceDoesNotReviveADeposedSite(t *testing.T) {
	k := newBench(t, a).share()
	k.record().Term = 1
	empty, err := (&cluster.Spec{Profile: "fast"}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: 2, Compiled: empty, Remove: []string{"web"}}})
	if answer, cmd := k.c.Reply("lyon", ticket.Question{Service: "web", Want: ticket.Ack, Holds: true}); cmd != nil || answer.Word.Term != 1 {
		t.Errorf("term 0 is answered with %+v and %+v", answer, cmd)
	}
}

func TestAServiceOfTheSameNameKeepsNoTicketOfAnotherSiteAlive(t *testing.T) {
	k := serve(t)
	q := ticket.Question{Service: "web", Want: ticket.Ack, Holds: true, Word: ticket.Word{Turn: 1}}
	if _, cmd := k.c.Reply("berlin", q); cmd == nil {
		t.Error("web was never shared, and the log is not asked to say so")
	}
	if a, cmd := k.share().c.Reply("berlin", q); cmd != nil || a.Yes {
		t.Errorf("web is shared with lyon, and berlin gets %+v, %+v", a, cmd)
	}
}
