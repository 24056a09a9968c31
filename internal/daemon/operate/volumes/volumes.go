package volumes

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/status"
)

// Volume looks at a service's volumes, or orders something about them.
func (b *Handlers) Volume(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	if (r.Action == api.VolumeAdopt || r.Action == api.VolumeRelease) && r.Node != "" && r.Node != b.Self && r.Via == "" {
		return b.orderAt(ctx, r, p)
	}
	switch r.Action {
	case api.VolumeAdopt:
		return b.adopt(ctx, r)
	case api.VolumeRelease:
		return b.releaseVolume(ctx, r, p)
	}
	d, err := b.dataOf(r.Service)
	if err != nil {
		return nil, err
	}
	if err := concerns(&r, &d); err != nil {
		return nil, err
	}
	fromSet := r.Action == api.VolumeRestore || r.Action == api.VolumeDiscard // a set can have files of a removed volume
	if !fromSet && r.Volume != "" && !slices.ContainsFunc(d.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == r.Volume }) {
		return nil, api.Errorf(api.CodeNotFound, "service %s has no volume %s", r.Service, r.Volume)
	}
	if err := b.checkScope(ctx, &r, &d); err != nil {
		return nil, err
	}
	switch {
	case r.Action == api.VolumeMerge:
		return b.mergeSet(ctx, &r, &d, p)
	case r.Action == api.VolumeRead && r.Via == "":
		return nil, api.Denied("only cluster nodes can read the raw contents of a set", "use hanode volume divergent restore")
	case r.Action == api.VolumeRead || r.Action == api.VolumeDivergent && r.Node == d.Self:
		return readSets(&r, &d)
	case strings.HasPrefix(r.Action, api.VolumeDivergent) && r.Node == "":
		return b.divergentAnywhere(ctx, &r, &d, p)
	}
	if r.Action != api.VolumeStatus && r.Node != "" && r.Node != d.Self && r.Via == "" {
		return b.orderAt(ctx, r, p)
	}
	out := newAnswer(&r, &d)
	switch r.Action {
	case api.VolumeStatus:
		if !d.Current {
			out.Text = []string{api.StateNotCurrent().What + ", so the active node and the in-sync replicas are unknown"}
		} else if b.Commits.HeldHere("", r.Service) != nil {
			out.Text = append(out.Text, "another site owns "+r.Service+", so no replica here counts as in sync; see hanode site status")
		}
		b.volumeStatus(ctx, &r, &d, out)
		return out, nil
	case api.VolumeVerify:
		if err := b.Commits.HeldHere("volume verify", r.Service); err != nil {
			return nil, err
		}
		return out, b.verifyVolumes(ctx, &r, &d, p, out)
	}
	s := b.Local.Service(r.Service)
	if s == nil || s.Copies() == nil {
		return nil, api.Errorf(api.CodeFailed, "%s is not a node of %s", d.Self, r.Service)
	}
	if strings.HasPrefix(r.Action, api.VolumeDivergent) {
		return out, b.divergentHere(ctx, &r, &d, s, out)
	}
	_, err = commit.Persist(ctx, p, func() (any, error) {
		if d, err = b.dataOf(r.Service); err != nil {
			return nil, err
		}
		return nil, b.volumeOrder(ctx, &r, &d, s, out)
	})
	return out, err
}

// concerns refuses what makes no sense for the data of the service. Regions have copies that are shown and kept away like those of volumes; a copy that lacks something gets
// all of them anew by itself.
func concerns(r *api.VolumeRequest, d *status.Data) error {
	switch copies := r.Action == api.VolumeStatus || r.Action == api.VolumeDisconnect || r.Action == api.VolumeConnect; {
	case len(d.Spec.Volumes) > 0 || copies && len(d.Spec.Memories) > 0:
		return nil
	case d.Spec.Replication != nil:
		return api.Errorf(api.CodeNotFound, "service %s replicates its own data and has no volumes; hanode status %[1]s shows its replicas and divergent data", r.Service)
	case len(d.Spec.Memories) > 0:
		return api.Errorf(api.CodeNotFound, "service %s has memory regions but no volumes; only hanode volume status, disconnect and connect apply to it", r.Service)
	}
	return api.Errorf(api.CodeNotFound, "service %s has no volumes", r.Service)
}

