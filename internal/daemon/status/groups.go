package status

import (
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// memberToExplain returns the service that explains a group: the first in start order that is not active, or else the first.
// Any other target is returned unchanged.
func memberToExplain(st *api.Status, target string) string {
	i := slices.IndexFunc(st.Services, func(v api.Service) bool { return v.Group == target })
	if target == "" || i < 0 || st.Service(target) != nil {
		return target
	}
	members := st.Services[i].GroupMembers
	down := slices.IndexFunc(members, func(name string) bool { v := st.Service(name); return v != nil && v.State != api.StateActive })
	return members[max(down, 0)]
}
