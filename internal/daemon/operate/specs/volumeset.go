package specs

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/status"
)

// This file checks and announces changes to the volumes and the nodes of a service that already has data.

// onlyIn returns the names that are in a but not in b.
func onlyIn(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return slices.Contains(b, name) })
}

// parseOrdered compiles a text in which the volume blocks may have any order. It also returns the text to store.
func (in *inForce) parseOrdered(file, written string) (next *cluster.Spec, text string, ds spec.Diagnostics) {
	if next, ds = in.parse(file, written); len(ds) > 0 {
		return nil, "", ds
	}
	if text = string(spec.OrderVolumes([]byte(written), in.spec)); text != written {
		next, ds = in.parse(file, text)
	}
	return next, text, ds
}

// readopt is the procedure that gives the files of a volume another name or backing directory.
const readopt = `release the service's volumes and adopt them again, as described under "Renaming or moving a volume" in docs/guides/volumes.md`

// whyVolumesCannotChange refuses the changes to a set of volumes that no state of the cluster allows.
func whyVolumesCannotChange(was, is *cluster.ServiceSpec, level uint64) error {
	before, after := cluster.VolumeNames(was.Volumes), cluster.VolumeNames(is.Volumes)
	for _, old := range was.Volumes {
		for _, v := range is.Volumes {
			if !slices.Contains(after, old.Name) && !slices.Contains(before, v.Name) && (v.Path == old.Path || v.Backing == old.Backing) {
				return api.Refusal("apply refused", fmt.Sprintf("volume %s/%s cannot be renamed to %s, because a new name means a new, empty volume", is.Name, old.Name, v.Name),
					"keep the name "+old.Name+", or "+readopt)
			}
		}
	}
	switch {
	case level < cluster.LevelMachines:
		return api.Refusal("apply refused", fmt.Sprintf("the volumes of service %s cannot change from %s to %s at feature level %d", is.Name, strings.Join(before, ", "), strings.Join(after, ", "), level),
			"upgrade all members, and raise the feature level with hanode upgrade finish")
	case before[0] != after[0]:
		return api.Refusal("apply refused", fmt.Sprintf("volume %s cannot be removed from service %s, because its backing directory contains the journal of all volumes", before[0], is.Name),
			"keep that block; the volume may be empty. To do without it, stop the service, remove and release all its volumes, and adopt the others again")
	}
	return nil
}

// checkDatabaseConversion refuses to exchange a replication block and volumes in one step, because the data must be a plain directory in between.
func checkDatabaseConversion(was, is *cluster.ServiceSpec) error {
	switch {
	case was == nil:
	case was.Replication != nil && len(is.Volumes) > 0:
		return api.Refusal("apply refused", "service "+is.Name+" cannot change from a replication block to a volume in one step",
			"remove the block, reduce nodes to the primary, and apply that. In PostgreSQL, drop the slots hanode_nodeN. Then stop the service, adopt its data directory, and add the volume")
	case len(was.Volumes) > 0 && is.Replication != nil:
		return api.Refusal("apply refused", "service "+is.Name+" cannot change from a volume to a replication block in one step",
			fmt.Sprintf("stop the service, remove its volumes, and apply that. Run hanode volume release %s/%s on each node, and move the directory away on the standbys. Then add the block",
				is.Name, was.Volumes[0].Name))
	}
	return nil
}

// holderMayBeBehind reports whether another replica may have acknowledged writes that the holder has lost, as after a power failure of the
// holder alone. A change of the volumes would remove that replica from the in-sync set.
func holderMayBeBehind(l *lock.Service, g *lock.Group) bool {
	node := l.Holder.Node
	verdict := l.MayHold(g, lock.Holder{Node: node, Inc: g.Admission(node).Inc})
	return l.InSync.Without(node) != 0 && (verdict == lock.NotInSync || verdict == lock.Rebooted && !l.AllRebooted(g))
}

// reopenWait is how long apply waits for the replica of a service that has just stopped to be opened again.
const reopenWait = 5 * time.Second

