package status

import (
	"cmp"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/server"
)

// DivergentLabel returns the label of a set that is proven to contain no writes of a class.
func DivergentLabel(excludes replication.Guarantee) claim.Label {
	return claim.DivergentSet{SuccessorHadAcknowledged: claim.Current(excludes == replication.AllAcknowledged),
		SuccessorHadSynced: claim.Current(excludes == replication.AllSynced)}.Label()
}

// setAside words what was set aside from this node's copy.
func setAside(d *Data, sets []server.Aside) (out api.List[api.SetAside]) {
	for _, x := range sets {
		out = append(out, api.SetAside{Member: d.Self, Set: x.Set, Epoch: uint64(x.To.Epoch), Operations: x.Operations, Bytes: x.Bytes,
			Do: "hanode volume divergent list " + d.Spec.Name + "/" + d.Spec.Volumes[0].Name}.Labeled(DivergentLabel(x.Excludes)))
	}
	return out
}

// leftBehind is the move of a service away from a member after which nobody had any more what that member alone had done in an epoch.
func leftBehind(s *state.State, service, member string, e cluster.Epoch) *state.Decision {
	for i := range s.Decisions {
		if d := &s.Decisions[i]; d.Service == service && d.EpochTo > e && d.EpochTo > d.EpochFrom && d.From == member && d.To != member {
			return d
		}
	}
	return nil
}

// Data is what the log says of a service's data.
type Data struct {
	Spec    cluster.ServiceSpec
	InSync  []string
	Active  string
	Self    string
	SelfIn  bool
	Epoch   cluster.Epoch
	Stopped bool
	Names   map[cluster.MemberNo]string

	Files    uint32   // see state.Service
	Restored bool     // see state.Service.AwaitsFirstStart
	Doubted  []string // remounted or distrusted (D21), or possibly left behind; all members unless Current
	Current  bool     // this run of the daemon is admitted, so it has replayed the log
}

// ShownInSync returns the nodes that may be reported as in sync.
func (d *Data) ShownInSync() []string {
	if d.Restored {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(d.InSync), func(node string) bool { return slices.Contains(d.Doubted, node) })
}

// DataOf returns what the log says about a service's data.
func DataOf(c *snapshot.Snapshot, service string) (Data, error) {
	if err := c.Err(); err != nil {
		return Data{}, api.Errorf(api.CodeFailed, "%v", err)
	}
	st := c.State()
	s := st.ServiceByName(service)
	if s == nil || st.Compiled().Service(service) == nil {
		return Data{}, api.Errorf(api.CodeNotFound, "there is no service named %s", service)
	}
	return describeData(c, st, s), nil
}

func describeData(c *snapshot.Snapshot, st *state.State, s *state.Service) Data {
	d := Data{Spec: *st.Compiled().Service(s.Name), Epoch: s.Lock.Epoch, Stopped: s.Stopped, Self: st.MemberName(c.Self()), SelfIn: s.Lock.InSync.Has(c.Self()),
		Names: map[cluster.MemberNo]string{}, Files: s.Files, Restored: s.AwaitsFirstStart(), Current: c.Joined()}
	for i := range st.Members {
		d.Names[st.Members[i].No] = st.Members[i].Name
		if !d.Current || s.Lock.Remounted(st.Members[i].No) || mayBeLeftBehind(c, s, st.Members[i].No) {
			d.Doubted = append(d.Doubted, st.Members[i].Name)
		}
	}
	d.InSync = inSyncNames(st, s)
	if n := s.Lock.Holder.Node; n != 0 {
		d.Active = st.MemberName(n)
	}
	return d
}

func inSyncNames(st *state.State, s *state.Service) (names []string) {
	for _, n := range s.Lock.InSync.List() {
		names = append(names, st.MemberName(n))
	}
	return names
}

// mayBeLeftBehind reports whether a sticky active node may have continued without a replica, which it cannot record in the log.
func mayBeLeftBehind(c *snapshot.Snapshot, s *state.Service, n cluster.MemberNo) bool {
	reachable := func(n cluster.MemberNo) bool { return n == c.Self() || c.Alive(n) }
	holder := s.Lock.Holder.Node
	return s.Lock.Sticky && n != holder && (!reachable(n) || !reachable(holder) || c.WritesAlone(holder))
}

