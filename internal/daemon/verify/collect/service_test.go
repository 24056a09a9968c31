package collect

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestFilesThatMentionAServiceAreFound(t *testing.T) {
	const keepalived = "/etc/keepalived/keepalived.conf=10.0.0.50"
	for _, c := range [][]string{
		{"StaticVIPs=[] | CronJobs=[] | HeldVIPs=[10.0.0.50] | VIPDevices=[eth0] | Approvers=[bob]", keepalived},
		{"StaticVIPs~keepalived.conf assigns", keepalived, "/etc/systemd/system/x.wants/keepalived.service"},
		{"StaticVIPs=[/etc/netplan/a.yaml assigns 10.0.0.50]", "/etc/netplan/a.yaml=- 10.0.0.50/24", "/etc/netplan/b.yaml=to: 10.0.0.50/32"},
		{"CronJobs=[/etc/cron.d/a]", "/etc/cron.d/a=ls @/vol/x", "/etc/cron.d/b=ls @/volume"},
		{"StaticVIPs?larger than | CronJobs?larger than", "/etc/netplan/a.yaml=huge", "/etc/crontab=huge"},
	} {
		n := nodeWith(t, c[1:]...)
		own := prefixes("10.0.0.50/24", "10.0.0.1/24")
		n.sv.VIPs, n.sv.Approvers = []cluster.VIPSpec{{Prefix: own[0]}}, []string{"7", "bob", "ann@example.org"}
		n.Env.Interfaces = func() ([]spec.Interface, error) { return []spec.Interface{{Name: "eth0", Prefixes: own}}, nil }
		n.want(n.deployment(t.Context(), n.Services[0]), c[0])
	}
}

func TestAMissingKeyIsNotReportedAsPrivate(t *testing.T) {
	if keys, err := exposedKeys(&cluster.ServiceSpec{DNS: []cluster.DNSSpec{{Key: t.TempDir() + "/key"}}}); !absent(err) {
		t.Errorf("got %v, %v", keys, err)
	}
}

func TestTheFactsOfAVolumeComeFromItsBackingDirectory(t *testing.T) {
	const tree = "/backing/tree/"
	on := func(kind string) string { return "/proc/self/mountinfo=2 1 8:2 / @/backing rw - " + kind + " b rw" }
	for _, c := range [][]string{
		{"Links?no such file | Unlisted?no such file | WriteRate?not reported | ImageBytes?"},
		{"Links=[] | Unlisted=true", tree, on("xfs"), "/etc/fstab=b @/backing xfs noauto"},
		{"Unlisted=false", tree, on("xfs"), "/etc/systemd/system/x.mount=Where=@/backing"},
		{"Unlisted?ZFS", tree, on("zfs")},
		{"Unlisted?larger than", tree, on("xfs"), "/etc/fstab=huge"},
		{"Links=[@/vol/a/b -> @/out @/vol/z -> @/out]", "/out/file", tree + "z->@/out", tree + "a/b->../../out",
			tree + "inside->a", tree + "file->@/out/file", tree + "loop->loop"},
	} {
		n := nodeWith(t, c[1:]...)
		n.want(n.deployment(t.Context(), Service{Spec: n.sv, Active: true}).Volumes[0], c[0])
	}
}

func TestOnlyAProgramOutsideTheVolumesMustBeInstalled(t *testing.T) {
	n := nodeWith(t)
	for path, want := range map[string]int{"@/app": 1, "@/vol/app": 0, "@/san/app": 0} {
		n.sv.Processes = []cluster.ProcessSpec{{Start: []string{n.expand(path)}}}
		if got := n.validate(t.Context(), n.sv)[verify.Programs].Value; len(got) != want {
			t.Errorf("%s: %v", path, got)
		}
	}
}

func TestSameFilesAreNotReadBeforeAMove(t *testing.T) {
	for _, beforeMove := range []bool{false, true} {
		n, read := nodeWith(t), false
		n.BeforeMove, n.sv.SameFiles = beforeMove, []string{n.Root + "/app.conf"}
		n.Env.File = func(string) (string, error) { read = true; return "", nil }
		if n.deployment(t.Context(), n.Services[0]); read == beforeMove {
			t.Errorf("before a move: %v, read: %v", beforeMove, read)
		}
	}
}
