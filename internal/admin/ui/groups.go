package ui

import (
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// GroupText describes a group; it is empty for a service without one.
func GroupText(group string, members []string) string {
	if group == "" {
		return ""
	}
	return clean("group " + group + " starts in the order " + strings.Join(members, ", "))
}

// groupNote is the line about a service's group, for a screen that shows only that service.
func groupNote(w io.Writer, v *api.Service, o Options) {
	if v.Group != "" {
		wrap(w, o, label(""), GroupText(v.Group, v.GroupMembers))
	}
}

// groups names each group once, below the table of services.
func groups(w io.Writer, services []api.Service, o Options) {
	told := map[string]bool{"": true}
	for i := range services {
		if v := &services[i]; !told[v.Group] {
			told[v.Group] = true
			wrap(w, o, "  ", GroupText(v.Group, v.GroupMembers))
		}
	}
}

// SiteGroupText says that a service does not move between sites alone; it is empty if it does.
func SiteGroupText(v *api.SiteService) string {
	if v.Group == "" {
		return ""
	}
	return GroupText(v.Group, v.GroupMembers) + ", and moves between sites as a unit"
}

// SiteLoss is what a service may lose if its site fails now.
func SiteLoss(v *api.SiteService) string {
	switch {
	case v.NoVolumes && v.LosesMemory && v.LossMs >= 0:
		return "all memory regions"
	case v.NoVolumes && v.LossMs >= 0:
		return "none (no volumes)"
	}
	loss := "unknown"
	if v.LossMs >= 0 {
		loss = span(v.LossMs.D())
	}
	if v.LosesMemory {
		loss += ", and all memory regions"
	}
	return loss
}
