package spec

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	yamlLine  = lazyregexp.New(`^(---\s*$|[A-Za-z_][\w-]*:(\s|$))`)
	bareLabel = lazyregexp.New(`^\s*(\w+)\s+([^\s"'={}]+)\s*\{`)
)

// hclForm is what a spec looks like, for whoever has written something else.
const hclForm = `a spec is written in HCL: service "web" { … }, with nodes = ["a", "b"] on a separate line; hanode spec keys lists all keys`

// foreign recognises a text that is no HCL at all, of which the parser would say the same of each line.
func foreign(src []byte) (what, remedy string) {
	switch {
	case bytes.HasPrefix(src, []byte("\xff\xfe")), bytes.HasPrefix(src, []byte("\xfe\xff")), len(src) > 3 && (src[0] == 0) != (src[1] == 0) && (src[2] == 0) != (src[3] == 0):
		return "the file is encoded as UTF-16", "save it as UTF-8"
	case bytes.ContainsRune(src, '\r') && !bytes.ContainsRune(src, '\n'):
		return "the file has CR line endings", "save it with Unix line endings (LF)"
	}
	for _, l := range strings.Split(strings.TrimPrefix(string(src), "\ufeff"), "\n") {
		l = strings.TrimRight(l, " \t\r")
		switch t := strings.TrimSpace(l); {
		case t == "" || strings.HasPrefix(t, "#"):
			continue
		case t[0] == '{' || t[0] == '[':
			return "this file is JSON, not HCL", hclForm
		case yamlLine.MatchString(l):
			return "this file is YAML, not HCL", hclForm
		}
		break
	}
	return "", ""
}

// unquoted is the remedy for a block whose label lacks its quotes, by its line; "": it is something else.
func unquoted(line string) string {
	m := bareLabel.FindStringSubmatch(line)
	if m == nil {
		return ""
	}
	return fmt.Sprintf("put the label in quotes: %s %q { … }", m[1], short(m[2]))
}
