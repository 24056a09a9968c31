package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/server"
)

// events carries what the volume server says to the core.
func (v *Copy) events(terms *cluster.ServiceSpec) server.Events {
	step := v.Member.Step
	no := v.No
	failed := func(text string, hung bool) {
		v.mu.Lock()
		grant := v.grant
		v.cause = text
		v.mu.Unlock()
		if grant != 0 {
			text, remedy := failure(text)
			step(decide.DiskFailed{Service: no, Grant: grant, Text: text, Remedy: remedy, Hung: hung})
			return
		}
		v.copyFailed(text)
	}
	return server.Events{
		Replica:  func(r cluster.Copy) { step(decide.Replica{Service: no, Copy: r}) },
		CaughtUp: func(c cluster.CaughtUp) { step(decide.CaughtUp{Service: no, CaughtUp: c, Terms: terms}) },
		Rewound:  func(r cluster.RewindResult) { step(decide.Rewound{Service: no, Result: r}) },
		Dial:     v.dial,
		Said: func(said server.Said) {
			v.Programs.Hear(service.Report{PID: said.Pid, Healthy: said.Healthy, Ready: said.Ready != 0, Text: said.Text})
		},
		Higher: func(e cluster.Epoch) { step(decide.HigherEpoch{Service: no, Epoch: e}) },
		Failed: func(text string) { failed(text, false) },
		Hung:   func(text string) { failed(text, true) },
		Deposed: func(why string) {
			v.Log.Info("the volume server stepped down", "service", v.Service, "why", why)
			v.mu.Lock()
			v.ending = true
			v.cause = cmp.Or(v.cause, why)
			srv := v.server
			v.mu.Unlock()
			if srv != nil {
				go func() { // its end is ordered by the runner too, as a rule; whoever comes first
					ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
					defer cancel()
					if err := srv.Fence(ctx, why); err != nil {
						srv.Kill()
					}
				}()
			}
		},
		Closed:  v.closed,
		Stalled: func(stalled bool) { step(decide.DiskStalled{Service: no, Stalled: stalled}) },
		Alarm: func(code, text string) {
			if code == alarm.DiskSlow.Code { // the only one that it knows of before its status does
				v.set(text != "", alarm.DiskSlow, text)
			}
		},
	}
}

// dialWait bounds one attempt to reach a follower.
const dialWait = 3 * time.Second

// dial connects to a node for the volume server, which does TLS on it.
func (v *Copy) dial(to cluster.MemberNo, ch link.Channel) {
	if ch == link.Site {
		v.callHost()
		return
	}
	which := dialled{to, ch}
	v.mu.Lock()
	srv := v.server
	var id cluster.NodeID
	for _, m := range v.facts.Peers {
		if m.Member == to && !m.Remote { // guests connect by themselves
			id = m.ID
		}
	}
	if srv == nil || v.off || id.IsZero() || v.dials[which] || len(v.raws) > 64 {
		v.mu.Unlock()
		return
	}
	v.dials[which] = true
	v.nextID++
	n := v.nextID
	v.mu.Unlock()
	v.dialing.Go(func() {
		defer func() {
			v.mu.Lock()
			delete(v.dials, which)
			v.mu.Unlock()
		}()
		ctx, cancel := context.WithTimeout(v.ctx, dialWait)
		defer cancel()
		r, err := v.Member.Mesh().DialRaw(ctx, id, ch, v.No, func() { srv.Down(n) })
		if err != nil {
			v.Log.Debug("cannot connect for replication", "service", v.Service, "channel", ch, "member", to, "err", err)
			return
		}
		v.mu.Lock()
		v.raws[n] = r
		v.mu.Unlock()
		if err := srv.Give(server.Conn{ID: n, Channel: ch, Peer: to}, r.Conn); err != nil {
			v.closed(n)
		}
	})
}

// closed ends the watch over a dialled connection.
func (v *Copy) closed(id uint64) {
	v.mu.Lock()
	r := v.raws[id]
	delete(v.raws, id)
	if v.far.call == id {
		v.far.call = 0
	}
	v.mu.Unlock()
	if r != nil {
		r.Forget()
	}
}

// ErrNotServed refuses a connection for data that is not served here.
var ErrNotServed = errors.New("this node has no replica of that service")

// Take gives an accepted connection to the volume server.
func (v *Copy) Take(r link.Raw) error {
	v.mu.Lock()
	srv, off := v.server, v.off
	v.mu.Unlock()
	if srv == nil || off {
		return ErrNotServed
	}
	return srv.Give(server.Conn{Incoming: true, First: r.First}, r.Conn)
}

// set raises an alarm about the service's data, or ends it.
func (v *Copy) set(on bool, k *alarm.Kind, words ...any) {
	if on {
		v.Raise(k, v.Service, words...)
	} else {
		v.Clear(k, v.Service)
	}
}

