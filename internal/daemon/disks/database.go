package disks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// Unreleased returns a problem if the data directory of a replication block is at or below the mount point of a former volume of its
// service. That mount point is empty and immutable, so the database can be neither found nor cloned there.
func Unreleased(stateDir string, sv *cluster.ServiceSpec, self string) []spec.Problem {
	if sv.Replication == nil {
		return nil
	}
	k, _ := Read(filepath.Join(stateDir, "volumes", sv.Name+".json")) // most services have never had a volume
	for name, at := range k.Had {
		if !strings.HasPrefix(sv.Replication.DataDirectory+"/", at.Path+"/") {
			continue
		}
		if entries, err := os.ReadDir(at.Path); err == nil && len(entries) == 0 {
			return []spec.Problem{{Service: sv.Name, Where: "replication", What: at.Path + " is still the mount point of the former volume " + name,
				Remedy: fmt.Sprintf("run hanode volume release %s/%s on %s, and if that node is a standby, move the directory away afterward", sv.Name, name, self)}}
		}
	}
	return nil
}
