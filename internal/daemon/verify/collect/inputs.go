package collect

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// systemInputs change when an account or a shared library is added, replaced or removed.
var systemInputs = []string{"/etc/passwd", "/etc/group", "/etc/ld.so.cache", "/usr/lib64/", "/usr/local/lib/", "/usr/lib/x86_64-linux-gnu/", "/usr/lib/aarch64-linux-gnu/"}

type input struct{ service, path string }

// stampLasts is how long Changed reuses the version of a file, which many services may share.
const stampLasts = time.Second

type stamped struct {
	version string
	at      time.Time
}

// stamp identifies the version of a file. It is empty if the file cannot be found. For a directory, it covers only
// the permissions and the mount options, unless the path ends in a slash.
func (m *Machine) stamp(path string) (version string) {
	var st unix.Stat_t
	var fs unix.Statfs_t
	switch {
	case unix.Stat(path, &st) != nil:
	case st.Mode&unix.S_IFMT == unix.S_IFDIR && !strings.HasSuffix(path, "/") && unix.Statfs(path, &fs) == nil:
		version = fmt.Sprint(st.Mode, st.Uid, st.Gid, fs.Flags)
	default:
		version = fmt.Sprint(st.Dev, st.Ino, st.Mode, st.Size, st.Ctim)
	}
	m.stamps.Store(path, stamped{version, time.Now()})
	return version
}

// dependsOn records the versions of files that the facts about a service depend on. Call it before reading them.
func (c *collection) dependsOn(sv *cluster.ServiceSpec, paths ...string) {
	for _, path := range paths {
		if c.Recheck && filepath.IsAbs(path) && once(c, "local "+path, func() bool { return c.volumeOf(c.resolve(path)) == nil }) {
			c.inputs.Store(input{sv.Name, path}, once(c, "stamp "+path, func() string { return c.stamp(path) }))
		}
	}
}

// Changed reports whether a file differs from its version in verify.Deployment.Inputs. It blocks while a file system is hung.
func (m *Machine) Changed(inputs map[string]string) bool {
	for path, was := range inputs {
		if last, ok := m.stamps.Load(path); ok && last.(stamped).version == was && time.Since(last.(stamped).at) < stampLasts {
			continue
		}
		if m.stamp(path) != was {
			return true
		}
	}
	return false
}
