// Package exports reads the export table of the kernel's NFS server, as exports(5) describes it.
package exports

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// MaxEntries is the number of entries in one import.
const MaxEntries = 2000

// Entry exports one directory to one client specification.
type Entry struct {
	File                       string
	Line                       int
	Directory, Client, Options string
}

var (
	word      = lazyregexp.New(`#.*|(?:"[^"]*"|\S)+`)
	client    = lazyregexp.New(`^([^()"]*)(?:\(([^()]*)\))?$`)
	beginning = lazyregexp.New(`^(?:\s|#[^\r\n]*[\r\n])*"?/`)
)

// IsTable reports whether a decoded file is an export table. One without entries is recognized by its name.
func IsTable(file, text string) bool {
	return path.Base(file) == "exports" || path.Ext(file) == ".exports" || beginning.MatchString(text)
}

// Read parses a decoded file.
func Read(file, text string) (out []Entry, _ error) {
	var words []string
	first := 0
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)+"\n", "\n") {
		if len(words) == 0 {
			first = i + 1
		}
		line, continues := strings.CutSuffix(strings.TrimSpace(line), `\`)
		for _, w := range word.FindAllString(line, -1) {
			if w[0] == '#' {
				continues = false
			} else {
				words = append(words, w)
			}
		}
		if continues || len(words) == 0 {
			continue
		}
		dir, defaults, before := strings.NewReplacer(`"`, "", `\040`, " ").Replace(words[0]), "", len(out)
		if !path.IsAbs(dir) {
			return nil, fmt.Errorf("line %d does not start with an absolute path", first)
		}
		for _, w := range words[1:] {
			switch m := client.FindStringSubmatch(w); {
			case m == nil:
				return nil, fmt.Errorf("line %d: expected CLIENT(OPTIONS), without spaces", first)
			case w[0] == '-':
				defaults += w[1:] + ","
			default:
				out = append(out, Entry{file, first, dir, cmp.Or(m[1], "*"), defaults + m[2]})
			}
		}
		if words = nil; len(out) == before {
			out = append(out, Entry{file, first, dir, "*", defaults})
		}
	}
	return out, nil
}
