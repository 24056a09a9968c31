package members

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/loss"
)

// removal is what taking a member out of the cluster means for the data of its services.
type removal struct {
	inventory.Guard
	warnings []string
	unknown  []string // risks that need no --discard
}

// Fill adds the risk to a plan.
func (r *removal) Fill(plan *api.Plan, o api.Order) *api.Plan {
	if r.Guard.Fill(plan, o); plan.Risk.None() && len(r.unknown) > 0 {
		plan.Risk = api.Risk{Verdict: api.RiskUnknown, Unknown: true, Text: strings.Join(r.unknown, "; ")}
	}
	return plan
}

// assessRemoval asks the loss rule about every service that has a replica on a member.
func (b *Handlers) assessRemoval(ctx context.Context, what, name string) removal {
	r := removal{Guard: inventory.Guard{What: what + " of " + name}}
	services := b.Replicas.ServicesWithReplica(func(k loss.Replica) bool { return k.Node == name })
	for _, inv := range b.Replicas.Inventories(ctx, services) {
		answer := r.Assess(inv, loss.Action{Kind: loss.Remove, Nodes: []string{name}})
		if archives, err := b.Points.Archives(ctx, inv.Service); err == nil { // otherwise the service has no rewind block
			r.AssessArchives(archives, name)
		}
		if warning := b.stranded(&inv, answer, name); warning != "" {
			r.warnings = append(r.warnings, warning)
		}
	}
	for _, service := range admit.KeptOnlyOn(b.Cluster.Snapshot().State(), name) {
		r.Answers = append(r.Answers, loss.Answer{Service: service,
			Sentence: fmt.Sprintf("the excluded nodes would start %s without the writes that %s has accepted since their exclusion", service, name)})
		r.Remedies = append(r.Remedies, fmt.Sprintf("let an excluded node of %s reach %s again", service, name))
	}
	return r
}

// askMemberTime limits the question about a member's former volumes.
const askMemberTime = 3 * time.Second

// warnOfFormerVolumes reports volumes that the spec no longer has. Only the member has a record of them, so the log is just a fallback.
func (b *Handlers) warnOfFormerVolumes(ctx context.Context, r *removal, name string) {
	c := b.Cluster.Snapshot()
	m := c.State().MemberByName(name)
	if m == nil || m.Role != cluster.RoleNode {
		return
	}
	if name == b.Self {
		b.warnOfOwnFormerVolumes(r)
		return
	}
	if warnOfRemovedServices(c.State(), r, name); len(r.unknown) > 0 || !c.Alive(m.No) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askMemberTime)
	defer cancel()
	peer := b.Peers.Forward(m)
	defer peer.Close()
	out, err := api.OpMemberRemove.Call(ctx, peer, api.MemberRequest{Order: api.Order{Plan: true}, Name: name}, nil)
	if err == nil && out.Plan != nil && out.Plan.Risk.Unknown && len(out.Plan.Discard) == 0 {
		r.unknown = append(r.unknown, out.Plan.Risk.Text)
		r.warnings = append(r.warnings, out.Plan.Risk.Text+". Only a member can run hanode volume release")
	}
}

// warnOfRemovedServices adds what the log knows, which is not whether the member has released its volumes, or has ever had any.
func warnOfRemovedServices(st *state.State, r *removal, name string) {
	for _, s := range slices.Concat(st.Services, st.Gone) {
		if slices.Equal(inventory.LastInSync(st, s.Name), []string{name}) {
			r.warnOfFiles(name, "the removed service "+s.Name)
		} else if s.Files > 1 && !s.Lock.Data {
			r.warnOfFiles(name, "the former volumes of "+s.Name)
		}
	}
	if st.MayHaveForgottenServices() {
		r.warnOfFiles(name, "services that were removed long ago")
	}
}

// ownVolumes returns this node's records of its unreleased volumes, by service and name.
func (b *Handlers) ownVolumes() map[string]map[string]disks.Place {
	out := map[string]map[string]disks.Place{}
	files, _ := os.ReadDir(filepath.Join(b.StateDir, "volumes")) // the node may never have had a volume
	for _, file := range files {
		if service, isRecord := strings.CutSuffix(file.Name(), ".json"); isRecord {
			k, _ := disks.Read(filepath.Join(b.StateDir, "volumes", file.Name()))
			out[service] = k.Had
		}
	}
	return out
}