// checkVolumeChanges refuses volume changes that cannot work now, and returns what the others will do.
func (b *Handlers) checkVolumeChanges(in *inForce, next *cluster.Spec) (notes []string, _ error) {
	for i := range next.Services {
		is := &next.Services[i]
		was := in.spec.Service(is.Name)
		if err := checkDatabaseConversion(was, is); err != nil {
			return nil, err
		}
		if !cluster.ChangesVolumes(was, is) {
			continue
		}
		if err := whyVolumesCannotChange(was, is, in.level); err != nil {
			return nil, err
		}
		type holder struct {
			name       string
			lost       bool
			behind     bool
			unverified bool
		}
		ask := func() holder {
			c := b.Cluster.Detail(is.Name)
			s := c.State().ServiceByName(is.Name)
			if s == nil || s.Lock.Holder.Node == 0 {
				return holder{}
			}
			view := c.View()
			look, ok := c.Look(s.No)
			unverified := ok && s.Lock.InSync.Len() > 1 && !view.HolderVerified(look.Facts)
			return holder{c.State().MemberName(s.Lock.Holder.Node), view.Silent(s.Lock.Holder.Node),
				holderMayBeBehind(&s.Lock, &c.State().Group), unverified}
		}
		h := ask()
		for end := time.Now().Add(reopenWait); h.unverified && !h.lost && !h.behind && time.Now().Before(end); h = ask() {
			time.Sleep(50 * time.Millisecond)
		}
		switch {
		case h.name == "":
			return nil, api.Refusal("apply refused", fmt.Sprintf("the volumes of service %s cannot change, because no node has been active for it at this site", is.Name),
				fmt.Sprintf("start the service first (hanode service start %s), then apply this file again", is.Name))
		case h.lost:
			return nil, api.Refusal("apply refused", fmt.Sprintf("the volumes of service %s cannot change while %s, its last active node, is unreachable", is.Name, h.name),
				fmt.Sprintf("bring %s back, or start the service on another node, then apply this file again", h.name))
		case h.behind || h.unverified:
			return nil, api.Refusal("apply refused", fmt.Sprintf("the volumes of service %s cannot change, because %s, its last active node, may be missing writes that another replica has", is.Name, h.name),
				fmt.Sprintf("start the service or confirm its failover (hanode explain %s shows how), then apply this file again", is.Name))
		case !slices.Contains(is.Nodes, h.name):
			return nil, api.Refusal("apply refused", fmt.Sprintf("service %s cannot change its volumes and leave %s in one step, because only that node is in sync after the change", is.Name, h.name),
				"apply one change, wait until the service is protected, and then apply the other")
		}
		notes = append(notes, fmt.Sprintf("%s cannot fail over from %s until another replica has been compared with it; files that the replica already has are not copied again", is.Name, h.name))
		before, after := cluster.VolumeNames(was.Volumes), cluster.VolumeNames(is.Volumes)
		for _, name := range onlyIn(before, after) {
			for _, added := range onlyIn(after, before) {
				notes = append(notes, fmt.Sprintf("%s/%s is a separate volume, and does not get the files of %[1]s/%[3]s", is.Name, added, name))
			}
			notes = append(notes, fmt.Sprintf("the files of %s/%s remain on each node, and are no longer replicated; hanode volume release %[1]s/%[2]s converts them to a plain directory", is.Name, name))
		}
	}
	return notes, nil
}

// removedFromArchives returns until when restore points would be deleted because an added volume takes the number of a removed one.
func (b *Handlers) removedFromArchives(is *cluster.ServiceSpec, had int) (until time.Time) {
	st := b.Cluster.Snapshot().State()
	versions := append(slices.Clone(st.Specs), st.Spec)
	for i := len(versions) - 2; i >= 0 && until.IsZero(); i-- {
		if old, err := cluster.DecodeSpec(versions[i].Compiled); err == nil && renumbers(old.Service(is.Name), is, had) {
			until = time.UnixMilli(versions[i+1].At)
		}
	}
	return until
}

