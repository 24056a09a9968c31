package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/server"
)

// backupGrace is how long a backup program gets after SIGTERM.
const backupGrace = 10 * time.Second

func (b *Runner) backup(ctx context.Context, r *run) (*sandbox.Result, error) {
	sv, block := r.service(), r.service().Backup(r.Name)
	ctx, cancel := context.WithTimeoutCause(ctx, block.Timeout, fmt.Errorf("it did not finish within %v", block.Timeout))
	defer cancel()
	when := r.when(sv)
	if r.point == nil && sv.HasMarkHooks() && !b.hasStopped(ctx, sv.Name) {
		var err error
		if when, err = b.setBookmark(ctx, r); err != nil {
			return nil, cmp.Or(context.Cause(ctx), fmt.Errorf("cannot set a bookmark: %w", err))
		}
	}
	m, err := b.mount(ctx, r, sv, when)
	if err != nil {
		return nil, err
	}
	defer m.Close()

	// The program gets its account and environment in the same way as a hook.
	settings := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Name: block.Name, User: block.User, Group: block.Group, Env: block.Env, EnvFile: block.EnvFile}}}
	program, err := supervise.HookProgram(settings, &cluster.HookSpec{Process: block.Name, Exec: block.Exec}, []string{"HANODE_SERVICE=" + sv.Name, "HANODE_BACKUP=" + block.Name,
		"HANODE_NODE=" + b.Self, "HANODE_RESTORE_POINT=" + m.Point.Time.UTC().Format(time.RFC3339)})
	if err != nil {
		return nil, err
	}
	input := sandbox.Backup{Program: program}
	for _, v := range sv.Volumes {
		input.Volumes = append(input.Volumes, sandbox.Volume{Path: v.Path, Source: m.Paths[v.Name]})
	}
	r.step("running " + block.Exec[0])
	result, err := b.runChild(ctx, r, sandbox.StageBackup, input, backupGrace)
	if m.Close(); m.Err() != nil { // the program may have ignored its read errors
		return nil, snapshotClosed(m)
	}
	if lines := r.output.Lines(); err == nil && !result.Passed && len(lines) > 0 {
		result.Reason += ": " + lines[len(lines)-1]
	}
	return result, err
}

// hasStopped reports whether a service has finished stopping. It then has nothing to flush, and no node could run its hooks.
func (b *Runner) hasStopped(ctx context.Context, service string) bool {
	if !b.Cluster.Snapshot().Tenant(service).Stopped {
		return false
	}
	st, err := api.OpStatus.Get(ctx, b.API, api.StatusQuery{Local: true})
	return err == nil && st.Service(service) != nil && st.Service(service).State == api.StateStopped
}

// setBookmark runs the service's mark hooks on the active node, and waits until the bookmark has reached this node's archive.
func (b *Runner) setBookmark(ctx context.Context, r *run) (delta.When, error) {
	name := "backup-" + r.Name
	name = name[:min(len(name), delta.MaxBookmark)]
	r.step("setting the bookmark " + name)
	point, err := api.OpRewindMark.Get(ctx, b.API, api.MarkRequest{Order: api.Order{Who: cmp.Or(r.who, "policy")}, Service: r.Service, Name: name})
	if err != nil {
		return delta.When{}, err
	}
	p := point.Position
	position := cluster.Position{Epoch: cluster.Epoch(p.Epoch), Gen: cluster.Generation(p.Generation), Seq: p.Sequence}
	ctx, cancel := context.WithTimeout(ctx, 2*maxLag)
	defer cancel()
	return delta.AtPosition(position), b.Points.Recorder(r.Service).WaitFor(ctx, position)
}

// when selects the restore point of one of the run's services. Positions differ between services, so the others get the same time.
func (r *run) when(sv *cluster.ServiceSpec) delta.When {
	switch {
	case r.point == nil:
		return delta.When{}
	case sv.Name == r.Service:
		return delta.AtPosition(r.point.Pos)
	}
	return delta.At(r.point.Time.Unix())
}

// mount opens a snapshot, and cancels the run if the recorder closes it.
func (b *Runner) mount(ctx context.Context, r *run, sv *cluster.ServiceSpec, when delta.When) (*recorder.Mount, error) {
	m, err := b.Points.Recorder(sv.Name).Mount(ctx, recorder.MountRequest{When: when, Purpose: r.Kind.Title(r.Name), Writable: r.Kind == cluster.JobDrill})
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), fmt.Errorf("cannot open a snapshot of %s: %w", sv.Name, err))
	}
	go func() {
		if <-m.Done(); m.Err() != nil {
			r.cancel(snapshotClosed(m))
		}
	}()
	if sv.Name == r.Service {
		point := cmp.Or(r.point, &m.Point)
		m.Point.Time = point.Time // a position is the state during many seconds; report the one that was requested
		r.report.Point, r.report.Position = api.At(point.Time), delta.FormatPosition(point.Pos)
		r.step(fmt.Sprintf("using the restore point %s (position %s) on %s", delta.FormatTime(point.Time), r.report.Position, b.Self))
		b.save(r)
	}
	return m, nil
}

func snapshotClosed(m *recorder.Mount) error {
	return fmt.Errorf("its snapshot was closed: %w", m.Err())
}

