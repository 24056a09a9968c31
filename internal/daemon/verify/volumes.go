package verify

import (
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

func hasRegions(s *Subject) bool { return len(s.Service.Memories) > 0 }

var (
	withVolumes = eachService.where("with a volume", hasVolumes)
	volumeNodes = eachDeployment.where("with a volume", hasVolumes)
)

// volume returns the facts about a replica. They are all unknown if the node has sent none.
func (s *Subject) volume(name string) *Volume {
	if at := slices.IndexFunc(s.Here.Volumes, func(v Volume) bool { return v.Name == name }); at >= 0 {
		return &s.Here.Volumes[at]
	}
	return new(Volume)
}

func eachVolume(f func(*Subject, *cluster.VolumeSpec, *Volume) Result) func(*Subject) Result {
	return func(s *Subject) Result {
		return each(s, s.Service.Volumes, func(v *cluster.VolumeSpec) Result { return f(s, v, s.volume(v.Name)) })
	}
}

func eachFileSystem(f func(FileSystem) Result) func(*Subject) Result {
	return eachVolume(func(s *Subject, _ *cluster.VolumeSpec, v *Volume) Result { return f(need(s, v.FS)) })
}

func (fs FileSystem) option(names ...string) string {
	if at := slices.IndexFunc(fs.Options, func(o string) bool { return slices.Contains(names, o) }); at >= 0 {
		return fs.Options[at]
	}
	return ""
}

var volumeChecks = []Check{
	{"volume.in-sync", "Every replica at this site is in sync", "follow its progress with hanode volume status SERVICE", Monitored,
		runningHere.where("and has data", func(s *Subject) bool { return s.Service.HasData() && s.Service.Replication == nil }), func(s *Subject) Result {
			behind := slices.DeleteFunc(slices.Clone(s.Service.Nodes), func(n string) bool { return slices.Contains(s.State.InSync, n) })
			return failIf(len(behind) > 0, "%s not in sync and cannot take over", listIs(behind)).onlyWarnIf(len(s.State.InSync) > 1)
		}},
	{"volume.disk-healthy", "No disk of a replica has failed or is full", "see hanode alarm list", Monitored, withVolumes, fromAlarms(fail, alarm.DiskFailed, alarm.DiskFull, alarm.Volume)},
	{"volume.keeps-up", "No replica slows down the writers", "check the disks and the links of the standby", Monitored, withVolumes, fromAlarms(warn, alarm.DiskSlow, alarm.StandbySlow, alarm.Lag)},
	{"volume.scrub-clean", "No scrub has reported a difference", "run hanode volume verify SERVICE", Monitored, withVolumes, fromAlarms(fail, alarm.CopiesDiffer)},
	{"volume.no-divergence", "No divergent writes are waiting for a decision", "run hanode volume divergent list SERVICE", Monitored, withVolumes, fromAlarms(warn, alarm.Divergent, alarm.ReplicaHeld)},
	{"volume.connected", "No replica has been disconnected", "run hanode volume connect SERVICE --node NODE", Monitored, withVolumes, fromAlarms(warn, alarm.Disconnected)},
	{"volume.no-stale-mounts", "No container has a stale mount of a volume", "restart the container", Monitored, withVolumes, fromAlarms(warn, alarm.DeadMount)},
	{"volume.scrub-enabled", "Replicas are scrubbed at least monthly", "remove the key scrub, or set it to 30 days or less", Advisory, withVolumes, func(s *Subject) Result {
		return each(s, s.Service.Volumes, func(v *cluster.VolumeSpec) Result {
			return warnIf(v.Scrub == 0 || v.Scrub > 31*day, "volume %s is scrubbed rarely or never, so a corrupted replica stays undetected", v.Name)
		})
	}},
	{"volume.mode", "A failover keeps all fsynced writes", `use mode = "sync" or "sync-on-fsync", unless the loss is acceptable`, Advisory, withVolumes, func(s *Subject) Result {
		return each(s, s.Service.Volumes, func(v *cluster.VolumeSpec) Result {
			return warnIf(v.Mode == "async", "volume %s is asynchronous, so a failover can lose committed transactions", v.Name)
		})
	}},
	{"volume.alone-ack", "Writes are durable while no standby is in sync", "remove the key alone_ack", Advisory, withVolumes, func(s *Subject) Result {
		return warnIf(s.Service.AloneAck == "memory", `with alone_ack = "memory", a power loss can lose acknowledged writes`)
	}},
	{"volume.writable", "The backing file system is writable", "check the kernel log for disk errors, and remount the file system", Blocking, volumeNodes, eachFileSystem(func(fs FileSystem) Result {
		return failIf(fs.option("ro", "emergency_ro") != "", "%s is mounted read-only", fs.Point)
	})},
	{"volume.filesystem", "The backing file system is ext4, XFS or Btrfs", "set backing to a directory on ext4 with a journal, XFS or Btrfs", Advisory, volumeNodes, eachFileSystem(func(fs FileSystem) Result {
		return worst(warnIf(volatile(fs), "%s is %s, so a reboot erases this replica", fs.Point, fs.Type),
			warnIf(fs.NoJournal, "%s is ext4 without a journal, so a power loss can corrupt it, and deleting or renaming files is slow", fs.Point),
			warnIf(!volatile(fs) && !slices.Contains([]string{"ext4", "xfs", "btrfs"}, fs.Type), "%s is %s, which hanode is not tested with", fs.Point, fs.Type))
	})},
	{"volume.barriers", "The backing file system flushes the disk's cache", "remove that mount option", Advisory, volumeNodes, eachFileSystem(func(fs FileSystem) Result {
		o := fs.option("nobarrier", "barrier=0")
		return failIf(o != "", "%s is mounted with %s, so a power loss can lose fsynced data", fs.Point, o)
	})},
	{"volume.ordered-data", "The backing file system writes data before metadata", "mount it with data=ordered", Advisory, volumeNodes, eachFileSystem(func(fs FileSystem) Result {
		return warnIf(fs.option("data=writeback") != "", "%s is mounted with data=writeback, so files can contain stale data after a crash", fs.Point)
	})},
	{"volume.mounted-at-boot", "The backing file system is mounted at boot", "add it to /etc/fstab", Advisory, volumeNodes, eachVolume(func(s *Subject, _ *cluster.VolumeSpec, v *Volume) Result {
		return warnIf(need(s, v.Unlisted), "%s is in neither /etc/fstab nor a mount unit", v.FS.Value.Point)
	})},
	{"volume.free-space", "The backing file system has free space", "free up disk space on that node", Advisory, volumeNodes, eachFileSystem(func(fs FileSystem) Result {
		percent := uint8(min(100, fs.Free/max(fs.Size/100, 1)))
		return failIf(LowOnSpace(uint64(fs.Free), percent) || percent < 5, "%s has only %s (%d%%) free", fs.Point, human.Bytes(fs.Free), percent).onlyWarnIf(fs.Free > 64<<20)
	})},
	{"volume.image-space", "Each image can fill up before its backing file system does", "free up disk space on that node, or enlarge the disk", Advisory, volumeNodes, eachVolume(func(s *Subject, spec *cluster.VolumeSpec, v *Volume) Result {
		fs := need(s, v.FS)
		if !spec.Image() {
			return pass
		}
		more := spec.Size - need(s, v.ImageBytes)
		return warnIf(more > fs.Free, "the image of volume %s can take %s more, but %s has only %s free; the service fails on this node if that disk fills up", spec.Name, human.Bytes(more), fs.Point, human.Bytes(fs.Free))
	})},
	{"volume.free-inodes", "The backing file system has free inodes", "remove unused files from that file system", Advisory, volumeNodes, eachFileSystem(inodesLow)},
	{"volume.standby-space", "Each standby has at least half the free space of the active node", "enlarge the standby's disk, or free up space", Advisory, volumeNodes, eachVolume(func(s *Subject, spec *cluster.VolumeSpec, v *Volume) Result {
		here, there := need(s, v.FS).Free, need(s, s.active().volume(spec.Name).FS).Free
		return warnIf(here < there/2, "volume %s can grow by %s on the active node, but only by %s here", spec.Name, human.Bytes(there), human.Bytes(here))
	})},
	{"volume.journal", "The journal holds ten minutes of writes at the current rate", "raise journal_size", Advisory, runningHere.where("and has a volume", hasVolumes), func(s *Subject) Result {
		size, rate := cluster.SharedJournalSize(s.Service.Volumes), int64(0)
		if active := s.active(); active.Here != nil {
			for _, v := range s.Service.Volumes {
				rate += need(s, active.volume(v.Name).WriteRate)
			}
		}
		return warnIf(rate*600 > size, "the journal holds about %s of writes, so a reboot of the standby causes a resync",
			human.Duration(time.Duration(size/max(rate, 1))*time.Second))
	}},
	{"volume.backing-private", "Only root can reach the backing directory", "run chmod 700 on it", Advisory, volumeNodes, eachVolume(func(s *Subject, spec *cluster.VolumeSpec, v *Volume) Result {
		return warnIf(need(s, v.Mode)&0o077 != 0, "%s has mode %04o, so other users can bypass replication", spec.Backing, v.Mode.Value)
	})},
	{"volume.symlinks", "No symbolic link leads to a directory outside the volumes", "move that directory into a volume", Advisory, runningHere.where("and has a volume", hasVolumes), func(s *Subject) Result {
		active := s.active()
		if active.Here == nil {
			return pass
		}
		return each(s, s.Service.Volumes, func(v *cluster.VolumeSpec) Result {
			links := need(s, active.volume(v.Name).Links)
			return warnIf(len(links) > 0, "files below these links are not replicated: %s", strings.Join(links, ", "))
		})
	}},
	{"volume.cron-jobs", "Cron jobs that use a volume exist on all nodes", "install the job on all nodes, and have it test that the volume is mounted", Advisory, severalNodes.where("and a volume", hasVolumes), func(s *Subject) Result {
		return s.same("the set of crontabs that name a volume", func(d *Subject) string { return strings.Join(need(d, d.Here.CronJobs), " ") })
	}},
	{"memory.space", "Each node has space for the memory regions", "enlarge /dev/shm", Advisory, eachDeployment.where("with a memory region", hasRegions), fromApply(fail, Regions)},
	{"memory.checkpoints", "Each memory region has a recent checkpoint", "check whether the application is hung, and whether it takes checkpoints", Monitored, runningHere.where("and has a memory region", hasRegions), func(s *Subject) Result {
		if len(s.State.Regions) == 0 {
			return skip("no node has reported the memory regions")
		}
		return each(s, s.State.Regions, func(r *api.Region) Result {
			return worst(warnIf(r.AgeMs < 0, "region %s has no checkpoint", r.Name), warnIf(r.LateMs > 0, "the checkpoint of region %s is %s late", r.Name, human.Duration(r.LateMs.D())))
		})
	}},
}
