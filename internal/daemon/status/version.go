package status

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
)

func (b *Reporter) Version(ctx context.Context) (*api.Version, error) {
	v := &api.Version{Version: b.Release, Node: b.Self}
	v.FeatureLevel = b.Cluster.Snapshot().State().FeatureLevel
	if next := Installed(ctx); next != v.Version {
		v.Installed = next
	}
	return v, nil
}

// Installed is the version of the program that a restart of the daemon would start: "" if it is the running one. A package
// that replaces the file under a running daemon changes nothing until then.
func Installed(ctx context.Context) string {
	running, err := os.Stat("/proc/self/exe")
	if err != nil {
		return ""
	}
	path, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return ""
	}
	path = strings.TrimSuffix(path, " (deleted)")
	if next, err := os.Stat(path); err != nil || os.SameFile(running, next) {
		return ""
	}
	return versionOf(ctx, path)
}

// versionOf asks a program of ours for its version: "" if it does not say.
func versionOf(ctx context.Context, path string) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// os/exec would pass the daemon's real-time priority on to the program.
	r, err := launch.Run(ctx, launch.Program{Argv: []string{path, "version", "--json", "--socket", os.DevNull}, Stderr: os.Stderr}) // no daemon is to answer
	var v struct{ Command api.Version }
	if err != nil || r.Code != 0 || json.Unmarshal(r.Output, &v) != nil {
		return ""
	}
	return v.Command.Version
}