// orderAt has another node carry an order out.
func (b *Handlers) orderAt(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	return b.orderOn(ctx, r.Node, r, p)
}

func (b *Handlers) orderOn(ctx context.Context, node string, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	c, err := b.Peers.Peer(node)
	if err != nil {
		if site := b.siteOfGuest(node); site != "" {
			why, do := node+" is a node of site "+site, "run the command on "+node
			if r.Action == api.VolumeVerify && b.Commits.HeldHere("", r.Service) == nil {
				why, do = why+", and only replicas at the site that owns the service can be verified", "omit --node; hanode site status shows the state of the remote replica"
			}
			return nil, api.Refusal("volume "+r.Action+" of "+r.Service+" refused", why, do)
		}
		return nil, api.Errorf(api.CodeUnreachable, "%v", err)
	}
	defer c.Close()
	return api.CallVolume(ctx, c, r, p)
}

// siteOfGuest returns the site of a remote node, or "" if there is no remote node of that name.
func (b *Handlers) siteOfGuest(node string) string {
	for _, g := range b.Cluster.Snapshot().State().Guests {
		if g.Name == node {
			return g.Site
		}
	}
	return ""
}

func (b *Handlers) volumeStatus(ctx context.Context, r *api.VolumeRequest, d *status.Data, out *api.VolumeAnswer) {
	if s := b.Local.Service(r.Service); s != nil && s.Copies() != nil {
		s.Copies().Refresh(ctx)
		out.Nodes = append(out.Nodes, b.volumeNode(d, s.Copies()))
	}
	q := *r
	q.Local = true
	var others []string
	if !r.Local {
		others = slices.DeleteFunc(slices.Clone(d.Spec.Nodes), func(name string) bool { return name == d.Self })
	}
	answers := peers.AskNodes(ctx, b.Peers, status.AskCopies, others, func(ctx context.Context, c *api.Client) (*api.VolumeAnswer, error) {
		return api.CallVolume(ctx, c, q, nil)
	})
	for _, name := range others {
		one := api.VolumeNode{Node: name, State: "unknown", Why: "it is unreachable"}
		if a := answers[name]; a != nil && len(a.Nodes) == 1 {
			one = a.Nodes[0]
		}
		out.Nodes = append(out.Nodes, one)
	}
	slices.SortFunc(out.Nodes, func(x, y api.VolumeNode) int {
		return slices.Index(d.Spec.Nodes, x.Node) - slices.Index(d.Spec.Nodes, y.Node)
	})
	// What the active sees of a follower stands with the follower.
	for i := range out.Nodes {
		n := &out.Nodes[i]
		if slices.Contains(d.ShownInSync(), n.Node) {
			n.State = "all"
		}
	}
}

