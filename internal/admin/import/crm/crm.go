// Package crm prepares the text of "crm configure" for crmsh, and reads crmsh's translation to a CIB. The caller runs crmsh. Errors never quote
// the file or crmsh's messages, which contain passwords.
package crm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	keywords = strings.Fields(`node primitive monitor group modgroup clone ms master bundle rsc_template location colocation collocation order rsc_ticket property
		rsc_defaults op_defaults fencing_topology fencing-topology role user acl_target acl_group tag alert xml`)
	plainID      = lazyregexp.New(`^[\pL\pN_.:-]+$`)
	plainAgent   = lazyregexp.New(`^[A-Za-z0-9_.:/@+-]+$`)
	xmlAgent     = lazyregexp.New(`\b(?:class|provider|type)\s*=\s*(?:"([^"]*)"|'([^']*)')`)
	escapedTwice = lazyregexp.New(`&amp;#\d+;`)
	setting      = lazyregexp.New(`^[\w-]+=`)
	defaultSet   = lazyregexp.New(`^(?:\$id="?)?(?:cib-bootstrap|rsc|op)-options[":]?$`)
	word         = lazyregexp.New(`[\pL\pN_.-]+`)
)

// check refuses what crmsh would misuse: it passes the names of agents to a shell, and runs those agents for their metadata.
func (s statement) check() error {
	if s.problem != "" {
		return fmt.Errorf("line %d %s", s.line, s.problem)
	}
	var agents []string
	switch s.words[0] {
	case "primitive", "rsc_template":
		if len(s.words) < 3 || !plainID.MatchString(s.words[1]) {
			return fmt.Errorf("line %d: the resource has no valid ID and agent", s.line)
		}
		agents = s.words[2:3]
	case "xml":
		for _, m := range xmlAgent.FindAllStringSubmatch(strings.Join(s.words, " "), -1) {
			agents = append(agents, m[1]+m[2])
		}
	default:
		if !slices.Contains(keywords, s.words[0]) {
			return fmt.Errorf("line %d is not a statement of crm configure show. Remove other commands and their output, and end each continued line with a backslash", s.line)
		}
	}
	for _, agent := range agents {
		if !plainAgent.MatchString(agent) || strings.Contains(agent, "..") || strings.Contains(agent, ":/") || agent[0] == '/' {
			return fmt.Errorf("line %d: the agent's name is a path or has special characters", s.line)
		}
	}
	return nil
}

// Config is a text that is safe to pass to crmsh.
type Config struct {
	text []byte
	all  []statement
}

// Parse checks a decoded file.
func Parse(text []byte) (*Config, error) {
	c := &Config{text, applyModgroups(statements(text))}
	for _, s := range c.all {
		if err := s.check(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// Read parses the XML that crmsh has made of c.String(). Each element has the line number of its statement.
func (c *Config) Read(xml []byte) (*cib.Element, error) {
	// crmsh escapes characters outside ASCII twice.
	xml = []byte(escapedTwice.ReplaceAllStringFunc(string(xml), func(escaped string) string {
		if once := "&" + strings.TrimPrefix(escaped, "&amp;"); !bytes.Contains(c.text, []byte(once)) {
			return once
		}
		return escaped
	}))
	root, err := cib.Read(xml)
	if err != nil {
		return nil, fmt.Errorf("in its translation by crmsh: %w", err)
	}
	return root, numberLines(root, c.all)
}

// String writes each statement on one line. It joins the settings that were typed as several statements, which crmsh rejects in a file. The
// last value of a setting applies, as in a session.
func (c *Config) String() string {
	var text strings.Builder
	settings := map[string]map[string]string{"property": {}, "rsc_defaults": {}, "op_defaults": {}}
	for _, s := range c.all {
		set, pairs := settings[s.words[0]], s.words[1:]
		if len(pairs) > 0 && defaultSet.MatchString(pairs[0]) {
			pairs = pairs[1:]
		}
		if set == nil || slices.ContainsFunc(pairs, func(w string) bool { return !setting.MatchString(w) }) {
			text.WriteString(strings.Join(s.sortedWords(), " ") + "\n")
			continue
		}
		for _, pair := range pairs {
			set[strings.Split(pair, "=")[0]] = pair
		}
	}
	for _, keyword := range slices.Sorted(maps.Keys(settings)) {
		if pairs := slices.Sorted(maps.Values(settings[keyword])); len(pairs) > 0 {
			text.WriteString(keyword + " " + strings.Join(pairs, " ") + "\n")
		}
	}
	return text.String()
}

// Rejection names the first statement that an error of crmsh mentions.
func (c *Config) Rejection(output string) error {
	byID := map[string]statement{}
	for _, s := range slices.Backward(c.all) {
		byID[s.id()] = s
	}
	for line := range strings.Lines(output) {
		if !strings.Contains(line, "ERROR") || strings.Contains(line, "got no meta-data") {
			continue
		}
		for _, id := range word.FindAllString(line, -1) {
			if s, ok := byID[id]; ok {
				return fmt.Errorf("line %d: crmsh rejects this statement. Check the order of its words, the resources that it names, and that its ID is unique", s.line)
			}
		}
	}
	return errors.New("crmsh rejects it. Look for a quotation mark that is not closed")
}

// statementOf names the statement of each section whose elements have no statements of their own.
var statementOf = map[string]string{"crm_config": "property", "rsc_defaults": "rsc_defaults", "op_defaults": "op_defaults", "fencing-topology": "fencing_topology"}

// numberLines gives each element the line of its statement. It fails if crmsh has dropped a statement.
func numberLines(root *cib.Element, all []statement) error {
	lines, found := map[string]int{}, map[string]bool{}
	for _, s := range slices.Backward(all) {
		lines[s.id()] = s.line
		for i := 1; s.words[0] == "node" && i < min(3, len(s.words)); i++ {
			name, _, _ := strings.Cut(s.words[i], ":")
			lines["node "+name] = s.line
		}
	}
	root.Walk(func(e *cib.Element) bool {
		key := statementOf[e.Name]
		for _, a := range e.Attrs {
			if e.Name == "node" && a.Name == "uname" {
				key = "node " + a.Value
			} else if a.Name == "id" && !slices.Contains([]string{"node", "resource_ref", "obj_ref"}, e.Name) {
				key, found[a.Value] = a.Value, true
			}
		}
		if e.Line = lines[key]; e.Line == 0 && e.Parent != nil {
			e.Line = e.Parent.Line
		}
		e.Line = max(e.Line, 1)
		return true
	})
	for _, s := range all {
		if id := s.id(); id != s.words[0] && s.words[0] != "node" && s.words[0] != "monitor" && !found[strings.Trim(id, `:"'`)] {
			return fmt.Errorf("line %d: crmsh has dropped this statement. Check the resources that it refers to", s.line)
		}
		for i := 2; s.words[0] == "group" && i < len(s.words) && s.isMember(i); i++ {
			if !found[s.words[i]] {
				return fmt.Errorf("line %d: member %d of the group is not defined", s.line, i-1)
			}
		}
	}
	return nil
}
