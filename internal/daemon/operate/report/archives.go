package report

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate/desk"
)

// addArchives adds the archives of this site. others holds the status of the other nodes; if it is nil, only this node's archive is listed.
func (b *Reporter) addArchives(st *api.Status, others map[string]*api.Status) {
	spec := member.Ask(b.Member, func(c *decide.Core) *cluster.Spec { return c.State().Compiled() })
	for i := range st.Services {
		v := &st.Services[i]
		sv := spec.Service(v.Name)
		if sv.RewindDir() == "" {
			continue
		}
		v.Archives = nil
		for _, node := range sv.ArchiveNodes() {
			if node == b.Self {
				v.Archives = append(v.Archives, b.ArchiveSummary(v.Name))
			} else if others != nil {
				v.Archives = append(v.Archives, archiveIn(others[node], v.Name, node))
			}
		}
	}
}

func archiveIn(st *api.Status, service, node string) api.Archive {
	if st != nil && st.Service(service) != nil {
		all := st.Service(service).Archives
		if i := slices.IndexFunc(all, func(a api.Archive) bool { return a.Node == node }); i >= 0 {
			return all[i]
		}
	}
	return desk.UnknownArchive(node, node+" did not respond")
}