// addInSync adds the in-sync set from the log, which every member has, whether or not it stores a replica.
func addInSync(st *state.State, s *state.Service, out *api.Service) {
	if !s.Lock.Data || out.State == api.StateAway || s.AwaitsFirstStart() {
		return
	}
	out.InSync = inSyncNames(st, s)
	if out.StandbyState == "ready" && slices.Contains(out.InSync, out.Standby) {
		out.StandbyState = "in-sync"
	}
}

// volumesOf fills in what this node knows of a service's copies.
func volumesOf(snap *snapshot.Snapshot, out *api.Service, own *replicaReport) {
	d, err := DataOf(snap, out.Name)
	if err != nil {
		return
	}
	st, age, why := own.status, own.age, own.why
	if age > 5*time.Second || why != "" {
		out.Note = cmp.Or(out.Note, why)
	}
	out.Position = PositionOf(st.Pos)
	out.Suspensions.Count = int(st.Suspended)
	isMember := func(name string) bool { return snap.State().MemberByName(name) != nil }
	var copies []api.Copy
	for _, name := range d.Spec.Nodes {
		c := CopyOf(&d, &st, name)
		if !isMember(name) {
			c.Why = "not a member of the cluster"
		}
		copies = append(copies, c)
	}
	for _, r := range st.Replicas {
		out.LagBytes = max(out.LagBytes, r.LagBytes)
	}
	out.Regions = regionsOf(&st, copies, out.Active)
	for i := range d.Spec.Volumes {
		v := &d.Spec.Volumes[i]
		one := api.Volume{Name: v.Name, Path: v.Path, Mode: v.Mode, Copies: copies}
		if i < len(st.Volumes) && st.Volumes[i].Mode != "" {
			one.Mode = st.Volumes[i].Mode // a change counts from the next grant on
			if out.Active == d.Self {
				one.AckTimes = TookOf(st.Volumes[i].Acks)
			}
		}
		if i == 0 { // the volumes of a service share a journal, and the first has what was set aside
			one.SetAside = setAside(&d, st.Aside)
		}
		out.Volumes = append(out.Volumes, one)
	}
	if out.Standby == "" && out.Active != "" {
		for _, c := range copies {
			if c.Member != out.Active && isMember(c.Member) {
				out.Standby, out.StandbyState = c.Member, c.State
				break
			}
		}
	}
}

// CopyOf words one copy: what the log says, and what the active's server sees or the own one does.
func CopyOf(d *Data, st *server.Status, name string) api.Copy {
	c := api.Copy{Member: name, State: "unknown", EtaMs: -1}
	c.Held = name == d.Self && st.Role == "standby" && st.Own.Why != ""
	if name == d.Self && st.Distrusted != "" && st.Own.Resync == nil {
		c.Why = "changed outside hanode"
		return c
	}
	if name == d.Active && !slices.Contains(d.Doubted, name) || slices.Contains(d.ShownInSync(), name) && !st.Alone {
		c.State = "all"
		return c
	}
	c.Async = plan.NeverInSync(&d.Spec)
	if st.Role == "active" && len(st.Volumes) > 0 { // a change of the mode may be pending
		c.Async = !slices.ContainsFunc(st.Volumes, func(v server.Volume) bool { return v.Mode != "async" })
	}
	if name == d.Self {
		c.Why = st.Failed
	}
	var r *cluster.Copy
	for i := range st.Replicas {
		if d.Names[st.Replicas[i].Member] == name {
			r = &st.Replicas[i]
		}
	}
	switch {
	case name == d.Self && st.Own.Resync != nil:
		r = &st.Own
	case r == nil:
		if st.Role == "active" {
			c.State = "away"
		}
		return c
	}
	if name != d.Self {
		c.Why = r.Why
	}
	if p := r.Resync; p != nil {
		c.Why, c.LaterVolumes = "", p.LaterVolumes
		c.State, c.DoneBytes, c.TotalBytes, c.RateBytes = "resync", p.DoneBytes, p.TotalBytes, p.Rate
		if p.Left > 0 {
			c.EtaMs = api.Ms(p.Left)
		}
		return c
	}
	switch {
	case !r.Connected:
		c.State = "away"
	case r.State == "resync":
		c.State, c.Why = "resync", ""
	default:
		c.State, c.TotalBytes = "behind", r.LagBytes
	}
	return c
}