// renumbers reports whether a position, from the given one on, has different volumes in two specs of a service.
func renumbers(was, is *cluster.ServiceSpec, from int) bool {
	if was == nil {
		return false
	}
	n := min(len(was.Volumes), len(is.Volumes))
	return from < n && !slices.Equal(cluster.VolumeNames(was.Volumes[from:n]), cluster.VolumeNames(is.Volumes[from:n]))
}

// announceMoves says where the running services go whose active node the next spec removes from their list.
func (b *Handlers) announceMoves(next *cluster.Spec) (moves []plannedMove) {
	var leaving []string
	st := b.Cluster.Snapshot().State()
	for i := range st.Services {
		s := &st.Services[i]
		if is := next.Service(s.Name); is != nil && !slices.Contains(is.Nodes, st.MemberName(s.Lock.Holder.Node)) {
			leaving = append(leaving, s.Name)
		}
	}
	c := b.Cluster.Detail(leaving...)
	view := c.View()
	for i := range c.State().Services {
		s := &c.State().Services[i]
		is, from := next.Service(s.Name), c.State().MemberName(s.Lock.Holder.Node)
		if is == nil || is.Run == "everywhere" || s.Stopped || s.Lock.Holder.Node == 0 || slices.Contains(is.Nodes, from) {
			continue
		}
		if look, ok := c.Look(s.No); ok && !look.Facts.Released && !view.Silent(s.Lock.Holder.Node) {
			moves = append(moves, plannedMove{s.Name, from, targetsOf(view, look.Facts, is), look.Facts.Paused || s.Lock.Held,
				status.ServiceStatus(c, view, s).State == api.StateFailed})
		}
	}
	return moves
}

// plannedMove is a move that a change of the node list causes.
type plannedMove struct {
	service, from string
	to            []string // the new nodes that could take the service now
	pinned        bool     // it is paused or held
	down          bool
}

func targetsOf(view *plan.View, s *plan.Service, is *cluster.ServiceSpec) (names []string) {
	for _, name := range is.Nodes {
		i := slices.IndexFunc(view.Members, func(m plan.Member) bool { return m.Name == name })
		if i >= 0 && !view.Silent(view.Members[i].No) && !view.Members[i].Drained && (!s.Lock.Data || s.Lock.InSync.Has(view.Members[i].No)) {
			names = append(names, name)
		}
	}
	return names
}

// addMoves adds the outages of the moves to a plan.
func (b *Handlers) addMoves(p *api.Plan, moves []plannedMove) {
	if len(moves) == 0 {
		return
	}
	history := b.Services.History()
	for _, m := range moves {
		if !m.pinned {
			services.AddOutage(p, m.service, forecast.Of(history, m.service, forecast.Switchover))
		}
	}
}

func (m plannedMove) String() string {
	switch {
	case m.down:
		return fmt.Sprintf("%s is no longer a node of %s, which is down and may stay down; see hanode status %[2]s", m.from, m.service)
	case m.pinned:
		return fmt.Sprintf("%s is no longer a node of %s, but the service stays there while it is paused or held", m.from, m.service)
	case len(m.to) == 0:
		return fmt.Sprintf("%s is no longer a node of %s, but the service stays there until one of its nodes can take it", m.from, m.service)
	}
	return fmt.Sprintf("%s moves from %s to %s, because %[2]s is no longer in its node list", m.service, m.from, strings.Join(m.to, " or "))
}

// pendingModes notes the changes of a replication mode that a running service does not use yet.
func pendingModes(now, next *cluster.Spec, changes []spec.Change) (notes []string) {
	for _, is := range next.Services {
		restarts := slices.ContainsFunc(changes, func(c spec.Change) bool { return c.Service == is.Name && c.Class == spec.NeedsStop })
		for _, v := range is.Volumes {
			if was := preflight.VolumeOf(now.Service(is.Name), v.Name); was != nil && was.Mode != v.Mode && !restarts {
				when := "moves, or is stopped and started"
				if plan.NeverInSync(now.Service(is.Name)) { // it cannot move
					when = "is stopped and started"
				}
				notes = append(notes, fmt.Sprintf("the mode %s of %s/%s takes effect when the service %s", v.Mode, is.Name, v.Name, when))
			}
		}
	}
	return notes
}
