package operations

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// powerOff kills members and sites by name.
func (e *env) powerOff(names ...string) {
	for _, m := range e.Machines() {
		site := "paris"
		if m == e.x {
			site = "lyon"
		}
		if m.Up() && (slices.Contains(names, m.Name) || slices.Contains(names, site)) {
			e.Kill(m)
		}
	}
}

// damage restarts nodes with backing directories that were restored from before a write.
func (e *env) damage(write func(), nodes ...*bubble.Machine) {
	const backing, backup = "$DIR/.hanode-db", "$DIR/backing.backup"
	for _, m := range nodes {
		e.Must(exec.Command("cp", "-a", m.Path(backing), m.Path(backup)).Run())
	}
	write()
	time.Sleep(5 * time.Second)
	e.Kill(nodes...)
	for _, m := range nodes {
		e.Must(os.RemoveAll(m.Path(backing)))
		e.Must(os.Rename(m.Path(backup), m.Path(backing)))
		m.Start()
	}
}

func (e *env) runCommand(on *bubble.Machine, c api.Command) (any, error) {
	ctx, cancel := context.WithTimeout(e.Context(), 2*time.Minute)
	defer cancel()
	return c.Run(ctx, on.Client)
}

func onlyPlans(r *api.Remedy) bool { return slices.Contains(r.Command, "--plan") }

func forks(r *api.Remedy) bool { return r.Is(api.OpRecover.Operation) && !onlyPlans(r) }

// follow does what a remedy says. It runs on the node that printed it, unless it names another.
func (e *env) follow(on *bubble.Machine, r *api.Remedy) error {
	c, err := r.Operation()
	e.Must(err)
	for _, m := range e.Machines() {
		if m.Name == r.Node {
			on = m
		}
	}
	if e.powerOff(r.VerifyOff...); len(r.VerifyOff) > 0 {
		time.Sleep(walkSettle)
	}
	if _, err = e.runCommand(on, c); err == nil && forks(r) {
		_ = on.AwaitExit()
		on.Start()
	}
	return err
}

func (k *claimWalk) mustFollow(kind string, on *bubble.Machine, r *api.Remedy) {
	k.note(kind, "from", on.Name, r.Sentence())
	c, _ := r.Operation()
	k.acted[kind+": "+c.Op.Name]++
	if k.forked = forks(r); r.CanLoseData && !onlyPlans(r) && slices.Contains(r.Command, "db") {
		k.latest = ""
	}
	firstStep := r.Is(api.OpSiteClaim.Operation) && strings.Contains(r.Sentence(), "the claim alone will not start it")
	if err := k.follow(on, r); err != nil && !(firstStep && strings.Contains(err.Error(), "now owns")) {
		k.Fatalf("%s failed: %v", r.Line(), err)
	}
	time.Sleep(walkSettle)
}

// followRemedy runs one remedy of the status, which must start its service or lead to another remedy.
func (k *claimWalk) followRemedy(st *api.Status) bool {
	i := slices.IndexFunc(st.Services, func(v api.Service) bool {
		// An operator does not power off a working service because an isolated node cannot see it.
		return v.Remedy != nil && (k.RunsOn(v.Name) == "" || v.Site == "" && len(v.Remedy.VerifyOff) == 0)
	})
	if i < 0 {
		return false
	}
	service, r := st.Services[i].Name, st.Services[i].Remedy
	k.mustFollow("a remedy", k.named(st.Node), r)
	if k.forked && st.Services[i].Site != "" { // the sites have to be linked again
		return true
	}
	if v := k.named(r.Node).Service(service); k.RunsOn(service) == "" && (v.Remedy == nil || v.Remedy.Line() == r.Line()) {
		k.Fatalf("%s did not help %s: %s", r.Line(), service, v.Note)
	}
	return true
}

// tryACommand plans a random command. It follows the first remedy of a refusal, and carries out a plan with nothing at risk.
func (k *claimWalk) tryACommand() {
	if len(k.runningNodes()) == 0 {
		return
	}
	on, node := pick(k.rand, k.runningNodes()...), pick(k.rand, strings.Fields(k.nodes)...)
	commands := []api.Command{
		api.OpForce.Command(api.ForceRequest{Service: "db", To: node, AcceptLoss: true}),
		api.OpFailover.Command(moveDB),
		api.OpSwitchover.Command(api.MoveRequest{Service: "db", To: node}),
		api.OpApprove.Command(api.ApproveRequest{Service: "batch", Yes: true}),
		api.OpMemberReplace.Command(api.MemberRequest{Name: node}),
	}
	if k.x != nil {
		commands = append(commands, api.OpSiteSwitchover.Command(siteMove), api.OpSiteFailover.Command(siteMove), api.OpSiteClaim.Command(siteMove))
	}
	c := pick(k.rand, commands...)
	answer, err := k.runCommand(on, c.DryRun())
	k.note("plan on", on.Name, c, err)
	if err != nil {
		switch all := api.AsError(err).Remedies; {
		case len(all) == 0:
		case all[0].Is(api.OpSiteSwitchover.Operation): // it is the safe alternative, and has its own conditions. It may fail, but must lose nothing
			k.note("a site switchover instead", k.follow(on, &all[0]))
			time.Sleep(walkSettle)
		default:
			k.mustFollow("a refusal", on, &all[0])
		}
	} else if p := answer.(*api.Outcome).Plan; p != nil && p.Risk.None() && len(p.VerifiedOff) == 0 {
		k.acted["nothing at risk"]++
		_, err = k.runCommand(on, c)
		k.note("nothing at risk", err) // it may fail, but must lose nothing
		time.Sleep(walkSettle)
	}
	if !k.forked {
		k.writeData()
	}
}

var volumeCommand = regexp.MustCompile(`hanode volume (resync|replace) \w+( --(node|discard) \w+)*( --plan)?`)

// followAlarms runs the commands with which alarms offer to rebuild a replica.
func (k *claimWalk) followAlarms() {
	for _, m := range k.runningNodes() {
		for _, a := range bubble.Do(m, api.OpStatus, api.StatusQuery{Local: true}).Alarms {
			for _, line := range volumeCommand.FindAllString(a.Text+" "+a.Remedy, -1) {
				k.mustFollow("an alarm", m, &api.Remedy{Command: strings.Fields(line)})
			}
		}
	}
}