func (b *Runner) drill(ctx context.Context, r *run) (*sandbox.Result, error) {
	own := r.service()
	c := sandbox.Config{Node: b.Self, Services: r.services, Hide: append(sandbox.DataDirs(r.spec.Services), b.StateDir), Timeout: r.timeout(), MemoryMax: cluster.DefaultDrillMemory}
	if own.Drill != nil {
		c.MemoryMax = own.Drill.MemoryMax
	}
	var err error
	if c.Interfaces, err = sandbox.HostInterfaces(r.spec.Services); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.Timeout+lostAfter/2, fmt.Errorf("it did not finish within %v", c.Timeout))
	defer cancel()
	var mounts []*recorder.Mount
	for i := range r.services {
		sv := &r.services[i]
		var paths map[string]string
		if r.needsSnapshot(sv) {
			m, err := b.mount(ctx, r, sv, r.when(sv))
			if err != nil {
				return nil, err
			}
			defer m.Close()
			paths, mounts = m.Paths, append(mounts, m)
		}
		for _, v := range sv.Volumes {
			if dir := r.from[v.Name]; sv == own && dir != "" {
				c.Volumes = append(c.Volumes, sandbox.Volume{Path: v.Path, Source: dir, CopyOnWrite: true})
			} else {
				c.Volumes = append(c.Volumes, sandbox.Volume{Path: v.Path, Source: paths[v.Name]})
			}
		}
	}
	if len(r.from) > 0 && own.ArchivesOn(b.Self) { // without an archive, writes go to the memory of the sandbox
		st, err := b.Points.Recorder(own.Name).Status(ctx)
		c.Scratch, c.MinFree = scratchDir(own), st.MinFreeBytes
		if err := errors.Join(err, os.RemoveAll(c.Scratch), os.Mkdir(c.Scratch, 0o700)); err != nil {
			return nil, fmt.Errorf("cannot create scratch space in the archive: %w", err)
		}
		defer os.RemoveAll(c.Scratch)
	}
	defer sandbox.Sweep() // a child that was killed could not remove its cgroups
	result, err := b.runChild(ctx, r, sandbox.StageRun, c, 0)
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if m.Close(); m.Err() != nil { // the service may have ignored its read errors
			return nil, snapshotClosed(m)
		}
	}
	r.report.Checks, r.report.Output, r.report.Untested = result.Checks, result.Output, result.Untested
	if !result.Began.IsZero() {
		r.report.SetupMs = api.Ms(result.Began.Sub(r.report.Started.Time).Round(time.Millisecond))
	}
	if r.onActive = b.Cluster.Snapshot().Tenant(own.Name).Here && len(own.Nodes) > 1; r.onActive {
		r.report.Untested = append(r.report.Untested, "a standby, because the drill ran on the active node")
	}
	if r.unfit = !result.Passed; r.unfit {
		return result, nil
	}
	r.report.ReadyMs = api.Ms(result.Took)
	if t := b.Cluster.Snapshot().Tenant(own.Name); t.Holder == nil || t.Here || r.point != nil || len(r.from) > 0 {
		r.report.Untested = append(r.report.Untested, "whether the service's ports are free on "+b.Self+"; hanode status reports a conflict")
		if len(own.Volumes) > 0 {
			r.report.Untested = append(r.report.Untested, "the replica that a failover would use; hanode volume verify "+own.Name+" compares it with the active node's")
		}
		return result, nil
	}
	why := b.Obstacle(ctx, own.Name)
	if why == "" {
		why = b.replicaFault(ctx, r)
		r.unfit = why != "" // the status shows an obstacle for as long as it lasts
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, context.Cause(ctx)
	}
	if why != "" {
		return nil, fmt.Errorf("the service ran in the sandbox, but %s could not take over: %s", b.Self, why)
	}
	return result, nil
}

// compareTime bounds the load that a drill puts on the disks of the active node.
const compareTime = time.Minute

// replicaFault compares this standby's replica, which a failover uses instead of the archive, with the active node's.
// It returns the first fault, and adds what it could not compare to the report.
func (b *Runner) replicaFault(ctx context.Context, r *run) string {
	for _, v := range r.service().Volumes {
		r.step("comparing the replica of " + v.Name + " with the active node's")
		found, err := b.compare(ctx, r.Service, v.Name)
		remedy := fmt.Sprintf("run hanode volume verify %s/%s", r.Service, v.Name)
		switch {
		case len(found.Differences) > 0:
			return fmt.Sprintf("its replica of volume %s differs from the active node's at %q; %s", v.Name, found.Differences[0].Path, remedy)
		case err != nil:
			r.report.Untested = append(r.report.Untested, fmt.Sprintf("the replica of volume %s (%v); %s", v.Name, err, remedy))
		case found.Undecided > 0:
			r.report.Untested = append(r.report.Untested, fmt.Sprintf("files in the replica of volume %s that kept changing (%d)", v.Name, found.Undecided))
		}
	}
	return ""
}

// compare has the priority of a scrub, so it interrupts none, and yields to an operator.
func (b *Runner) compare(ctx context.Context, service, volume string) (found server.Verified, err error) {
	s := b.Local.Service(service)
	if s == nil || s.Copies() == nil {
		return found, errors.New("it is being set up")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, compareTime, errors.New("the comparison took more than a minute"))
	defer cancel()
	args, _ := json.Marshal(server.VerifyArgs{Scrub: true, Limit: compareTime}) // it cannot fail
	answer, err := s.Copies().Order(ctx, server.Order{What: server.OrderVerify, Volume: volume, Args: args})
	if err != nil {
		return found, cmp.Or(context.Cause(ctx), err)
	}
	err = json.Unmarshal(answer, &found)
	return found, err
}

// scratchDir is where a drill on restored files keeps its writes, or "" if the service has no archive.
func scratchDir(sv *cluster.ServiceSpec) string {
	if sv.RewindDir() == "" {
		return ""
	}
	return filepath.Join(sv.RewindDir(), "drill")
}