func (b *Handlers) volumeNode(d *status.Data, v local.Copies) api.VolumeNode {
	st, age, why := v.Status()
	if why != "" { // what a server said that is no more
		st.Role, st.Own.Resync, st.Replicas = "", nil, nil
	}
	if st.Role == "active" && d.Active != "" && d.Active != d.Self { // it was asked before the service moved
		st.Role = ""
	}
	n := api.VolumeNode{Node: d.Self, Role: st.Role, State: "unknown", Why: why, Position: status.PositionOf(st.Pos), Durable: st.Durable, Applied: st.Applied, Suspended: st.Suspended, Alone: st.Alone,
		SentBytes: st.SentBytes, WireBytes: st.WireBytes,
		BehindMs: api.Ms(time.Duration(st.BehindMs) * time.Millisecond), HeldBackMs: api.Ms(time.Duration(st.HeldBackMs) * time.Millisecond)}
	if v.Late() && why == "" {
		n.Why = "its volume server has not responded for " + human.Duration(age)
	}
	if st.Inconsistent != "" {
		n.Why = st.Inconsistent
	}
	if st.Failed != "" && why == "" {
		n.Why = strings.TrimPrefix(n.Why+": "+st.Failed, ": ")
	}
	n.Copy = status.CopyOf(d, &st, d.Self)
	n.State, n.Copy.Why = n.Copy.State, "" // it stands in n.Why
	if n.State == "unknown" && st.Role == "standby" && d.Current {
		n.State = "behind"
	}
	for _, r := range st.Replicas {
		n.LagBytes, n.LagOperations = max(n.LagBytes, r.LagBytes), max(n.LagOperations, r.LagOps)
		n.WaitingMs = max(n.WaitingMs, api.Ms(time.Duration(r.WaitingMs)*time.Millisecond))
	}
	for i, x := range st.Volumes {
		n.Volumes = append(n.Volumes, api.VolumeOne{Name: x.Name, Path: x.Path, Backing: x.Backing, Mode: x.Mode, Mounted: x.Mounted, Files: x.Files, FreeBytes: x.FreeBytes, FreeInodes: x.FreeInodes, Operations: x.Ops,
			WriteBytes: x.WriteBytes, AckP50Us: x.AckP50Us, AckP99Us: x.AckP99Us, SetAside: x.Divergent, AckTimes: status.TookOf(x.Acks), Syncfs: x.NoSyncfs == "", NoSyncfs: x.NoSyncfs,
			CachedWriters: x.CachedWriters})
		n.Volumes[i].Layout, n.Volumes[i].Image = x.Layout, (*api.ImageSpace)(x.Image)
		n.Volumes[i].RateBytes, n.Volumes[i].RateOperations = v.Rate(i)
	}
	for _, x := range st.Regions {
		one := api.RegionOne{Name: x.Name, Mode: x.Mode, Checkpoint: x.Number, SizeBytes: x.Size, Records: x.Records, AgeMs: -1}
		if x.Number > 0 {
			one.AgeMs = api.Ms(time.Duration(x.AgeMs) * time.Millisecond)
		}
		n.Regions = append(n.Regions, one)
	}
	return n
}

// recordWait bounds how long an order on a copy waits for its place in the log.
const recordWait = 10 * time.Second

// ordered carries an order on this node's copy out: first it is in the log, with who gave it and why, and then it is done. That it did not succeed is added.
func (b *Handlers) ordered(ctx context.Context, r *api.VolumeRequest, what string, out *api.VolumeAnswer, do func() error) error {
	record := func(id uint64, severity, text, outcome string) (state.Outcome, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordWait)
		defer cancel()
		d := &state.Decision{ID: id, Outcome: outcome}
		if id == 0 {
			d.Kind, d.Service, d.To, d.OrderedBy, d.Reason, d.Sentence = "volume-"+r.Action, r.Service, b.Self, r.Who, r.Reason, text
		}
		return b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{Event: &state.Event{Kind: "volume-" + r.Action, Object: r.Service, Severity: severity, Text: text}, Decision: d}))
	}
	by := ", requested by " + r.Who
	if r.Reason != "" {
		by += ": " + r.Reason
	}
	o, err := record(0, "info", what+by, "done")
	if err != nil {
		return err
	}
	out.Decision = api.DecisionID(o.Decision)
	if err := do(); err != nil {
		if _, e := record(o.Decision, "warn", fmt.Sprintf("%s: the operation failed: %v", what, err), "failed"); e != nil {
			b.Log.Warn("cannot record that an operation failed, so the log shows it as done", "decision", out.Decision, "err", e)
		}
		return err
	}
	return nil
}