// watchAlarms raises and clears the alarms that follow from how the copies stand.
func (v *Copy) watchAlarms(st *server.Status) {
	var aside, lost int64
	for _, x := range st.Aside {
		aside += x.Operations
		lost += int64(x.Lost)
	}
	counted := api.Counted(aside, "operation")
	if lost > 0 {
		counted += fmt.Sprintf(" (%d earlier operations could not be saved)", lost)
	}
	v.set(len(st.Aside) > 0, alarm.Divergent, v.Dir.Identity.Name, counted)
	if !st.Patch {
		v.Clear(alarm.RewindFailed, v.Service)
	}
	behind, late, room, far := "", "", "", ""
	if st.Role == "active" {
		v.mu.Lock()
		volumes := atWork(v.Spec(), v.terms)
		lagged, counts := cluster.SharedMaxLag(volumes), canBeInSync(volumes)
		for _, r := range st.Replicas {
			if counts && !v.facts.InSync.Has(r.Member) {
				behind = fmt.Sprintf("%s is not in sync: %s", v.name(r.Member), behindText(r))
				room = cmp.Or(room, r.Why)
			}
			if age := time.Duration(r.LagMs) * time.Millisecond; lagged > 0 && age > lagged {
				late = fmt.Sprintf("%s is %s behind (%s); max_lag is %s", v.name(r.Member), human.Duration(age), human.Bytes(r.LagBytes), cluster.FormatDuration(lagged))
			}
		}
		far = server.TooOld(st.Remotes, v.name)
		v.mu.Unlock()
		if st.Slowed > 0 {
			late = cmp.Or(late, "the standby is falling behind") + fmt.Sprintf("; writes are throttled to %s/s, half of the replication rate, until the replica can catch up within max_lag", human.Bytes(st.Slowed))
		}
	}
	v.set(behind != "", alarm.StandbyBehind.Do(roomRemedy(room)), behind)
	v.set(late != "", alarm.Lag, late)
	v.set(far != "", alarm.SiteLag, far)
	missed := ""
	for _, r := range st.Regions {
		if r.LateMs > 0 && st.Role == "active" {
			missed = fmt.Sprintf("process %d has not checkpointed the timed region %s of %s for %s, so a failover would lose its changes since then", r.Owner, r.Name, v.Service, human.Duration(time.Duration(r.LateMs)*time.Millisecond))
		}
	}
	v.set(missed != "", alarm.CheckpointLate, missed)
	full := fullDisk(st)
	v.Programs.NoteFull(full)
	if image := fullImage(st); full == "" && image != "" {
		v.set(true, alarm.DiskFull.Do("delete files in the volume, or raise its size and apply the spec"), image)
	} else {
		v.set(full != "", alarm.DiskFull, full)
	}
	v.watchCopy(st)
}

// atWork are the volumes of a service as they are served by a server that was started with other terms: a change of the mode counts from the next grant on, and max_lag goes with it.
func atWork(spec, terms *cluster.ServiceSpec) []cluster.VolumeSpec {
	out := slices.Clone(spec.Volumes)
	for i := range out {
		if terms != nil && i < len(terms.Volumes) && terms.Volumes[i].Mode != out[i].Mode {
			out[i].Mode, out[i].MaxLag = terms.Volumes[i].Mode, terms.Volumes[i].MaxLag
		}
	}
	return out
}

// canBeInSync reports whether a standby can be in sync: a volume is not asynchronous, or there are only regions.
func canBeInSync(volumes []cluster.VolumeSpec) bool {
	return len(volumes) == 0 || slices.ContainsFunc(volumes, func(v cluster.VolumeSpec) bool { return v.Mode != "async" })
}

// MemberName is a node of the service.
func (v *Copy) MemberName(no cluster.MemberNo) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.name(no)
}

// name is MemberName with mu held.
func (v *Copy) name(no cluster.MemberNo) string {
	for _, m := range v.facts.Peers {
		if m.Member == no {
			return m.Name
		}
	}
	return fmt.Sprintf("member %d", no)
}

// behindText says why a replica does not count as in sync.
func behindText(r cluster.Copy) string {
	switch {
	case r.Failed != "":
		return r.Failed
	case r.Why != "":
		return r.Why
	case !r.Connected:
		return "it is not connected"
	case r.Resync != nil && r.Resync.TotalBytes > 0:
		return fmt.Sprintf("%d %% of %s compared", r.Resync.DoneBytes*100/r.Resync.TotalBytes, human.Bytes(r.Resync.TotalBytes))
	case r.State == "resync": // the lag omits the files that are still to be copied
		return "a resync is in progress"
	case r.LagBytes > 0:
		return human.Bytes(r.LagBytes) + " behind"
	case r.Good: // the volume server learns of a change in the in-sync set a moment after the log
		return "the cluster has not confirmed that it has every acknowledged write"
	}
	return "it is catching up"
}

// Disconnect keeps this copy away from the others, or lets it follow again; it survives restarts.
func (v *Copy) Disconnect(off bool) error {
	v.mu.Lock()
	was := v.off
	v.mu.Unlock()
	if _, err := v.keep(func(k *disks.Kept) {
		k.Off = off
		v.setOff(off)
	}); err != nil {
		v.setOff(was)
		return err
	}
	v.mu.Lock()
	srv := v.server
	v.ending = v.ending || off && srv != nil
	v.mu.Unlock()
	if off {
		v.Raise(alarm.Disconnected, v.Service, v.Dir.Identity.Name)
		if srv != nil {
			srv.Kill() // it starts anew, and nobody reaches it
		}
		return nil
	}
	v.Clear(alarm.Disconnected, v.Service)
	return nil
}