func PositionOf(p cluster.Position) api.Position {
	return api.Position{Epoch: uint64(p.Epoch), Generation: uint64(p.Gen), Sequence: p.Seq}
}

// otherVolumes adds what only the other nodes know: the active of its followers, a follower of its resync, and each of what was set aside from its copy.
func otherVolumes(st *api.Status, others map[string]*api.Status) {
	self := st.Node
	addLinksOfOthers(st, others)
	for i := range st.Services {
		s := &st.Services[i]
		of := func(node string) *api.Service {
			if o := others[node]; o != nil {
				return o.Service(s.Name)
			}
			return nil
		}
		if o := of(s.Active); o != nil {
			s.Names = o.Names
		}
		aside := map[string]api.List[api.SetAside]{}
		gather := func(vs []api.Volume) {
			for _, v := range vs {
				for _, set := range v.SetAside {
					aside[v.Name] = append(aside[v.Name], set.Labeled(set.Claim()))
				}
			}
		}
		own := s.Volumes
		gather(own)
		for _, name := range s.Nodes {
			if o := of(name); o != nil && name != self {
				gather(o.Volumes)
			}
		}
		if o := of(s.Active); o != nil && s.Active != self && len(o.Volumes)+len(o.Regions) > 0 {
			s.Volumes, s.Regions, s.Position, s.LagBytes, s.Suspensions = o.Volumes, o.Regions, o.Position, o.LagBytes, o.Suspensions
			// Only the service's nodes know of a standby that is catching up, and only the active one knows whether it is connected.
			if s.Standby == "" && !slices.Contains(s.Nodes, self) || s.StandbyState == "unknown" && s.Standby == o.Standby && o.StandbyState == "behind" {
				s.Standby, s.StandbyState = o.Standby, o.StandbyState
			}
		}
		if o := of(s.Active); o != nil && o.Epoch == s.Epoch {
			s.LeaseRemainingMs = o.LeaseRemainingMs
		}
		for v := range s.Volumes {
			s.Volumes[v].SetAside = aside[s.Volumes[v].Name]
			for k := range s.Volumes[v].Copies {
				c := &s.Volumes[v].Copies[k]
				if c.Member == self {
					addOwnView(c, own)
				} else if o := of(c.Member); o != nil {
					addOwnView(c, o.Volumes)
				}
			}
		}
	}
}

// addOwnView adds what only the node of a replica knows. volumes are from that node, and all have the same replicas.
func addOwnView(c *api.Copy, volumes []api.Volume) {
	if len(volumes) == 0 {
		return
	}
	for _, own := range volumes[0].Copies {
		if own.Member != c.Member {
			continue
		}
		if c.Held = own.Held; c.State == "resync" && c.TotalBytes == 0 && own.TotalBytes > 0 {
			*c = own
		}
	}
}

// addLinksOfOthers adds the links that only the other nodes can see.
func addLinksOfOthers(st *api.Status, others map[string]*api.Status) {
	for name, other := range others {
		reaches := map[string]api.List[api.Link]{}
		for _, m := range other.Members {
			if len(m.Links) > 0 {
				reaches[m.Name] = m.Links
			}
		}
		st.Member(name).Reaches = reaches
	}
}

// TookOf words a histogram.
func TookOf(t server.Times) (out []api.Took) {
	for i, n := range t.Counts {
		switch {
		case n == 0:
		case i == len(t.Counts)-1:
			out = append(out, api.Took{Count: n})
		default:
			out = append(out, api.Took{BelowUs: 1 << i, Count: n})
		}
	}
	return out
}

// regionsOf words the regions as this node's server has them. State is that of the copies that would take over.
func regionsOf(st *server.Status, copies []api.Copy, active string) (out []api.Region) {
	state := "no-standby"
	for _, c := range copies {
		if c.Member != active && (state == "no-standby" || c.State == "all") {
			state = c.State
		}
	}
	for _, r := range st.Regions {
		one := api.Region{Name: r.Name, SizeBytes: r.Size, AgeMs: -1, State: state, LateMs: api.Ms(time.Duration(r.LateMs) * time.Millisecond)}
		if r.Number > 0 {
			one.AgeMs = api.Ms(time.Duration(r.AgeMs) * time.Millisecond)
		}
		out = append(out, one)
	}
	return out
}
