package collect

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// systemInputs change when an account or a shared library is added, replaced or removed.
var systemInputs = []string{"/etc/passwd", "/etc/group", "/etc/ld.so.cache", "/usr/lib64", "/usr/local/lib", "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"}

type input struct{ service, path string }

// stamp identifies the version of a file. It is empty if the file cannot be found.
func stamp(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprint(st.Dev, st.Ino, st.Mode, st.Size, st.Ctim)
}

// dependsOn records the versions of files that the facts about a service depend on. Call it before reading them.
func (c *collection) dependsOn(sv *cluster.ServiceSpec, paths ...string) {
	for _, path := range paths {
		if c.Recheck && path != "" && once(c, "local "+path, func() bool { return c.volumeOf(c.resolve(path)) == nil }) {
			c.inputs.Store(input{sv.Name, path}, once(c, "stamp "+path, func() string { return stamp(path) }))
		}
	}
}

// Changed returns the services for which a file differs from its version in verify.Deployment.Inputs.
// If a file hangs, it returns nothing, and later calls leave that file out until it responds.
func (m *Machine) Changed(ctx context.Context, inputs map[string]map[string]string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	changed, _ := bounded(ctx, m, func() map[string]bool {
		out, now := map[string]bool{}, map[string]string{}
		for service, files := range inputs {
			for path, was := range files {
				if _, ok := now[path]; !ok {
					if _, hung := m.statting.LoadOrStore(path, true); hung {
						continue
					}
					now[path] = stamp(path)
					m.statting.Delete(path)
				}
				if now[path] != was {
					out[service] = true
				}
			}
		}
		return out
	})
	return changed
}
