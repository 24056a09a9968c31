package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/status"
)

// UpgradeStatus says what runs where, in which order to go on, and whether the feature level can be raised.
func (b *Handlers) UpgradeStatus(ctx context.Context) (*api.UpgradeStatus, error) {
	out := &api.UpgradeStatus{Known: state.FeatureLevel}
	self := b.Release
	var remote []string
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	out.Level = max(1, c.State().FeatureLevel)
	for _, g := range c.State().Guests {
		if g.Version != "" && g.Version != self {
			remote = append(remote, fmt.Sprintf("%s at %s runs %s", g.Name, g.Site, g.Version))
		}
	}
	for i := range c.State().Members {
		m := &c.State().Members[i]
		if m.Removed {
			continue
		}
		st := status.MemberStatus(c, m)
		one := api.UpgradeMember{Name: m.Name, Role: m.Role.String(), State: st.State, Version: m.Version, Level: max(1, m.Level)}
		out.Members = append(out.Members, one)
		out.Known = min(out.Known, one.Level)
	}
	workloads := map[string]api.Workload{}
	for i := range c.State().Services {
		if s := &c.State().Services[i]; s.Lock.Holder.Node != 0 && !s.Stopped {
			node := c.State().MemberName(s.Lock.Holder.Node)
			workloads[node] = max(workloads[node], api.WorkloadOf(s.Lock.Data))
		}
	}
	out.Order = api.UpgradeOrder(out.Members, self, workloads)
	var restart []string
	waiting := b.waitingForRestart(ctx)
	for i := range out.Members {
		m := &out.Members[i]
		if m.Installed = waiting[m.Name]; m.Installed != "" {
			restart = append(restart, fmt.Sprintf("%s has %s installed but still runs %s", m.Name, m.Installed, m.Version))
		}
	}
	switch {
	case len(restart) > 0:
		out.Text = strings.Join(restart, "; ") + ". A daemon keeps running its old version until it is restarted"
		installed := slices.DeleteFunc(slices.Clone(out.Members), func(m api.UpgradeMember) bool { return m.Installed == "" })
		name := slices.MinFunc(installed, func(a, b api.UpgradeMember) int { return int(workloads[a.Name] - workloads[b.Name]) }).Name
		out.Next = []string{"wait until hanode status shows PROTECTED, then run on " + name + ": systemctl restart hanode"}
	case len(out.Order) > 0:
		out.Text = fmt.Sprintf("%s; %s runs %s. Upgrade one member at a time, standbys first", versionsOf(out), b.Self, self)
		out.Next = []string{"install the package on " + out.Order[0] + ", then restart its daemon when hanode status shows PROTECTED"}
		if workloads[out.Order[0]] != api.NoServices {
			out.Next = []string{"hanode member drain " + out.Order[0] + ", then install the package, restart the daemon and run hanode member undrain " + out.Order[0]}
		}
		out.Next = append(out.Next, "or upgrade all members from here: hanode upgrade run --ssh")
	case out.Known > out.Level:
		out.Text = fmt.Sprintf("every member supports feature level %d, but the cluster still uses level %d", out.Known, out.Level)
		out.Next = []string{"hanode upgrade finish"}
	default:
		out.Text = "nothing to upgrade: every member runs " + self
		out.Next = []string{"hanode status"}
		if len(remote) > 0 {
			out.Text = "every member of this site runs " + self
		}
	}
	// While a member is down, no other may restart, and the status cannot become PROTECTED.
	down := slices.IndexFunc(out.Members, func(m api.UpgradeMember) bool { return m.State == api.MemberSilent || m.State == api.MemberDown })
	if down >= 0 && len(restart)+len(out.Order) > 0 {
		m := out.Members[down]
		out.Text, out.Next = out.Text+". "+m.Name+" is unreachable", []string{"start the daemon on " + m.Name}
		if m.Version != self {
			out.Next = []string{"install the package on " + m.Name + ", and start its daemon"}
		}
	}
	if len(remote) > 0 {
		out.Text += ". The other site runs a different version: " + strings.Join(remote, ", ") + ". Run hanode upgrade status there"
	}
	return out, nil
}

// UpgradeFinish raises the feature level. After it no member can go back to an older version.
func (b *Handlers) UpgradeFinish(ctx context.Context, r api.UpgradeRequest, _ api.Progress) (*api.Outcome, error) {
	st, err := b.UpgradeStatus(ctx)
	if err != nil {
		return nil, err
	}
	if st.Known <= st.Level {
		for _, m := range st.Members {
			if m.Level < state.FeatureLevel {
				return nil, api.Refusal("upgrade finish refused", fmt.Sprintf("%s runs %s, which supports only feature level %d", m.Name, m.Version, m.Level), "upgrade that member first; see hanode upgrade status")
			}
		}
		return &api.Outcome{Text: fmt.Sprintf("the cluster is already at feature level %d", st.Level), OutageMs: api.Ms(-time.Millisecond), ReadyMs: api.Ms(-time.Millisecond), Next: []string{"hanode status"}}, nil
	}
	votes := votesAtLevel(b.Cluster.Snapshot().State(), st.Known)
	out, err := b.Commits.CommitOne(ctx, r.Order, "upgrade", fmt.Sprintf("raise the feature level from %d to %d, after which members cannot be downgraded", st.Level, st.Known),
		fmt.Sprintf("%s finished the upgrade from feature level %d to %d; members can no longer be downgraded", r.Who, st.Level, st.Known),
		strings.Join(append([]string{fmt.Sprintf("the cluster is now at feature level %d", st.Known)}, votes...), ". "), &state.Command{Level: &state.Level{Level: st.Known}})
	if err == nil && out.Plan != nil {
		out.Plan.Warnings = append(out.Plan.Warnings, votes...)
	}
	return out, err
}

// votesAtLevel says, for each node with vote = false in the spec in force, what changes when the feature level is raised to level.
func votesAtLevel(st *state.State, level uint64) (notes []string) {
	if st.FeatureLevel >= state.KnowsMachines || level < state.KnowsMachines {
		return nil
	}
	roles := st.VoteRoles(st.Compiled())
	for _, no := range roles.Excluded.List() {
		effect := "%[1]s will not be given a vote"
		switch {
		case roles.Allowed().Len() < state.MinVoters:
			effect = "it is ignored until three other members can vote, and then %[1]s loses its vote"
		case roles.Voters.Has(no):
			effect = "%[1]s loses its vote as soon as the other voters are reachable"
		}
		notes = append(notes, fmt.Sprintf("The spec has vote = false for %[1]s, which applies from this feature level on: "+effect, st.MemberName(no)))
	}
	return notes
}

// versionsOf says what each member that is to be upgraded runs.
func versionsOf(u *api.UpgradeStatus) string {
	var all []string
	for _, name := range u.Order {
		for _, m := range u.Members {
			if m.Name == name {
				all = append(all, name+" runs "+cmp.Or(m.Version, "an unknown version"))
			}
		}
	}
	return strings.Join(all, ", ")
}

// waitingForRestart names the nodes that are heard and have another version installed than they run, and that version.
func (b *Handlers) waitingForRestart(ctx context.Context) map[string]string {
	out := map[string]string{}
	if v := status.Installed(ctx); v != "" && v != b.Release {
		out[b.Self] = v
	}
	for name, v := range peers.AskNodes(ctx, b.Peers, 2*time.Second, b.Peers.OtherNames(), func(ctx context.Context, c *api.Client) (*api.Version, error) { return c.Version(ctx) }) {
		if v.Installed != "" {
			out[name] = v.Installed
		}
	}
	return out
}
