package collect

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// agent finds the files and accounts that the parameters of an OCF resource name, including their defaults. The metadata has no
// types for them, so the names of the parameters decide. A value leaves the node only if it names something that exists.
func (c *collection) agent(ctx context.Context, sv *cluster.ServiceSpec, p *cluster.ProcessSpec) verify.Fact[verify.Agent] {
	defaults := once(c, "agent "+p.OCF, func() verify.Fact[map[string]string] { return verify.Of(c.AgentDefaults(ctx, p.OCF)) })
	if !defaults.Known {
		return verify.Fact[verify.Agent]{Why: defaults.Why}
	}
	params := map[string]string{}
	maps.Copy(params, defaults.Value)
	maps.Copy(params, p.Params)
	out := verify.Agent{Files: map[string]string{}, Accounts: map[string]string{}}
	for name, value := range params {
		isConfig, isProgram := strings.Contains(name, "conf"), strings.Contains(name, "bin")
		if isProgram && !strings.Contains(value, "/") {
			value, _ = exec.LookPath(value) // empty if it is not installed
		}
		switch {
		case value == "":
		case name == "user" || name == "pgdba":
			if uid, gid, err := c.Env.LookupUser(value); err == nil {
				out.Accounts[name] = fmt.Sprintf("%s (UID %d, GID %d)", value, uid, gid)
			}
		case name == "group":
			if gid, err := c.Env.LookupGroup(value); err == nil {
				out.Accounts[name] = fmt.Sprintf("%s (GID %d)", value, gid)
			}
		case filepath.IsAbs(value) && c.volumeOf(c.resolve(value)) == nil:
			// Other files, such as logs and PID files, exist only where the resource has run.
			if st, err := os.Stat(value); err == nil && st.Mode().IsRegular() && (isConfig || st.Mode()&0o111 != 0) {
				out.Files[name] = value
				c.dependsOn(sv, value)
			}
		}
	}
	return verify.Known(out)
}
