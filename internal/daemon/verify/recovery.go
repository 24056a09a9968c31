package verify

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

var (
	archived    = eachService.where("with a rewind block", func(s *Subject) bool { return s.Service.Rewind != nil })
	powerFenced = eachService.where("with power fencing", func(s *Subject) bool { return s.Service.PowerFenced() })
)

func eachArchive(f func(*Subject, *api.Archive) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		if len(s.State.Archives) == 0 {
			return skip("no node has reported an archive")
		}
		return each(s, s.State.Archives, func(a *api.Archive) Result {
			if a.State == api.ArchiveUnknown {
				return skip("the recorder on %s has not responded", a.Node)
			}
			return f(s, a)
		})
	}
}

// recentSuccess judges the drill or the backups of a service.
func recentSuccess(kind string) func(*Subject) Result {
	return func(s *Subject) Result {
		jobs := slices.DeleteFunc(slices.Clone(s.State.Jobs), func(j api.Job) bool { return j.Kind != kind })
		if len(jobs) == 0 {
			return skip("no node has reported the %s", kind)
		}
		return each(s, jobs, func(j *api.Job) Result {
			title := cluster.JobKind(kind).Title(j.Name)
			switch {
			case j.Elsewhere:
				return skip("the other site has the results of %s", title)
			case j.Failing && j.Last != nil:
				return failIf(true, "%s failed on %s: %s", title, j.Last.Node, j.Last.Reason)
			case j.Overdue:
				return failIf(true, "%s has not succeeded for twice its interval", title)
			}
			return warnIf(j.LastSuccess == nil, "%s has not succeeded yet", title)
		})
	}
}

var recoveryChecks = []Check{
	{"rewind.recording", "Each archive records restore points", "see hanode rewind list SERVICE", Monitored, archived, eachArchive(func(_ *Subject, a *api.Archive) Result {
		return failIf(a.State != api.ArchiveRecording, "the archive on %s is %s: %s", a.Node, a.State, a.Why).onlyWarnIf(a.State != api.ArchivePaused)
	})},
	{"rewind.lag", "Each archive is less than five minutes behind", "move the archive to a faster disk", Advisory, archived, eachArchive(func(_ *Subject, a *api.Archive) Result {
		if a.LagMs < 0 {
			return skip("the lag of the archive on %s is unknown", a.Node)
		}
		return warnIf(a.LagMs.D() > 5*time.Minute, "the archive on %s is behind by %s", a.Node, human.Duration(a.LagMs.D().Round(time.Second)))
	})},
	{"rewind.retention", "Disk space allows the archive to reach back as far as keep", "raise max_size, free up disk space, or lower keep", Advisory, archived, eachArchive(func(s *Subject, a *api.Archive) Result {
		if a.Earliest.IsZero() {
			return skip("the archive on %s has no restore point", a.Node)
		}
		covered, keep := s.Now.Sub(a.Earliest.Time), s.Service.Rewind.Keep
		full := a.MaxBytes > 0 && a.HistoryBytes > a.MaxBytes/10*9 || a.FreeBytes < a.MinFreeBytes/10*11
		return warnIf(full && covered < keep/10*9, "the archive on %s is almost full, and covers only %s of %s", a.Node, human.Duration(covered.Round(time.Minute)), human.Duration(keep))
	})},
	{"backup.configured", "Data has a backup or a rewind archive", "add a backup or a rewind block, unless another tool backs up the volumes", Advisory, withVolumes, func(s *Subject) Result {
		return warnIf(len(s.Service.Backups) == 0 && s.Service.Rewind == nil, "replicas are not a backup: a deleted or corrupted file is replicated immediately")
	}},
	{"backup.recent", "Each backup has succeeded recently", "fix the cause, and run hanode volume backup SERVICE", Monitored,
		eachService.where("with a backup block", func(s *Subject) bool { return len(s.Service.Backups) > 0 }), recentSuccess("backup")},
	{"drill.recent", "The drill has succeeded recently", "fix the cause, and run hanode drill run SERVICE", Monitored,
		eachService.where("with a drill block", func(s *Subject) bool { return s.Service.Drill != nil }), recentSuccess("drill")},
	{"fence.tested", "Each node of the service can be powered off by the others", "check the fence device, its network and its secrets_file", Monitored, powerFenced, func(s *Subject) Result {
		return each(s, s.Service.Nodes, func(target *string) Result {
			fencers := slices.DeleteFunc(slices.Clone(s.Fencing[*target]), func(f Fencer) bool { return !slices.Contains(s.Service.Nodes, f.Node) })
			if len(fencers) == 0 {
				return warnIf(len(s.Service.Nodes) > 1, "no node can power off %s", *target)
			}
			return each(s, fencers, func(f *Fencer) Result {
				if !f.Tested {
					return skip("%s has not tested the fence device of %s yet", f.Node, *target)
				}
				return failIf(f.Broken, "%s cannot power off %s: %s", f.Node, *target, f.Detail).onlyWarnIf(!s.Service.RequiresFence())
			})
		})
	}},
	{"fence.watchdog", "The watchdog device exists", "load the watchdog's driver at boot", Advisory,
		eachNode.where("with a watchdog", func(s *Subject) bool { return s.Spec.Nodes[s.Node.Name].Watchdog != "" }), func(s *Subject) Result {
			why := need(s, s.Node.Host.Watchdog)
			return failIf(why != "", "%s", why)
		}},
	{"fence.shared-disk", "Each node can use the shared disks", "check the storage network and the multipath configuration", Advisory,
		eachDeployment.where("with a shared disk", func(s *Subject) bool { return len(s.Service.Disks) > 0 }), fromApply(fail, Disks)},
	{"fence.same-disk", "Each shared disk has the same file system as on the active node", "name the device by its link in /dev/disk/by-uuid or by-id", Blocking,
		eachDeployment.where("with a shared disk", func(s *Subject) bool { return len(s.Service.FileSystems()) > 0 }), func(s *Subject) Result {
			active := s.active()
			here, there := need(s, s.Here.Setup).Disks, need(s, active.Here.Setup).Disks
			return each(s, s.Service.FileSystems(), func(d *cluster.DiskSpec) Result {
				own, other := here[d.Device], there[d.Device]
				if own == "" || other == "" {
					return skip("the UUID of %s could not be read on both nodes", d.Device)
				}
				return failIf(own != other, "%s has the file system %s, but on %s it has %s", d.Device, own, active.Node.Name, other)
			})
		}},
}
