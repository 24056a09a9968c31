package bubble_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const failsBack = "failback = \"automatic\"\nfailback_after = \"1s\"\n"

// awaitFailback waits for one simulated minute, which is shorter than the pause after a failed failback.
func awaitFailback(w *bubble.World, m *bubble.Machine, service string) {
	w.Helper()
	for range 120 {
		if s := m.Service(service); s.State == api.StateActive && s.Active == "a" && s.Protection == api.Protected {
			return
		}
		time.Sleep(500 * time.Millisecond)
	}
	w.Fatalf("%s has not failed back: %+v", service, m.Service(service))
}

func TestMaintenanceAfterAFailbackDoesNotPostponeTheNext(t *testing.T) {
	for name, maintain := range map[string]func(a *bubble.Machine){
		"daemon restart": func(a *bubble.Machine) { a.Stop(); a.Start() },
		"drain": func(a *bubble.Machine) {
			bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
			bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startCheckedDB(w, failsBack)
				for range 2 {
					epoch := b.Service("db").Epoch
					maintain(a)
					awaitFailback(w, b, "db")
					if got := b.Service("db").Epoch; got != epoch+2 {
						w.Fatalf("db has epoch %d, want %d after leaving and returning", got, epoch+2)
					}
				}
			})
		})
	}
}

// startAddress starts the service users, which is only an address and requires db on the same node.
func startAddress(w *bubble.World) (a, b *bubble.Machine) {
	all := w.Site("paris", "a", "b", "w")
	all[1].Apply(dbSpec("run = \"everywhere\"\n"+pageCheck+manyRestarts,
		"service \"users\" {\nnodes = [\"a\", \"b\"]\nrequires = [\"db\"]\n"+withVIP+failsBack+"}"))
	awaitFailback(w, all[1], "users")
	return all[0], all[1]
}

func TestAnAddressFailsBackEachTimeItsRequiredServiceRecovers(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var broken atomic.Bool
		failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "a" && broken.Load() })
		_, b := startAddress(w)
		for range 2 {
			broken.Store(true)
			w.Until("the address leaves a", func() bool { return b.Service("users").Active == "b" })
			broken.Store(false)
			awaitFailback(w, b, "users")
		}
	})
}

func TestAHandoverUnderOverloadPostponesTheNextFailback(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startAddress(w)
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
		bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
		awaitFailback(w, b, "users")
		a.MissTimer(60)
		w.Until("the address leaves a", func() bool { return b.Service("users").Active == "b" })
		time.Sleep(15 * time.Second)
		if s := b.Service("users"); s.Active != "b" {
			w.Errorf("the address is on %q", s.Active)
		}
	})
}

func TestAFailedFailbackDoesNotPostponeOneToAnotherNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		all := w.Site("paris", "a", "b", "c")
		b := all[1]
		prefer := func(nodes string) {
			b.Apply(strings.Replace(checkedDB(pageCheck+manyRestarts+failsBack), `["a", "b"]`, nodes, 1))
		}
		prefer(`["c", "b", "a"]`)
		awaitProtected(w, b)
		bubble.Do(b, api.OpDrain, api.MemberRequest{Name: "c"})
		failWhen(w, "page", func(c bubble.Call) bool { return c.Node == "c" })
		bubble.Do(b, api.OpUndrain, api.MemberRequest{Name: "c"})
		w.Until("the failback is rolled back", func() bool { return b.Service("db").Epoch == 4 && servesOn(b, "b") })
		prefer(`["a", "b"]`)
		awaitFailback(w, b, "db")
	})
}

func TestAFailbackDoesNotBeginForANodeThatHasJustFailed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, "", "")
		b.Apply(dbSpec(failsBack, ""))
		avoidEnds := time.Now().Add(20 * time.Second)
		bubble.Do(b, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionAvoid, Node: "a", ForMs: api.Ms(20 * time.Second)})
		time.Sleep(time.Until(avoidEnds) - 50*time.Millisecond)
		epoch := b.Service("db").Epoch
		w.Kill(a)
		time.Sleep(5 * time.Second)
		if s := b.Service("db"); s.Active != "b" || s.Epoch != epoch {
			w.Errorf("db is on %q in epoch %d, want it to stay on b in epoch %d", s.Active, s.Epoch, epoch)
		}
	})
}

// leaveAndReturn applies a spec whose services prefer a, and moves them all to b.
func leaveAndReturn(w *bubble.World, spec string) (b *bubble.Machine) {
	all := w.Site("paris", "a", "b", "w")
	all[0].Apply(spec)
	time.Sleep(10 * time.Second)
	w.Kill(all[0])
	time.Sleep(10 * time.Second)
	all[0].Start()
	time.Sleep(5 * time.Second)
	return all[1]
}

func TestAFailbackOfAllServicesLetsDependentsFollow(t *testing.T) {
	for _, name := range []string{"app", "pool"} { // before and after db
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				services := []string{dependent(name, `"db"`), dependent("db", "")}
				slices.Sort(services)
				b := leaveAndReturn(w, strings.Join(services, "")+dependent("web", ""))
				mentions(w, bubble.Do(b, api.OpFailback, api.MoveRequest{Order: api.Order{Plan: true}, All: true}).Plan.Warnings, name+" requires db")
				bubble.Do(b, api.OpFailback, api.MoveRequest{All: true})
				mentions(w, w.RunsOn("db")+w.RunsOn(name)+w.RunsOn("web"), "aaa")
			})
		})
	}
}

func TestAFailbackOfAllServicesContinuesAfterAnAutomaticOne(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		const ab = "nodes = [\"a\", \"b\"]\n"
		w.OnProgram("drain", func(bubble.Call) (int, string) { time.Sleep(8 * time.Second); return 0, "" })
		b := leaveAndReturn(w, plainService("app", ab+"hook \"drain\" {\nat = \"before-stop\"\nexec = [\"/bin/true\", \"drain\"]\n}")+
			plainService("db", ab+"failback = \"automatic\"\nfailback_after = \"8s\"")+plainService("web", ab))
		mentions(w, w.RunsOn("app")+w.RunsOn("db")+w.RunsOn("web"), "bbb")
		mentions(w, bubble.Do(b, api.OpFailback, api.MoveRequest{All: true}).Text, "app", "web", "!db")
		mentions(w, w.RunsOn("app")+w.RunsOn("db")+w.RunsOn("web"), "aaa")
	})
}