// assessUnreleased adds this node's volumes that the spec no longer has. They can be released only while it is a member.
func (b *Handlers) assessUnreleased(r *removal) {
	own := b.ownVolumes()
	for _, service := range slices.Sorted(maps.Keys(own)) {
		r.AssessUnreleased(b.Cluster.Snapshot().State(), b.Self, service, slices.Sorted(maps.Keys(own[service])))
	}
	b.warnOfOwnFormerVolumes(r)
}

func (b *Handlers) warnOfOwnFormerVolumes(r *removal) {
	st := b.Cluster.Snapshot().State()
	var only []string
	for service, volumes := range b.ownVolumes() {
		for volume, place := range volumes {
			sv, current := st.Compiled().Service(service), inventory.CurrentReplicas(st, b.Self, service, place)
			if (sv == nil || !slices.Contains(cluster.VolumeNames(sv.Volumes), volume)) && !slices.ContainsFunc(current, func(n string) bool { return n != b.Self }) {
				only = append(only, service+"/"+volume)
			}
		}
	}
	if slices.Sort(only); len(only) > 0 {
		r.warnOfFiles(b.Self, strings.Join(only, ", "))
	}
}

// warnOfFiles reports volumes that are no longer in the spec, and that no other member is known to have completely.
func (r *removal) warnOfFiles(member, volumes string) {
	r.unknown = append(r.unknown, "no other member is known to have all writes of "+volumes)
	r.warnings = append(r.warnings, fmt.Sprintf("%s may have the only current files of %s. Only a member can run hanode volume release", member, volumes))
}

// stranded warns when the member is the only in-sync replica of a service. The cluster never starts
// a service on any other replica without an operator, even if that one has the same data.
func (b *Handlers) stranded(inv *loss.Inventory, answer loss.Answer, name string) string {
	d, err := status.DataOf(b.Cluster.Snapshot(), inv.Service)
	if err != nil || !slices.Equal(d.InSync, []string{name}) {
		return ""
	}
	do := "hanode status shows the command that starts it"
	if i := slices.IndexFunc(answer.Proof, func(node string) bool { return slices.Contains(d.Spec.Nodes, node) }); i >= 0 {
		do = fmt.Sprintf("once %s is powered off, run hanode service start %s, then %s",
			name, inv.Service, admit.ForceCommand(inv.Service, answer.Proof[i], name))
	}
	return fmt.Sprintf("%s is the only in-sync replica of %s, so %[2]s will not start automatically; %s", name, inv.Service, do)
}

// votesLeft warns when the removal of a member leaves too few voters to survive a failure.
func (b *Handlers) votesLeft(name string) []string {
	st := b.Cluster.Snapshot().State()
	m := st.MemberByName(name)
	if m == nil {
		return nil
	}
	return tooFewVoters(st.VoteRolesInForce(), m.No, st.MemberName)
}

// tooFewVoters counts members without a vote too, because one of them is given the vote that becomes free.
func tooFewVoters(roles state.VoteRoles, removed cluster.MemberNo, nameOf func(cluster.MemberNo) string) []string {
	if !roles.Voters.Has(removed) || (roles.Voters|roles.Others).Without(removed).Len() >= state.MinVoters {
		return nil
	}
	var names []string
	for _, no := range roles.Voters.Without(removed).List() {
		names = append(names, nameOf(no))
	}
	return []string{fmt.Sprintf("without %s, the cluster has only %s and no automatic failover. If %s fails, the cluster has no quorum and cannot start or move services. Add a node or a witness to restore high availability",
		nameOf(removed), api.Counted(int64(len(names)), "voter"), strings.Join(names, " or "))}
}

// stillNamed warns when the spec names a member that is removed: apply refuses such a spec.
func (b *Handlers) stillNamed(name string) (warnings []string) {
	var places []string
	c := b.Cluster.Snapshot()
	spec := c.State().Compiled()
	if spec == nil {
		return nil
	}
	for i := range spec.Services {
		if slices.Contains(spec.Services[i].Nodes, name) {
			places = append(places, "service "+spec.Services[i].Name)
		}
	}
	if _, ok := spec.Nodes[name]; ok {
		places = append(places, "a node block")
	}
	if len(places) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the spec still refers to %s (%s). hanode apply refuses it until a new %[1]s joins or you remove the name with hanode spec edit",
		name, strings.Join(places, ", "))}
}
