package collect

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// These records were captured on Debian 12 with Linux 6.1. The path of the volume is replaced with that of the bed.
const (
	deniedSearch  = `type=AVC msg=audit(1799147285.830:79): avc:  denied  { search } for  pid=249 comm="postgres" name="/" dev="fuse" ino=1 scontext=system_u:system_r:postgresql_t:s0 tcontext=system_u:object_r:fusefs_t:s0 tclass=dir permissive=0`
	deniedGetattr = `type=AVC msg=audit(1799147285.866:80): avc:  denied  { getattr } for  pid=249 comm="postgres" path="@DIR@/vol" dev="fuse" ino=1 scontext=system_u:system_r:postgresql_t:s0 tcontext=system_u:object_r:fusefs_t:s0 tclass=dir permissive=0`
	deniedPage    = `type=AVC msg=audit(1799147285.310:78): avc:  denied  { read write } for  pid=249 comm="postgres" path=2F6D656D66643A68616E6F64652D6462202864656C6574656429 dev="tmpfs" ino=8 scontext=system_u:system_r:postgresql_t:s0 tcontext=system_u:object_r:tmpfs_t:s0 tclass=file permissive=0`
	deniedWatch   = `type=AVC msg=audit(1799147285.198:77): avc:  denied  { watch_mount } for  pid=239 comm="hanode" path="/" dev="dm-0" ino=13 scontext=system_u:system_r:initrc_t:s0 tcontext=system_u:object_r:postgresql_db_t:s0 tclass=dir permissive=0`
	deniedMap     = `5,480,16341799,-;audit: type=1400 audit(1799150142.241:75): apparmor="DENIED" operation="file_mmap" info="Failed name lookup - disconnected path" error=-13 profile="postgres" name="" pid=294 comm="postgres" requested_mask="wr" denied_mask="wr" fsuid=101 ouid=101`
	deniedOpen    = `5,468,10800817,-;audit: type=1400 audit(1799150136.701:67): apparmor="DENIED" operation="open" profile="postgres" name="@DIR@/vol/PG_VERSION" pid=253 comm="postgres" requested_mask="r" denied_mask="r" fsuid=101 ouid=101`
)

const volumeMount = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 20 0:40 / @DIR@/vol rw - fuse.hanode hanode:db/data rw,"

// logged enables a security module on the standby, and puts records of the given age into its audit log or kernel log.
func logged(age time.Duration, records ...string) func(*bed) {
	return func(b *bed) {
		text := regexp.MustCompile(`audit\(\d+`).ReplaceAllString(strings.Join(records, "\n"), fmt.Sprint("audit(", b.f.Now.Add(-age).Unix()))
		if strings.Contains(text, "apparmor=") {
			sys("/sys/module/apparmor/parameters/enabled", "Y", "/dev/kmsg", text)(b)
		} else {
			sys("/sys/fs/selinux/enforce", "1", "/run/auditd.pid", "135", "/var/log/audit/audit.log", text)(b)
		}
	}
}

