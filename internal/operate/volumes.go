package operate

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
	"github.com/hanode/hanode/internal/disks"
)

// Volume looks at a service's volumes, or orders something about them.
func (b volumes) Volume(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	if (r.Action == api.VolumeAdopt || r.Action == api.VolumeRelease) && r.Node != "" && r.Node != b.self && r.Via == "" {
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
	if r.Volume != "" && !slices.ContainsFunc(d.spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == r.Volume }) {
		return nil, api.Errorf(api.CodeNotFound, "service %s has no volume %s", r.Service, r.Volume)
	}
	switch {
	case r.Action == api.VolumeMerge:
		return b.mergeSet(ctx, &r, &d, p)
	case r.Action == api.VolumeRead && r.Via == "":
		return nil, api.Denied("only nodes read the parts of a set", "use hanode volume divergent restore")
	case r.Action == api.VolumeRead || r.Action == api.VolumeDivergent && r.Node == d.self:
		return readSets(&r, &d)
	case strings.HasPrefix(r.Action, api.VolumeDivergent) && r.Node == "":
		return b.divergentAnywhere(ctx, &r, &d, p)
	}
	if r.Action != api.VolumeStatus && r.Node != "" && r.Node != d.self && r.Via == "" {
		return b.orderAt(ctx, r, p)
	}
	out := &api.VolumeAnswer{Action: r.Action, Service: r.Service, InSync: d.inSync, Active: d.active, Plan: r.Plan}
	switch r.Action {
	case api.VolumeStatus:
		if b.heldHere("", r.Service) != nil {
			out.Text = append(out.Text, "another site holds "+r.Service+", so no copy here counts as in sync: hanode site status")
		}
		b.volumeStatus(ctx, &r, &d, out)
		return out, nil
	case api.VolumeVerify:
		if err := b.heldHere("volume verify", r.Service); err != nil {
			return nil, err
		}
		return out, b.verifyVolumes(ctx, &r, &d, p, out)
	}
	s := b.cfg.Services.Service(r.Service)
	if s == nil || s.Copies() == nil {
		return nil, api.Errorf(api.CodeFailed, "%s is no node of %s", d.self, r.Service)
	}
	if strings.HasPrefix(r.Action, api.VolumeDivergent) {
		return out, b.divergentHere(ctx, &r, &d, s, out)
	}
	_, err = persist(ctx, p, func() (any, error) {
		if d, err = b.dataOf(r.Service); err != nil {
			return nil, err
		}
		return nil, b.volumeOrder(ctx, &r, &d, s, out)
	})
	return out, err
}

// concerns refuses what makes no sense for the data of the service. Regions have copies that are shown and kept away like those of volumes; a copy that lacks something gets
// all of them anew by itself.
func concerns(r *api.VolumeRequest, d *dataOf) error {
	switch copies := r.Action == api.VolumeStatus || r.Action == api.VolumeDisconnect || r.Action == api.VolumeConnect; {
	case len(d.spec.Volumes) > 0 || copies && len(d.spec.Memories) > 0:
		return nil
	case len(d.spec.Memories) > 0:
		return api.Errorf(api.CodeNotFound, "service %s has regions and no volumes: there are hanode volume status, disconnect and connect for their copies", r.Service)
	}
	return api.Errorf(api.CodeNotFound, "service %s has no volumes", r.Service)
}

// orderAt has another node carry an order out.
func (b volumes) orderAt(ctx context.Context, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	return b.orderOn(ctx, r.Node, r, p)
}

func (b volumes) orderOn(ctx context.Context, node string, r api.VolumeRequest, p api.Progress) (*api.VolumeAnswer, error) {
	c, err := b.peer(node)
	if err != nil {
		return nil, api.Errorf(api.CodeUnreachable, "%v", err)
	}
	defer c.Close()
	return c.Volume(ctx, r, p)
}

func (b volumes) volumeStatus(ctx context.Context, r *api.VolumeRequest, d *dataOf, out *api.VolumeAnswer) {
	if s := b.cfg.Services.Service(r.Service); s != nil && s.Copies() != nil {
		s.Copies().Refresh(ctx)
		out.Nodes = append(out.Nodes, b.volumeNode(d, s.Copies()))
	}
	q := *r
	q.Local = true
	var others []string
	if !r.Local {
		others = slices.DeleteFunc(slices.Clone(d.spec.Nodes), func(name string) bool { return name == d.self })
	}
	answers := askNodes(ctx, b.desk, askCopies, others, func(ctx context.Context, c *api.Client) (*api.VolumeAnswer, error) { return c.Volume(ctx, q, nil) })
	for _, name := range others {
		one := api.VolumeNode{Node: name, State: "unknown", Why: "it is not reached"}
		if a := answers[name]; a != nil && len(a.Nodes) == 1 {
			one = a.Nodes[0]
		}
		out.Nodes = append(out.Nodes, one)
	}
	slices.SortFunc(out.Nodes, func(x, y api.VolumeNode) int {
		return slices.Index(d.spec.Nodes, x.Node) - slices.Index(d.spec.Nodes, y.Node)
	})
	// What the active sees of a follower stands with the follower.
	for i := range out.Nodes {
		n := &out.Nodes[i]
		if slices.Contains(d.inSync, n.Node) {
			n.State = "all"
		}
	}
}

