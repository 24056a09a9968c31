// Package platform finds out what this machine's kernel and systemd can do for hanode, and what follows
// for the operator where they cannot. It tests features instead of comparing versions, because
// distributions backport them. Each test belongs to the package that uses the feature.
//
// The daemon does not rely on these results for safety: it tests its gate and its cgroup at every start.
package platform

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/netid/gate"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/memory/region"
	"github.com/hanode/hanode/replication/volume"
)

// Names of the features, as `hanode node check` shows them.
const (
	Kernel     = "kernel"
	Gate       = "packet-gate"
	Cgroups    = "cgroup-v2"
	CgroupKill = "cgroup-kill"
	Lineage    = "process-tracking"
	Systemd    = "systemd"
	FUSE       = "fuse"
	Mappings   = "shared-mappings"
	Syncfs     = "syncfs"
	Tracking   = "write-tracking"
	Images     = "image-layout" // tested only for services that use it
)

// Probe tests every feature. It leaves nothing behind, and may run next to a daemon.
func Probe(ctx context.Context) []api.Feature {
	features := []api.Feature{kernel(), gateOf(gate.Try(gate.Auto))}
	features = append(features, cgroups()...)
	features = append(features, systemd(ctx))
	switch err := volume.Mountable(); {
	case err == nil:
		features = append(features, fuse(), mappings(), syncfs())
	case errors.Is(err, os.ErrPermission) && os.Geteuid() != 0:
		features = append(features, unknown(FUSE, err))
	default:
		features = append(features, fuse())
	}
	return append(features, tracking())
}

func ok(name, found string) api.Feature {
	return api.Feature{Name: name, State: api.FeatureOK, Found: found}
}

func unknown(name string, why error) api.Feature {
	f := api.Feature{Name: name, State: api.FeatureUnknown, Found: "not tested: " + why.Error()}
	if os.Geteuid() != 0 {
		f.Do = "run hanode node check as root"
	}
	return f
}

func kernel() api.Feature {
	var host unix.Utsname
	if err := unix.Uname(&host); err != nil {
		return unknown(Kernel, err)
	}
	return ok(Kernel, fmt.Sprintf("Linux %s on %s, %s pages", unix.ByteSliceToString(host.Release[:]), unix.ByteSliceToString(host.Machine[:]), human.Bytes(os.Getpagesize())))
}

func gateOf(form gate.Form, err error) api.Feature {
	switch {
	case errors.Is(err, gate.ErrNotTried):
		return unknown(Gate, err)
	case err != nil:
		_, reasons, _ := strings.Cut(err.Error(), "\n") // one line for each form
		return api.Feature{Name: Gate, State: api.FeatureMissing, Required: true, Found: "neither eBPF nor nftables works (" + strings.ReplaceAll(reasons, "\n", "; ") + ")",
			Effect: "The kernel cannot block a virtual IP when its lease expires, so the daemon will not start.",
			Do:     "use Linux 5.8 or later with the modules sch_ingress and cls_bpf, or load the module nf_tables"}
	case form == gate.NFT:
		return api.Feature{Name: Gate, State: api.FeatureLimited, Found: "only nftables works",
			Effect: "The profiles fastest and ultrafast are not available, and flushing the ruleset disables fencing of virtual IPs for up to half a second.",
			Do:     "use Linux 5.8 or later, and allow eBPF"}
	}
	return ok(Gate, "eBPF on "+string(form))
}

func cgroups() []api.Feature {
	missing := func(why string) []api.Feature {
		if os.Geteuid() != 0 { // the daemon may get a delegated cgroup that this shell lacks
			return []api.Feature{unknown(Cgroups, errors.New(NoCgroups(why).Found))}
		}
		return []api.Feature{NoCgroups(why)}
	}
	root, err := cgroup.Open(cgroup.Options{Name: fmt.Sprintf("probe-%d", os.Getpid())})
	if err != nil {
		return missing(err.Error())
	}
	defer root.Close()
	report := root.Report()
	if report.NoCgroups != "" {
		return missing(report.NoCgroups)
	}
	if self, err := root.Self(); err == nil {
		defer self.Remove()
	}
	kill := ok(CgroupKill, "available")
	if _, err := os.Stat(filepath.Join(report.Path, "cgroup.kill")); err != nil {
		kill = api.Feature{Name: CgroupKill, State: api.FeatureLimited, Found: "the kernel has no cgroup.kill",
			Effect: "The processes of a fenced service are frozen together and then killed one by one.", Do: "use Linux 5.14 or later"}
	}
	return []api.Feature{ok(Cgroups, "available, with the freezer"), kill, processTracking()}
}

