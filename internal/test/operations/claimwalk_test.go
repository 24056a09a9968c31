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

// A claimWalk injects random faults, and acts on what the status says after each one. Odd seeds have two sites.
type claimWalk struct {
	*env
	rand   *rand.Rand
	latest string // the last acknowledged content of dataFile; "" after a remedy that may lose it
	acted  map[string]int

	nodes  string // of db at paris
	forked bool   // recover has created a new cluster, which ends the walk
}

func TestClaimsHoldWhenActedOn(t *testing.T) {
	if *walkSeeds == 0 {
		t.Skip("runs in the suite claims")
	}
	acted := map[string]int{}
	for seed := *walkSeed; seed < *walkSeed+*walkSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			scenario(t, steps{[]step{paris, linked}[seed%2]}, func(e *env) {
				(&claimWalk{env: e, rand: rand.New(rand.NewPCG(seed, 0)), acted: acted}).run()
			})
		})
	}
	t.Logf("claims acted on: %v", acted)
}

func (k *claimWalk) run() {
	k.nodes = "a b"
	if k.rand.IntN(2) == 0 {
		thirdNode(k.env)
		k.nodes = "c a b"
	}
	running(k.blocks()...)(k.env)
	k.awaitStatus(k.a, "services[db].protection=protected")
	for range walkSteps {
		k.disturb()
		time.Sleep(walkSettle)
		k.writeData()
		if st := k.status(); st != nil && !k.followRemedy(st) && k.rand.IntN(2) == 0 {
			k.killAMember(st)
		}
		if !k.forked {
			k.tryACommand()
		}
		if k.forked {
			return
		}
	}
	k.repairAll()
}

// blocks returns the spec, with further lines for db.
func (k *claimWalk) blocks(lines ...string) []string {
	if k.x != nil {
		lines = append(lines, toLyon)
	}
	return []string{block("db", k.nodes, append(lines, withVolume)...), block("web", "b a"), block("batch", k.nodes, manual),
		block("app", k.nodes, activeActive), block("front", k.nodes, `requires = ["app"]`)}
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func (k *claimWalk) members(keep func(*bubble.Machine) bool) []*bubble.Machine {
	return slices.DeleteFunc(k.Machines(), func(m *bubble.Machine) bool { return !keep(m) })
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
	if off := k.members(func(m *bubble.Machine) bool { return !m.Up() }); len(off) > 1 && k.rand.IntN(6) == 0 {
		k.note("wait until recover is accepted")
		time.Sleep(70 * time.Second)
		return
	} else if len(off) > 1 || len(off) > 0 && k.rand.IntN(4) > 0 {
		m := pick(k.rand, off...)
		k.note("start", m.Name)
		m.Start()
		return
	}
	node, service := pick(k.rand, k.runningNodes()...), pick(k.rand, "db", "web", "batch", "front")
	other := pick(k.rand, k.members(func(m *bubble.Machine) bool { return m != node })...)
	var err error // a refusal leaves a state that is just as good to test
	faults := []string{"partition", "heal", "heal", "drain", "undrain", "pause", "break", "shut down", "switch over", "change the spec", "damage"}
	if k.x != nil {
		faults = append(faults, "WAN outage", "site outage")
	}
	fault := pick(k.rand, faults...)
	switch fault {
	case "WAN outage":
		k.Isolate(k.x)
	case "site outage":
		k.powerOff(pick(k.rand, "paris", "lyon"))
	case "change the spec": // it stays pending for the members and the site that are unreachable
		if node != k.x {
			_, err = bubble.Try(node, api.OpApply, api.ApplyRequest{Text: k.Spec(header + strings.Join(k.blocks(pick(k.rand, "", withCheck)), "\n"))})
		}
	case "damage":
		k.damage(k.writeData, node)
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

func (k *claimWalk) startAll() {
	for _, m := range k.members(func(m *bubble.Machine) bool { return !m.Up() }) {
		m.Start()
	}
	time.Sleep(walkSettle)
}

// repairAll ends all faults. The status must then have no doubt left.
func (k *claimWalk) repairAll() {
	k.note("repair all")
	k.Heal()
	k.startAll()
	for _, m := range k.runningNodes() {
		bubble.Do(m, api.OpUndrain, api.MemberRequest{Name: m.Name})
	}
	for _, v := range k.a.Status().Services {
		if k.followRemedy(k.status()) {
			k.startAll() // it may have required a node to be off
		}
		if !v.PausedUntil.IsZero() {
			_, _ = bubble.Try(k.a, api.OpResume, api.PauseRequest{Service: v.Name}) // a remedy may have done that
		}
	}
	time.Sleep(walkSettle)
	for _, name := range strings.Fields("db web front") {
		_, _ = bubble.Try(k.a, api.OpService, api.ServiceRequest{Action: "clear", Service: name}) // there may be nothing to clear
	}
	k.followAlarms()
	if k.RunsOn("db") == "x" {
		k.awaitStatus(k.x, "services[db].remote.state=in-sync")
		bubble.Do(k.x, api.OpSiteFailback, siteMove)
	}
	for _, m := range k.members(func(m *bubble.Machine) bool { return m != k.w && m != k.x }) {
		k.awaitStatus(m, "services[db].protection=protected", "services[web].protection=protected", "services[app].protection=protected", "services[front].protection=protected")
	}
	k.writeData()
}