func (b *Handlers) volumeOrder(ctx context.Context, r *api.VolumeRequest, d *status.Data, s local.Service, out *api.VolumeAnswer) error {
	name := r.Service
	what := fmt.Sprintf("volume %s of %s on %s refused", r.Action, name, d.Self)
	k, _ := disks.Read(filepath.Join(b.StateDir, "volumes", name+".json")) // nothing is disconnected where nothing is remembered
	reconnects := r.Action == api.VolumeConnect && k.Off                   // a disconnected replica can have been promoted
	if r.Action == api.VolumeReplace && d.SelfIn && len(s.Copies().Present()) == 0 && b.noReplicaLeft(ctx, name) {
		return commit.Refused(what, "no reachable node has a replica to rebuild this one from", status.WithoutReplicas(name))
	}
	if d.Active == d.Self && s.IsActive() && !reconnects {
		if !s.Copies().Leads() {
			return commit.Refused(what, d.Self+" is the active node, but its volume is not available", "start the service from another replica first; hanode status shows the command")
		}
		return commit.Refused(what, d.Self+" has the authoritative replica", "specify the other node with --node "+otherNode(d))
	}
	if r.Action == api.VolumeResync || r.Action == api.VolumeReplace {
		if err := spared(d, what, k.Off); err != nil {
			return err
		}
	}
	var do func() error
	switch r.Action {
	case api.VolumeResync:
		var err error
		if do, err = b.examine(ctx, r, s.Copies()).resync(ctx, s.Copies(), out); err != nil {
			return err
		}
	case api.VolumeReplace:
		here, tenure := s.Copies().Present(), s.Copies().Tenure()
		if len(here) == 0 {
			out.Text = append(out.Text, "the backing directories that are missing on "+d.Self+" are recreated and filled from the active node")
			risk := inventory.RiskOf()
			out.Risk = &risk
		} else {
			out.Text = append(out.Text, "the replica on "+d.Self+" is deleted ("+strings.Join(here, ", ")+") and rebuilt from the active node")
			if err := b.examine(ctx, r, s.Copies()).mayDelete(ctx, out); err != nil {
				return err
			}
		}
		do = func() error { return s.Copies().Replace(ctx, here, tenure) }
	case api.VolumeDisconnect, api.VolumeConnect:
		off := r.Action == api.VolumeDisconnect
		if off {
			out.Text = append(out.Text, "the replica on "+d.Self+" stops replicating, and "+name+" is degraded until you run hanode volume connect "+name+" --node "+d.Self)
		} else {
			out.Text = append(out.Text, "the replica on "+d.Self+" resumes replication")
		}
		do = func() error { return s.Copies().Disconnect(off) }
	default:
		return api.Errorf(api.CodeUsage, "unknown volume action %q", r.Action)
	}
	if k.Off && (r.Action == api.VolumeResync || r.Action == api.VolumeReplace) {
		out.Text = append(out.Text, "the replica is disconnected, so its resync begins only after hanode volume connect "+name+" --node "+d.Self)
	}
	if r.Plan {
		return nil
	}
	return b.ordered(ctx, r, out.Text[0], out, do)
}

// uncounted bounds the wait until the log says that a copy that was disconnected does not count any more: the active asks for it when it misses the copy.
const uncounted = 30 * time.Second

// spared refuses an order that would take a copy which counts. One that was disconnected (off) soon does not: `hanode volume disconnect` and `hanode volume resync` are two lines
// of one script.
func spared(d *status.Data, what string, off bool) error {
	if !d.SelfIn {
		return nil
	}
	first := "disconnect the replica first (hanode volume disconnect " + d.Spec.Name + " --node " + d.Self + ")"
	if off || d.Stopped || d.Active == "" || d.Active == d.Self { // only another active node takes a replica out of the in-sync set
		first = "start " + d.Spec.Name + " on another node first (see hanode status)"
	}
	err := commit.Refused(what, "this replica is in sync, and the next failover may depend on it", first+", then run the command again")
	if off {
		return commit.Passing(err, "the active node to continue without the replica on "+d.Self, uncounted)
	}
	return err
}

// otherNode names a node of the service beside this one.
func otherNode(d *status.Data) string {
	for _, n := range d.Spec.Nodes {
		if n != d.Self {
			return n
		}
	}
	return "NAME"
}

func (b *Handlers) dataOf(service string) (status.Data, error) {
	d, err := status.DataOf(b.Cluster.Snapshot(), service)
	if b.LocalSpec != nil {
		d.Spec = b.LocalSpec(d.Spec)
	}
	return d, err
}

// newAnswer names the active node and the in-sync replicas, if this node knows them.
func newAnswer(r *api.VolumeRequest, d *status.Data) *api.VolumeAnswer {
	out := &api.VolumeAnswer{Action: r.Action, Service: r.Service, InSync: d.ShownInSync(), InSyncUnknown: !d.Current, Plan: r.Plan}
	if d.Current {
		out.Active = d.Active
	}
	return out
}