func processTracking() api.Feature {
	tracker, err := lineage.Open()
	if err != nil {
		return api.Feature{Name: Lineage, State: api.FeatureLimited, Found: err.Error(),
			Effect: "A program that leaves its cgroup, as with su - or systemd-run --scope, cannot be fenced reliably, so apply refuses it.", Do: "set user = in the spec, or use Linux 5.14 or later"}
	}
	tracker.Close()
	return ok(Lineage, "eBPF tracks processes that leave their cgroup")
}

// NoCgroups describes a machine on which no cgroup can be used. why is the NoCgroups of the cgroup.Report.
func NoCgroups(why string) api.Feature {
	return api.Feature{Name: Cgroups, State: api.FeatureMissing, Found: why,
		Effect: "If the daemon hangs, the processes of a service are not killed when its lease expires. Services with processes are never shown as protected.",
		Do:     "use Linux 5.7 or later with cgroup v2; in a container, delegate a writable cgroup"}
}

func systemd(ctx context.Context) api.Feature {
	if err := unit.Usable(); err != nil {
		if os.Geteuid() != 0 {
			return unknown(Systemd, err)
		}
		return api.Feature{Name: Systemd, State: api.FeatureMissing, Found: err.Error(), Effect: noUnits}
	}
	return systemdOf(unit.Version(ctx))
}

const noUnits = "Services cannot run systemd units on this machine. Processes with a start command are not affected."

func systemdOf(version int, err error) api.Feature {
	switch {
	case err != nil:
		return unknown(Systemd, err)
	case version == 0:
		return unknown(Systemd, errors.New("cannot parse the systemd version"))
	case version < unit.Oldest:
		return api.Feature{Name: Systemd, State: api.FeatureMissing, Found: fmt.Sprintf("with systemd %d, hanode cannot prevent a unit from starting on a standby", version),
			Effect: noUnits, Do: fmt.Sprintf("use systemd %d or later", unit.Oldest)}
	}
	return ok(Systemd, fmt.Sprintf("version %d", version))
}

func fuse() api.Feature {
	if err := volume.Mountable(); err != nil {
		return api.Feature{Name: FUSE, State: api.FeatureMissing, Found: err.Error(), Effect: "Services with volumes cannot run on this machine.",
			Do: "run modprobe fuse; in a container, pass through the device /dev/fuse"}
	}
	return ok(FUSE, "available")
}

func mappings() api.Feature { return mappingsOf(volume.DirectMappings()) }

func mappingsOf(direct, known bool) api.Feature {
	switch {
	case !known:
		return unknown(Mappings, errors.New("cannot read the kernel's FUSE capabilities"))
	case direct:
		return ok(Mappings, "available, with direct I/O")
	}
	return api.Feature{Name: Mappings, State: api.FeatureLimited, Found: "files opened for reading and writing use the page cache on this kernel",
		Effect: "Shared mappings work and acknowledged writes are safe. A local reader can see a write before it is acknowledged, and a failover can keep part of an unacknowledged write.",
		Do:     "use Linux 6.6 or later if this matters to an application"}
}

func syncfs() api.Feature {
	switch err := volume.Syncfs(); {
	case err == nil:
		return ok(Syncfs, "supported on volumes")
	case os.Geteuid() != 0:
		return unknown(Syncfs, err)
	default:
		return api.Feature{Name: Syncfs, State: api.FeatureLimited, Found: "sync and syncfs have no effect on volumes: " + err.Error(),
			Effect: "Only fsync, fdatasync and msync make writes to a volume durable."}
	}
}

func images() api.Feature { return imagesOf(image.Supported()) }

func imagesOf(err error) api.Feature {
	if err == nil {
		return ok(Images, "available")
	}
	do := "run modprobe loop; in a container, use the default layout"
	if errors.Is(err, image.ErrNoTool) {
		do = "install the package e2fsprogs"
	}
	return api.Feature{Name: Images, State: api.FeatureMissing, Found: err.Error(), Effect: "Volumes with the image layout cannot be mounted on this machine.", Do: do}
}

func imagePrivileges() api.Feature {
	if image.Privileged() {
		return ok(Images, "available")
	}
	return api.Feature{Name: Images, State: api.FeatureLimited, Found: "the daemon does not have the capability CAP_SYS_RESOURCE",
		Effect: "An image cannot grow, and writes to it can stall when the machine is short of memory.", Do: "grant that capability to the daemon"}
}

func tracking() api.Feature { return trackingOf(region.KernelTracking()) }

func trackingOf(err error) api.Feature {
	if err != nil {
		return api.Feature{Name: Tracking, State: api.FeatureLimited, Found: "the kernel cannot track writes to memory (" + err.Error() + ")",
			Effect: "Memory regions are compared with a snapshot at each checkpoint, which needs twice the memory. An application that requires kernel tracking cannot open them.",
			Do:     "use Linux 6.7 or later with 4 KiB pages, or have the application declare what it writes"}
	}
	return ok(Tracking, "available")
}
