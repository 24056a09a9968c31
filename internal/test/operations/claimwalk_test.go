package operations

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var (
	walkSeed  = flag.Uint64("walk.seed", 1, "the first seed of TestClaimsHoldWhenActedOn")
	walkSeeds = flag.Uint64("walk.seeds", 0, "how many seeds TestClaimsHoldWhenActedOn runs")
)

const (
	walkSteps = 12
	// walkSettle is how long the status may take to reflect a fault.
	walkSettle = 15 * time.Second
)

// A claimWalk injects random faults, and acts on what the status says after each one.
type claimWalk struct {
	*env
	rand   *rand.Rand
	latest string // the last acknowledged content of dataFile; "" after a remedy that may lose it
	acted  map[string]int
}

func TestClaimsHoldWhenActedOn(t *testing.T) {
	if *walkSeeds == 0 {
		t.Skip("runs in the suite claims")
	}
	acted := map[string]int{}
	for seed := *walkSeed; seed < *walkSeed+*walkSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			scenario(t, steps{paris}, func(e *env) {
				(&claimWalk{env: e, rand: rand.New(rand.NewPCG(seed, 0)), acted: acted}).run()
			})
		})
	}
	t.Logf("claims acted on: %v", acted)
}

func (k *claimWalk) run() {
	nodes := "a b"
	if k.rand.IntN(2) == 0 {
		thirdNode(k.env)
		nodes = "c a b"
	}
	running(block("db", nodes, withVolume), block("web", "b a"), block("batch", nodes, manual), block("app", nodes, activeActive),
		block("front", nodes, `requires = ["app"]`))(k.env)
	for range walkSteps {
		k.disturb()
		time.Sleep(walkSettle)
		k.writeData()
		if st := k.status(); st != nil && !k.followRemedy(st) && k.rand.IntN(2) == 0 {
			k.killAMember(st)
		}
	}
	k.repairAll()
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func (k *claimWalk) members(keep func(*bubble.Machine) bool) []*bubble.Machine {
	return slices.DeleteFunc(slices.Clone(k.paris), func(m *bubble.Machine) bool { return !keep(m) })
}

func (k *claimWalk) named(name string) *bubble.Machine {
	return k.members(func(m *bubble.Machine) bool { return m.Name == name })[0]
}

func (k *claimWalk) runningNodes() []*bubble.Machine {
	return k.members(func(m *bubble.Machine) bool { return m != k.w && m.Up() })
}

func (k *claimWalk) note(words ...any) {
	k.Log(append([]any{time.Now().UTC().Format(time.TimeOnly)}, words...)...)
}

// status asks any running node. It returns nil if there is none.
func (k *claimWalk) status() *api.Status {
	if nodes := k.runningNodes(); len(nodes) > 0 {
		return pick(k.rand, nodes...).Status()
	}
	return nil
}

func (k *claimWalk) disturb() {
	if off := k.members(func(m *bubble.Machine) bool { return !m.Up() }); len(off) > 1 || len(off) > 0 && k.rand.IntN(4) > 0 {
		m := pick(k.rand, off...)
		k.note("start", m.Name)
		m.Start()
		return
	}
	node, service := pick(k.rand, k.runningNodes()...), pick(k.rand, "db", "web", "batch", "front")
	other := pick(k.rand, k.members(func(m *bubble.Machine) bool { return m != node })...)
	var err error // a refusal leaves a state that is just as good to test
	fault := pick(k.rand, "partition", "heal", "heal", "drain", "undrain", "pause", "break", "shut down", "switch over")
	switch fault {
	case "partition":
		k.Partition([]*bubble.Machine{node}, []*bubble.Machine{other})
	case "heal":
		k.Heal()
	case "drain":
		_, err = bubble.Try(node, api.OpDrain, api.MemberRequest{Name: node.Name})
	case "undrain":
		_, err = bubble.Try(node, api.OpUndrain, api.MemberRequest{Name: node.Name})
	case "pause":
		_, err = bubble.Try(node, api.OpPause, api.PauseRequest{Service: service})
	case "break": // a cold standby cannot know that its program would fail, so the fault does not last
		node.Break(service)
		time.Sleep(5 * time.Second)
		node.Repair(service)
	case "shut down":
		node.Stop()
	case "switch over":
		var out *api.Outcome
		if out, err = bubble.Try(node, api.OpSwitchover, api.MoveRequest{Service: service}); err == nil {
			k.acted["success"]++
			k.equal("the node of "+service+" after its switchover", k.RunsOn(service), out.To)
		}
	}
	k.note(fault, node.Name, other.Name, service, err)
}

// writeData compares the volume with the last acknowledged write, and writes again.
func (k *claimWalk) writeData() {
	if node := k.RunsOn("db"); node != "" {
		if k.latest != "" {
			k.equal("the data on "+node, read(k.named(node), dataFile), k.latest)
		}
		if k.latest = time.Now().Format(time.DateTime); k.named(node).WriteFile(dataFile, k.latest) != nil {
			k.latest = ""
		}
	}
}

func (k *claimWalk) killAMember(st *api.Status) {
	victim := pick(k.rand, k.members((*bubble.Machine).Up)...)
	k.note("kill", victim.Name)
	k.Kill(victim)
	time.Sleep(walkSettle)
	for _, v := range st.Services {
		now := k.RunsOn(v.Name)
		verify := func(claim string, holds bool) {
			if k.acted[claim]++; !holds {
				k.Fatalf("%s claimed %s for %s (%s, %v), which runs on %q after the loss of %s", st.Node, claim, v.Name, v.IfActiveFails, v.ProtectionReasons, now, victim.Name)
			}
		}
		if v.Protection == api.Protected {
			verify("protection", now != "")
		}
		if v.Active != victim.Name || v.State != api.StateActive {
			continue
		}
		switch v.Outlook {
		case api.OutlookFailover:
			verify("a failover", now == v.Standby)
		case api.OutlookDown, api.OutlookManual, api.OutlookHeld:
			verify("no failover", now == "")
		}
	}
}

// followRemedy runs one remedy of the status, which must start its service or lead to another remedy. It omits those that need a member to be off.
func (k *claimWalk) followRemedy(st *api.Status) bool {
	i := slices.IndexFunc(st.Services, func(v api.Service) bool { return v.Remedy != nil && len(v.Remedy.VerifyOff) == 0 })
	if i < 0 {
		return false
	}
	service, r := st.Services[i].Name, st.Services[i].Remedy
	k.note("remedy for", service, r.Sentence())
	k.acted["a remedy"]++
	if service == "db" && r.CanLoseData {
		k.latest = ""
	}
	on, args := k.named(r.Node), r.Command[1:]
	switch {
	case args[0] == "failover":
		bubble.Do(on, api.OpFailover, api.MoveRequest{Service: args[1]})
	case args[0] == "resume":
		bubble.Do(on, api.OpResume, api.PauseRequest{Service: args[1]})
	case args[0] == "force":
		bubble.Do(on, api.OpForce, api.ForceRequest{Service: args[1], To: args[3], AcceptLoss: true})
	case args[1] == "undrain":
		bubble.Do(on, api.OpUndrain, api.MemberRequest{Name: args[2]})
	case args[0] == "service":
		bubble.Do(on, api.OpService, api.ServiceRequest{Action: args[1], Service: args[2]})
	default:
		k.Fatal("the test cannot run " + r.Line())
	}
	time.Sleep(walkSettle)
	if v := on.Service(service); k.RunsOn(service) == "" && (v.Remedy == nil || v.Remedy.Line() == r.Line()) {
		k.Fatalf("%s did not help: %s", r.Line(), v.Note)
	}
	return true
}

// repairAll ends all faults. The status must then have no doubt left.
func (k *claimWalk) repairAll() {
	k.note("repair all")
	k.Heal()
	for _, m := range k.members(func(m *bubble.Machine) bool { return !m.Up() }) {
		m.Start()
	}
	time.Sleep(walkSettle)
	for _, m := range k.runningNodes() {
		bubble.Do(m, api.OpUndrain, api.MemberRequest{Name: m.Name})
	}
	for _, v := range k.a.Status().Services {
		k.followRemedy(k.a.Status())
		if !v.PausedUntil.IsZero() {
			_, _ = bubble.Try(k.a, api.OpResume, api.PauseRequest{Service: v.Name}) // a remedy may have done that
		}
	}
	time.Sleep(walkSettle)
	for _, name := range strings.Fields("db web front") {
		_, _ = bubble.Try(k.a, api.OpService, api.ServiceRequest{Action: "clear", Service: name}) // there may be nothing to clear
	}
	for _, m := range k.runningNodes() {
		k.awaitStatus(m, "services[db].protection=protected", "services[web].protection=protected", "services[app].protection=protected", "services[front].protection=protected")
	}
	k.writeData()
}
