package collect

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const maxDenials = 20

// denials returns the denials that concern a service. A record names no cgroup, so it is matched by its file or by its program.
func (c *collection) denials(sv *cluster.ServiceSpec) verify.Fact[[]verify.Denial] {
	all := once(c, "denials", func() verify.Fact[[]record] { return verify.Of(c.records()) })
	if len(all.Value) == 0 {
		return verify.Fact[[]verify.Denial]{Known: all.Known, Why: all.Why}
	}
	var programs, args []string
	for _, p := range sv.Processes {
		argv := cluster.Program(p.Start)
		if p.Systemd != "" {
			argv = cluster.Program(c.UnitCommand(p.Systemd))
		}
		if len(argv) > 0 {
			name := filepath.Base(argv[0])
			programs, args = append(programs, name[:min(len(name), 15)]), append(args, argv...) // the kernel truncates the name
		}
		if slices.Contains(programs, "pg_ctlcluster") || slices.Contains(programs, "pg_ctl") {
			programs = append(programs, "postgres")
		}
	}
	var out []verify.Denial
	for _, r := range all.Value {
		// Every process inherits the lease page. A confined program loses it, which matters only to the client library.
		if strings.HasPrefix(r.path, "/memfd:hanode-") || len(out) == maxDenials {
			continue
		}
		own, others := c.volumesWith(&r, sv)
		named := slices.Contains(programs, r.Program)
		switch {
		case own != nil && (others == 0 || named):
			if r.Volume = own.Name; r.path == "" && r.name == "/" {
				r.Object = own.Path
			} else if r.path == "" && r.name != "" {
				r.Object = strconv.Quote(r.name)
			}
		case others == 0 && named:
			r.Object = cmp.Or(c.pathOf(&r, args), r.Object)
		default:
			continue
		}
		out = append(out, r.Denial)
	}
	return verify.Known(out)
}

// volumesWith returns the service's volume that may hold the object of a record, and the number of such volumes in other services.
func (c *collection) volumesWith(r *record, sv *cluster.ServiceSpec) (own *cluster.VolumeSpec, others int) {
	for _, s := range c.Spec.Services {
		for i, v := range s.Volumes {
			m := c.labeledMounts()[v.Path]
			switch holds := verify.Within(v.Path, filepath.Clean(r.path)) || r.path == "" && r.dev != "" && m == (labeledMount{r.dev, r.Type}); {
			case holds && s.Name != sv.Name:
				others++
			case holds && own == nil:
				own = &s.Volumes[i]
			}
		}
	}
	return own, others
}

// labeledMount is how a file system appears in a record of SELinux. All FUSE mounts without a block device are called "fuse".
type labeledMount struct{ dev, selinuxType string }

var contextOption = lazyregexp.New(`,context="?([^,\s]+)`)

// labeledMounts returns the topmost mount at each path.
func (c *collection) labeledMounts() map[string]labeledMount {
	return once(c, "labeled mounts", func() map[string]labeledMount {
		out := map[string]labeledMount{}
		info, _ := c.text("/proc/self/mountinfo") // without it, records are still matched by path and program
		for line := range strings.Lines(info) {
			for _, m := range mounts.Parse(line) {
				one := labeledMount{"fuse", "fusefs_t"}
				if dev, ok := strings.CutPrefix(m.Source, "/dev/"); ok {
					one.dev = dev
				}
				if option := contextOption.FindStringSubmatch(line); option != nil {
					one.selinuxType = typeOf(option[1])
				}
				out[m.Point] = one
			}
		}
		return out
	})
}

// pathOf looks for a file of which a record has only the name and inode. It tries the paths on a command line, their entries and their parents.
func (c *collection) pathOf(r *record, args []string) string {
	for _, arg := range args {
		if _, value, ok := strings.Cut(arg, "="); ok {
			arg = value
		}
		if r.name == "" || !filepath.IsAbs(arg) {
			continue
		}
		for path := filepath.Join(arg, r.name); path != "/"; path = filepath.Dir(path) {
			var st unix.Stat_t
			if filepath.Base(path) == r.name && c.volumeOf(c.resolve(path)) == nil && unix.Lstat(path, &st) == nil && fmt.Sprint(st.Ino) == r.inode {
				return path
			}
		}
	}
	return ""
}
