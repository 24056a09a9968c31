package status

import (
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
)

// addArchives adds the archives of this site. A local status lists only this node's archive.
func (in *inputs) addArchives(st *api.Status) {
	spec := in.cluster.State().Compiled()
	for i := range st.Services {
		v := &st.Services[i]
		sv := spec.Service(v.Name)
		if sv.RewindDir() == "" {
			continue
		}
		for _, node := range sv.ArchiveNodes() {
			if node == st.Node {
				v.Archives = append(v.Archives, in.services[v.Name].archive)
			} else if !in.local {
				v.Archives = append(v.Archives, archiveIn(in.peers[node], v.Name, node))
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
	return restorepoints.UnknownArchive(node, node+" did not respond")
}