func TestDenialsAreExplained(t *testing.T) {
	const skipped, ok = api.VerifySkipped, api.VerifyOK
	type steps = []func(*bed)
	now := func(record string, replacements ...string) func(*bed) {
		return logged(time.Minute, strings.NewReplacer(replacements...).Replace(record))
	}
	down := func(b *bed) { b.st.State, b.st.Protection = api.StateFailed, api.Down }
	startedHere := func(ago time.Duration) func(*bed) {
		return func(b *bed) { b.b.services.Active, b.st.Since = true, api.At(b.f.Now.Add(-ago)) }
	}
	otherService := func(b *bed) {
		other := *b.sv
		other.Name, other.Volumes = "other", append(other.Volumes[:0:0], other.Volumes...)
		other.Volumes[0].Path = "/srv/other"
		b.f.Spec.Services, b.f.Service = append(b.f.Spec.Services, other), "db"
	}
	for name, c := range map[string]struct {
		steps steps
		state string
		text  string // of the finding, followed by its remedy
	}{
		"path": {steps{now(deniedGetattr), down}, fail,
			`^SELinux denied postgres \(postgresql_t\) getattr on @DIR@/vol in volume data \(fusefs_t\), last at .* UTC .*semanage fcontext -a -t postgresql_db_t '@DIR@/vol\(/\.\*\)\?'`},
		"no path": {steps{now(deniedSearch)}, warn, "search on @DIR@/vol in volume data"},
		"labeled mount": {steps{now(deniedSearch, "fusefs_t", "var_t", "postgres\"", "child\""), sys("/proc/self/mountinfo", volumeMount+`context="system_u:object_r:var_t:s0:c1,c2"`)},
			warn, `child .* on @DIR@/vol in volume data \(var_t\)`},
		"image": {steps{now(deniedSearch, "fusefs_t", "var_t", `"fuse"`, `"loop3"`, `"/"`, `"base"`),
			sys("/proc/self/mountinfo", volumeMount+"\n31 30 7:3 /root @DIR@/vol rw - ext4 /dev/loop3 rw,context=system_u:object_r:var_t:s0,discard")}, warn, `on "base" in volume data`},
		"file by inode": {steps{func(b *bed) {
			info, err := os.Stat(b.file("etc/pg.conf", ""))
			b.must(err)
			b.p.Start = append(b.p.Start, "-D", b.dir+"/etc")
			now(deniedSearch, `name="/" dev="fuse" ino=1`, fmt.Sprint(`name="pg.conf" dev="sda1" ino=`, info.Sys().(*syscall.Stat_t).Ino))(b)
		}}, warn, `on @DIR@/etc/pg.conf \(.*restorecon`},
		"unknown inode": {steps{now(deniedSearch, `"/" dev="fuse"`, `"x" dev="sda1"`)}, warn, `on "x", inode 1 of sda1`},
		"port":          {steps{now(deniedSearch, "search", "name_bind", `name="/" dev="fuse" ino=1`, "src=5433")}, warn, "name_bind on port 5433 .*semanage port -a -t postgresql_port_t -p tcp 5433 "},
		"permissive":    {steps{now(deniedGetattr, "permissive=0", "permissive=1"), down}, warn, "would have denied"},
		"repeated":      {steps{logged(time.Minute, deniedGetattr, deniedGetattr)}, warn, "^[^;]*$"},
		"rotated": {steps{now(deniedGetattr), func(b *bed) {
			b.must(os.Rename(b.b.Root+"/var/log/audit/audit.log", b.b.Root+"/var/log/audit/audit.log.1"))
		}, sys("/var/log/audit/audit.log", "")}, warn, "getattr"},
		"disconnected":    {steps{now(deniedMap)}, warn, `file_mmap \(wr\) on an unnamed object.*attach_disconnected`},
		"after the start": {steps{now(deniedGetattr), startedHere(time.Hour)}, warn, "getattr"},
		"AppArmor":        {steps{now(deniedOpen), down}, fail, `^AppArmor denied postgres \(postgres\) open \(r\) on @DIR@/vol/\S+ in volume data.* "@DIR@/vol/\{,\*\*\}" rwkl,`},

		"before the start":     {steps{now(deniedGetattr), startedHere(time.Second)}, ok, ""},
		"old":                  {steps{logged(25*time.Hour, deniedGetattr)}, ok, ""},
		"harmless":             {steps{logged(time.Minute, deniedPage, deniedWatch)}, ok, ""},
		"another program":      {steps{now(deniedGetattr, "postgres\"", "httpd\"", "@DIR@/vol", "/srv/www")}, ok, ""},
		"another service":      {steps{now(deniedGetattr, "@DIR@/vol", "/srv/other/x"), otherService}, ok, ""},
		"quoted by a user":     {steps{now("type=USER_CMD msg=audit(1.0:1): cmd=" + deniedGetattr)}, ok, ""},
		"beyond the limit":     {steps{logged(time.Minute, deniedGetattr, strings.Repeat("x", maxLogBytes))}, ok, ""},
		"no audit log":         {steps{now(deniedPage), sys("/etc/audit/auditd.conf", "log_file = /elsewhere.log")}, skipped, "/elsewhere.log"},
		"auditd writes no log": {steps{now(deniedPage), sys("/etc/audit/auditd.conf", "write_logs = no")}, skipped, "write_logs"},
		"no kernel log":        {steps{sys("/sys/module/apparmor/parameters/enabled", "Y")}, skipped, "/dev/kmsg"},
		"auditing is off":      {steps{now(deniedPage), sys("/proc/cmdline", "ro audit=0")}, skipped, "disables auditing"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.p.Start = []string{b.script("postgres", "exit 0")}
			b.put(b.b, "/proc/self/mountinfo", volumeMount+"allow_other")
			for _, step := range c.steps {
				step(b)
			}
			got, text := b.result(b.report(), "program.denials"), ""
			for _, f := range got.Findings {
				text += strings.ReplaceAll(f.Text+" "+f.Remedy, b.dir, "@DIR@")
			}
			if got.State != c.state || !regexp.MustCompile(c.text).MatchString(text) {
				t.Errorf("got %s %q, want %s %q", got.State, text, c.state, c.text)
			}
		})
	}
}
