package spec

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/hanode/hanode/cluster"
)

// link is a reference that puts two services into one group.
type link struct {
	from, to *cluster.ServiceSpec
	path     string
}

// groupLinks lists each after, and each requires that involves a second site.
func groupLinks(s *cluster.Spec) (links []link) {
	for i := range s.Services {
		sv := &s.Services[i]
		for k, name := range sv.After {
			if o := s.Service(name); o != nil && o != sv {
				links = append(links, link{sv, o, "/after/" + strconv.Itoa(k)})
			}
		}
		for k, name := range sv.Requires {
			if o := s.Service(name); o != nil && o != sv && o.Run == "active" && len(sv.Remotes)+len(o.Remotes) > 0 {
				links = append(links, link{sv, o, "/requires/" + strconv.Itoa(k)})
			}
		}
	}
	return links
}

// groups gives linked services the name of their group, and checks each group.
func (d *decoder) groups(s *cluster.Spec) {
	links := groupLinks(s)
	for _, l := range links {
		if l.from.Group == "" || l.to.Group == "" {
			nameGroup(linkedWith(links, l.from))
		}
	}
	for _, l := range links {
		if l.from.Group != l.to.Group {
			d.refer(l.from, l.path, fmt.Sprintf("%s is in group %s, but %s is in group %s", l.from.Name, l.from.Group, l.to.Name, l.to.Group),
				"put both services in the same group, or remove this reference")
		}
	}
	checked := map[string]bool{"": true}
	for i := range s.Services {
		if name := s.Services[i].Group; !checked[name] {
			checked[name] = true
			d.group(s, &s.Services[i])
		}
	}
}

// linkedWith returns a service and all that are linked with it, directly or not.
func linkedWith(links []link, sv *cluster.ServiceSpec) []*cluster.ServiceSpec {
	all, seen := []*cluster.ServiceSpec{sv}, map[*cluster.ServiceSpec]bool{sv: true}
	for grown := true; grown; {
		grown = false
		for _, l := range links {
			if seen[l.from] == seen[l.to] {
				continue
			}
			other := l.from
			if seen[other] {
				other = l.to
			}
			all, seen[other], grown = append(all, other), true, true
		}
	}
	return all
}

// nameGroup names the group of linked services: as one of them does, or else after the service that starts first.
func nameGroup(linked []*cluster.ServiceSpec) {
	var name string
	if i := slices.IndexFunc(linked, func(sv *cluster.ServiceSpec) bool { return sv.Group != "" }); i >= 0 {
		name = linked[i].Group
	} else {
		var trial cluster.Spec
		for _, sv := range linked {
			trial.Services = append(trial.Services, cluster.ServiceSpec{Name: sv.Name, Group: "unnamed", After: sv.After, Requires: sv.Requires})
		}
		name = trial.Members("unnamed")[0].Name
	}
	for _, sv := range linked {
		if sv.Group == "" {
			sv.Group = name
		}
	}
}

// group checks the group whose first block in the file is first.
func (d *decoder) group(s *cluster.Spec, first *cluster.ServiceSpec) {
	name := first.Group
	if o := s.Service(name); o != nil && o.Group != name {
		d.refer(first, "/group", fmt.Sprintf("group %s has the name of a service that is not in the group", name), "rename the group, or add that service to it")
	}
	size := 0
	for i := range s.Services {
		sv := &s.Services[i]
		if sv.Group != name {
			continue
		}
		if size++; size > cluster.MaxGroupSize {
			d.refer(sv, "/group", fmt.Sprintf("group %s has too many services", name), fmt.Sprintf("a group can have at most %d", cluster.MaxGroupSize))
			return
		}
		differs := func(path, key string) {
			d.refer(sv, path, fmt.Sprintf("%s and %s are in group %s, which moves between sites as a unit, but their %s differ", sv.Name, first.Name, name, key),
				"use the same "+key+" in every service of the group")
		}
		switch {
		case sv.Run == "everywhere":
			d.refer(sv, "/run", fmt.Sprintf("%s runs everywhere, so it cannot be in group %s", sv.Name, name), "take it out of the group; to wait for it on the same node, use requires")
		case first.Run == "everywhere":
		case sv.OtherSite() != first.OtherSite():
			differs("/remote/"+sv.OtherSite(), "remote sites")
		case sv.SiteFailover != first.SiteFailover:
			differs("/site_failover", "site_failover settings")
		case sv.TicketTime() != first.TicketTime():
			differs("/site_timeout", "site_timeout settings")
		}
	}
}