func (b volumes) volumeNode(d *dataOf, v Copies) api.VolumeNode {
	st, age, why := v.Status()
	if why != "" { // what a server said that is no more
		st.Role, st.Own.Resync, st.Replicas = "", nil, nil
	}
	if st.Role == "active" && d.active != "" && d.active != d.self { // it was asked before the service moved
		st.Role = ""
	}
	n := api.VolumeNode{Node: d.self, Role: st.Role, State: "unknown", Why: why, Position: position(st.Pos), Durable: st.Durable, Applied: st.Applied, Suspended: st.Suspended, Alone: st.Alone,
		SentBytes: st.SentBytes, WireBytes: st.WireBytes,
		BehindMs: api.Ms(time.Duration(st.BehindMs) * time.Millisecond), HeldBackMs: api.Ms(time.Duration(st.HeldBackMs) * time.Millisecond)}
	if v.Late() && why == "" {
		n.Why = "its volume server has not answered for " + age.Round(100*time.Millisecond).String()
	}
	if st.Inconsistent != "" {
		n.Why = st.Inconsistent
	}
	if st.Failed != "" && why == "" {
		n.Why = strings.TrimPrefix(n.Why+": "+st.Failed, ": ")
	}
	n.Copy = b.copyOf(d, &st, d.self)
	n.State, n.Copy.Why = n.Copy.State, "" // it stands in n.Why
	if n.State == "unknown" && st.Role == "standby" {
		n.State = "behind"
	}
	for _, r := range st.Replicas {
		n.LagBytes, n.LagOperations = max(n.LagBytes, r.LagBytes), max(n.LagOperations, r.LagOps)
		n.WaitingMs = max(n.WaitingMs, api.Ms(time.Duration(r.WaitingMs)*time.Millisecond))
	}
	for i, x := range st.Volumes {
		n.Volumes = append(n.Volumes, api.VolumeOne{Name: x.Name, Path: x.Path, Backing: x.Backing, Mode: x.Mode, Mounted: x.Mounted, Files: x.Files, FreeBytes: x.FreeBytes, FreeInodes: x.FreeInodes, Operations: x.Ops,
			WriteBytes: x.WriteBytes, AckP50Us: x.AckP50Us, AckP99Us: x.AckP99Us, SetAside: x.Divergent, AckTimes: tookOf(x.Acks)})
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
func (b volumes) ordered(ctx context.Context, r *api.VolumeRequest, what string, out *api.VolumeAnswer, do func() error) error {
	record := func(id uint64, severity, text, outcome string) (state.Outcome, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordWait)
		defer cancel()
		d := &state.Decision{ID: id, Outcome: outcome}
		if id == 0 {
			d.Kind, d.Service, d.To, d.OrderedBy, d.Reason, d.Sentence = "volume-"+r.Action, r.Service, b.self, r.Who, r.Reason, text
		}
		return b.commit(ctx, b.order(r.Order, &state.Command{Event: &state.Event{Kind: "volume-" + r.Action, Object: r.Service, Severity: severity, Text: text}, Decision: d}))
	}
	by := ", ordered by " + r.Who
	if r.Reason != "" {
		by += ": " + r.Reason
	}
	o, err := record(0, "info", what+by, "done")
	if err != nil {
		return err
	}
	out.Decision = DecisionID(o.Decision)
	if err := do(); err != nil {
		if _, e := record(o.Decision, "warn", fmt.Sprintf("%s: this was not done: %v", what, err), "failed"); e != nil {
			b.log.Warn("an order that was not done stands in the log as done", "decision", out.Decision, "err", e)
		}
		return err
	}
	return nil
}

func (b volumes) volumeOrder(ctx context.Context, r *api.VolumeRequest, d *dataOf, s Service, out *api.VolumeAnswer) error {
	name := r.Service
	what := fmt.Sprintf("volume %s of %s on %s refused", r.Action, name, d.self)
	if d.active == d.self && s.IsActive() {
		return refused(what, d.self+" has the copy that counts", "name the other node: --node "+otherNode(d))
	}
	if r.Action == api.VolumeResync || r.Action == api.VolumeReplace {
		k, _ := disks.Read(filepath.Join(b.dir.Path, "volumes", name+".json")) // nothing is disconnected where nothing is remembered
		if err := d.spared(what, k.Off); err != nil {
			return err
		}
	}
	var do func() error
	switch r.Action {
	case api.VolumeResync:
		out.Text = append(out.Text, "the copy on "+d.self+" is compared with the active's from end to end; only what differs crosses")
		do = func() error { return s.Copies().CompareAnew(ctx) }
	case api.VolumeReplace:
		here := s.Copies().Present()
		if len(here) == 0 {
			out.Text = append(out.Text, "the backing directories that are missing on "+d.self+" are made anew and filled from the active")
		} else {
			if !b.alive(d.active) && b.heldHere("", name) == nil { // a copy that is away asks the other site itself
				return refused(what, "no active is heard, and this may be the only copy", "wait until hanode status shows where "+name+" is active, and order it again")
			}
			out.Text = append(out.Text, "the copy on "+d.self+" is deleted ("+strings.Join(here, ", ")+"), and made anew from the active's")
		}
		do = func() error { return s.Copies().Replace(ctx, here) }
	case api.VolumeDisconnect, api.VolumeConnect:
		off := r.Action == api.VolumeDisconnect
		if off {
			out.Text = append(out.Text, "the copy on "+d.self+" follows no more, and "+name+" is degraded until hanode volume connect "+name+" --node "+d.self)
		} else {
			out.Text = append(out.Text, "the copy on "+d.self+" follows again")
		}
		do = func() error { return s.Copies().Disconnect(off) }
	default:
		return api.Errorf(api.CodeUsage, "a volume cannot be told to %q", r.Action)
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
func (d *dataOf) spared(what string, off bool) error {
	if !d.selfIn {
		return nil
	}
	err := refused(what, "this copy is in sync, and would be missing for the next failure",
		"stop the node's copy first (hanode volume disconnect "+d.spec.Name+" --node "+d.self+"), and order it again")
	if off {
		return passing{err, "the active to go on without the copy on " + d.self, uncounted}
	}
	return err
}

// otherNode names a node of the service beside this one.
func otherNode(d *dataOf) string {
	for _, n := range d.spec.Nodes {
		if n != d.self {
			return n
		}
	}
	return "NAME"
}

// verifyVolumes has copies compared with the active's, each by its own node: the one that is named, or one after the other. Nothing is changed.
func (b volumes) verifyVolumes(ctx context.Context, r *api.VolumeRequest, d *dataOf, p api.Progress, out *api.VolumeAnswer) error {
	if d.active == "" {
		return refused("volume verify of "+r.Service+" refused", "the service is not active, so there is no copy to compare with", "hanode service start "+r.Service)
	}
	nodes := []string{r.Node}
	if r.Node == "" {
		nodes = slices.DeleteFunc(slices.Clone(d.spec.Nodes), func(n string) bool { return n == d.active })
	}
	for _, name := range nodes {
		if name == d.self {
			if err := b.verifyHere(ctx, r, d, p, out); err != nil {
				return err
			}
			continue
		}
		c, err := b.peer(name)
		if err != nil {
			return api.Errorf(api.CodeUnreachable, "the copy on %s cannot be compared: %v", name, err)
		}
		q := *r
		q.Node = name
		a, err := c.Volume(ctx, q, p)
		c.Close()
		if err != nil {
			return err
		}
		out.Text, out.Verified = append(out.Text, a.Text...), append(out.Verified, a.Verified...)
	}
	return nil
}

func (b volumes) verifyHere(ctx context.Context, r *api.VolumeRequest, d *dataOf, p api.Progress, out *api.VolumeAnswer) error {
	s := b.cfg.Services.Service(r.Service)
	switch {
	case s == nil || s.Copies() == nil:
		return api.Errorf(api.CodeFailed, "%s is no node of %s", d.self, r.Service)
	case d.active == d.self:
		return refused("volume verify on "+d.self+" refused", d.self+" is the active: the other copies are compared with its", "hanode volume verify "+r.Service)
	}
	for i := range d.spec.Volumes {
		name := d.spec.Volumes[i].Name
		if r.Volume != "" && r.Volume != name {
			continue
		}
		if r.Plan {
			out.Text = append(out.Text, fmt.Sprintf("every file of %s/%s on %s is compared with %s's copy: content, metadata, attributes, links; nothing is changed", r.Service, name, d.self, d.active))
			continue
		}
		v, err := s.Copies().Verify(ctx, name, p)
		if err != nil {
			return api.Errorf(api.CodeFailed, "%v", err)
		}
		c := api.VerifiedCopy{Member: d.self, Volume: name, Files: v.Files, Bytes: v.Bytes, More: v.More, Undecided: v.Undecided, TookMs: api.Ms(time.Duration(v.TookMs) * time.Millisecond)}
		for _, x := range v.Differences {
			c.Differences = append(c.Differences, api.VolumeDifference{Path: x.Path, Inode: uint64(x.ID), What: x.What, Active: x.Source, Here: x.Here})
		}
		out.Verified = append(out.Verified, c)
	}
	return nil
}
