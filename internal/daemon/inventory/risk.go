package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

// RiskOf turns the rule's answers, one for each affected service, into the "At risk" of a plan.
func RiskOf(answers ...loss.Answer) api.Risk {
	var risk api.Risk
	var evidence []claim.Replicas
	var unsafe []string
	for _, a := range foldUnchecked(answers) {
		if a.Safe() && len(a.Unchecked) > 0 {
			a.Verdict = loss.Unknown
		}
		evidence = append(evidence, claim.Replicas{Covered: claim.Current(a.Safe()), Proof: a.WhySafe})
		if a.Safe() {
			continue
		}
		unsafe = append(unsafe, a.Sentence)
		risk.Operations += int64(a.Operations)
		risk.Unknown = risk.Unknown || a.Verdict == loss.Unknown || a.Operations == 0
		if risk.Verdict != api.RiskLost {
			risk.Verdict = a.Verdict.String()
		}
	}
	if c := claim.Examined(evidence); c.None() {
		return api.RiskOf(c)
	}
	risk.Text = strings.Join(unsafe, ". Also ")
	return risk
}

// onlyUnchecked reports whether nothing suggests a loss, but a node could not be examined.
func onlyUnchecked(a loss.Answer) bool { return len(a.Unchecked) > 0 && len(a.Abandoned) == 0 }

// foldUnchecked replaces many such answers with one, because an unreachable node causes one for each service.
func foldUnchecked(answers []loss.Answer) []loss.Answer {
	const mostListed = 3
	rest := slices.DeleteFunc(slices.Clone(answers), onlyUnchecked)
	if len(answers)-len(rest) <= mostListed {
		return answers
	}
	var nodes []string
	for _, a := range answers {
		nodes = append(nodes, a.Unchecked...)
	}
	slices.Sort(nodes)
	return append(rest, loss.Answer{Sentence: "unknown: " + strings.Join(slices.Compact(nodes), " and ") +
		" could not be checked for divergent writes or restore points of services whose current data is on other nodes"})
}

// Guard decides whether a command that affects replicas may run.
type Guard struct {
	What    string        // the command, as in "removal of a"
	Remedy  string        // how to get there without loss; the refusal adds the --discard flags
	Answers []loss.Answer // one for each affected service

	Remedies []string // further remedies, for single services
	Command  string   // the command that takes --discard, if this one does not
}

// Assess asks the rule about one service, and adds its answer and the usual remedy to the guard.
func (g *Guard) Assess(inv loss.Inventory, action loss.Action) loss.Answer {
	a := loss.Assess(inv, action)
	g.Answers = append(g.Answers, a)
	if !a.Safe() && slices.ContainsFunc(inv.Replicas, func(r loss.Replica) bool { return !slices.Contains(action.Nodes, r.Node) }) {
		g.Remedies = append(g.Remedies, remediesFor(&inv, &action, &a)...)
	} else if !a.Safe() {
		g.Remedies = append(g.Remedies, fmt.Sprintf("add another node to %s (hanode spec edit) and wait until it is in sync", a.Service))
	}
	return a
}

// remediesFor says how the data at risk gets to a remaining replica.
func remediesFor(inv *loss.Inventory, action *loss.Action, a *loss.Answer) (steps []string) {
	var missing []string
	for _, node := range a.Unexamined {
		if r := inv.Find(node); !r.Reachable && !r.Native {
			missing = append(missing, node)
		}
	}
	if len(missing) > 0 {
		steps = append(steps, "bring "+strings.Join(missing, " and ")+" back")
	}
	// A database whose node answers is in Unexamined if it may have commits that it has not saved.
	unsaved := slices.IndexFunc(a.Unexamined, func(node string) bool { return inv.Find(node).Native })
	onlySets := len(a.Losses) > 0 && unsaved < 0 && !slices.ContainsFunc(a.Losses, func(l loss.Loss) bool {
		return l.Operations > 0 || l.OnlyConsistent || l.Unrelated || len(l.Adopted) > 0
	})
	active := slices.IndexFunc(inv.Replicas, func(r loss.Replica) bool { return r.Active })
	switch {
	case onlySets:
	case active < 0:
		steps = append(steps, fmt.Sprintf("start the service and let another replica catch up (hanode service start %s, then hanode wait %[1]s --for in-sync)", a.Service))
	case unsaved >= 0 && a.Unexamined[unsaved] != inv.Replicas[active].Node:
		steps = append(steps, fmt.Sprintf("let %s follow the primary again (hanode status %s shows what prevents that)", a.Unexamined[unsaved], a.Service))
	case unsaved < 0 && slices.ContainsFunc(a.Losses, func(l loss.Loss) bool { return l.Node != inv.Replicas[active].Node }):
		steps = append(steps, "find out why a replica is not replicating from the active node (hanode volume status "+a.Service+", hanode site status)")
	case inv.Replicas[active].IsPinnedWithStandby(action):
		steps = append(steps, "move the service first (hanode switchover "+a.Service+")")
	default:
		steps = append(steps, fmt.Sprintf("let another replica catch up (hanode wait %s --for in-sync; in mode async, hanode service stop %[1]s)", a.Service))
	}
	for _, l := range a.Losses { // the guard lists each step once
		if len(l.Divergent) > 0 && inv.Find(l.Node).Native {
			steps = append(steps, fmt.Sprintf("review %s on %s, and then move or delete it", l.SavedIn(), l.Node))
		} else if len(l.Divergent) > 0 {
			steps = append(steps, "merge or discard the divergent sets (hanode volume divergent list "+a.Service+")")
		}
	}
	return steps
}

// undeclared are the answers that lose data, or may, of services that the command does not discard.
func (g Guard) undeclared(o api.Order) []loss.Answer {
	return slices.DeleteFunc(slices.Clone(g.Answers), func(a loss.Answer) bool { return a.Safe() || slices.Contains(o.Discard, a.Service) })
}

// Check refuses the command unless it loses nothing, or names every service at risk with --discard.
// A plan is never refused: it shows the risk.
func (g Guard) Check(o api.Order) error {
	open := g.undeclared(o)
	if o.Plan || len(open) == 0 {
		return nil
	}
	return api.Refusal(g.What+" refused", "data is at risk: "+RiskOf(open...).Text, g.advice(open))
}

func (g Guard) advice(open []loss.Answer) string {
	flags := ""
	for _, a := range open {
		flags += " --discard " + a.Service
	}
	discard := "repeat the command with" + flags
	if g.Command != "" {
		discard = "run " + g.Command + flags
	}
	var steps []string
	for _, step := range append([]string{g.Remedy}, g.Remedies...) {
		if step != "" && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	if len(steps) == 0 {
		return "to discard this data, " + discard
	}
	return strings.Join(steps, "; ") + ". To discard this data instead, " + discard
}

// Fill sets the risk of a plan, and the services that the command must name with --discard.
func (g Guard) Fill(p *api.Plan, o api.Order) *api.Plan {
	p.Risk = RiskOf(g.Answers...)
	for _, a := range g.Answers {
		if !a.Safe() {
			p.Discard = append(p.Discard, a.Service)
		}
	}
	if open := g.undeclared(o); len(open) > 0 {
		p.Warnings = append(p.Warnings, "this command will be refused: "+g.advice(open))
	}
	return p
}

// Discarded describes, for the decision log, the data that the command gives up; "" if there is none.
func (g Guard) Discarded() string {
	if risk := RiskOf(slices.DeleteFunc(slices.Clone(g.Answers), onlyUnchecked)...); risk.Verdict != api.RiskNothing {
		return "; discarded: " + risk.Text
	}
	return ""
}
