package site

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Readdress changes where a stopped node looks for the nodes of another site, and returns where it looks for each of them now. dir is
// Config.Dir. The other site's own list replaces this one at the first connection.
func Readdress(dir, site string, to map[string]membership.Location) ([]member.Move, error) {
	files, _ := filepath.Glob(filepath.Join(dir, "*", toldFile)) // the pattern is a constant
	for _, file := range files {
		var t Told
		if err := read(file, &t); err != nil {
			return nil, err
		}
		if t.Site != site {
			continue
		}
		var all []member.Move
		var names []string
		for i, n := range t.Nodes {
			move := member.Move{Name: n.Name, From: membership.Location{Addrs: n.Addrs}, To: membership.Location{Addrs: n.Addrs}}
			if at, ok := to[n.Name]; ok {
				move.To, t.Nodes[i].Addrs = at, at.FromOutside()
			}
			all, names = append(all, move), append(names, n.Name)
		}
		for _, name := range slices.Sorted(maps.Keys(to)) {
			if !slices.Contains(names, name) {
				return nil, member.Misuse{Err: fmt.Errorf("site %s has no node %s; its nodes are %v", site, name, names)}
			}
		}
		return all, write(file, t)
	}
	return nil, member.Misuse{Err: fmt.Errorf("--site %s: this node is not linked with a site of that name", site)}
}
