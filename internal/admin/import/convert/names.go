package convert

import (
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	nodeName  = lazyregexp.New(`^[a-z0-9-]{1,32}$`)
	ofProgram = lazyregexp.New(`(?i)^keepalived[-_.]?|[-_.]?keepalived$|^conf$`)
)

// Names finds names for the nodes: those of their files, else of the files' directories, else their router_id, if these are different and may be names;
// else a, b and so on.
func Names(files []string, trees []*keepalived.File) []string {
	sources := []func(int) string{
		func(k int) string {
			return ofProgram.ReplaceAllString(strings.TrimSuffix(path.Base(files[k]), path.Ext(files[k])), "")
		},
		func(k int) string { return ofProgram.ReplaceAllString(path.Base(path.Dir(files[k])), "") },
		func(k int) string { return routerID(trees[k]) },
	}
	for _, from := range sources {
		var out []string
		for k := range files {
			n := strings.ToLower(from(k))
			if nodeName.MatchString(n) && strings.Trim(n, "0123456789-") != "" && !slices.Contains(out, n) {
				out = append(out, n)
			}
		}
		if len(out) == len(files) && len(files) > 1 {
			return out
		}
	}
	var out []string
	for k := range files {
		out = append(out, string(rune('a'+k)))
	}
	return out
}

func routerID(f *keepalived.File) (id string) {
	for _, s := range f.Statements {
		for _, k := range s.Block {
			if s.Name() == "global_defs" && k.Name() == "router_id" {
				id = k.Arg(1)
			}
		}
	}
	return id
}
