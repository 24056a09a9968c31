// Package crm reads the output of "crm configure show". The installed crmsh translates it to a CIB in a temporary directory, so no cluster is
// contacted. Errors never quote the file or crmsh's messages, which contain passwords.
package crm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// ErrNotInstalled means that crmsh is missing.
var ErrNotInstalled = errors.New("it is the text of crm configure show, which only crmsh can read, and crmsh is not installed")

// Timeout limits one run of crmsh.
const Timeout = 2 * time.Minute

// statement is one command of the text, with its continuation lines.
type statement struct {
	line  int
	words []string
	lines []string // without their backslashes
}

// id returns the ID that the statement defines, or else its keyword.
func (s statement) id() string {
	if len(s.words) < 2 || strings.Contains(s.words[1], "=") || slices.Contains([]string{"property", "rsc_defaults", "op_defaults", "fencing_topology", "xml"}, s.words[0]) {
		return s.words[0]
	}
	return s.words[1]
}

func statements(text []byte) (out []statement) {
	continued := false
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line = strings.TrimSpace(line)
		rest, continues := strings.CutSuffix(line, `\`)
		switch words := strings.Fields(rest); {
		case continued:
			last := &out[len(out)-1]
			last.words, last.lines = append(last.words, words...), append(last.lines, rest)
		case len(words) == 0 || line[0] == '#':
			continue
		default:
			out = append(out, statement{i + 1, words, []string{rest}})
		}
		continued = continues
	}
	return out
}

// IsConfig reports whether a decoded file has a statement that only crmsh uses.
func IsConfig(text []byte) bool {
	return slices.ContainsFunc(statements(text), func(s statement) bool { return s.words[0] == "primitive" && len(s.words) > 2 })
}

var (
	keywords = strings.Fields(`node primitive monitor group clone ms master bundle rsc_template location colocation collocation order rsc_ticket property
		rsc_defaults op_defaults fencing_topology fencing-topology role user acl_target acl_group tag alert xml`)
	plainID      = lazyregexp.New(`^[\pL\pN_.:-]+$`)
	plainAgent   = lazyregexp.New(`^[A-Za-z0-9_.:/@+-]+$`)
	xmlAgent     = lazyregexp.New(`\b(?:class|provider|type)\s*=\s*(?:"([^"]*)"|'([^']*)')`)
	escapedTwice = lazyregexp.New(`&amp;#\d+;`)
	unnamedSet   = lazyregexp.New(`^[a-z][a-z_-]*=`)
	word         = lazyregexp.New(`[\pL\pN_.-]+`)
)

// check refuses what crmsh would misuse: it passes the names of agents to a shell, and runs those agents for their metadata.
func (s statement) check() error {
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
			return fmt.Errorf("line %d is not a statement of crm configure show. Remove prompts and commands, and end each continued line with a backslash", s.line)
		}
	}
	for _, agent := range agents {
		if !plainAgent.MatchString(agent) || strings.Contains(agent, "..") || strings.Contains(agent, ":/") || agent[0] == '/' {
			return fmt.Errorf("line %d: the agent's name is a path or has special characters", s.line)
		}
	}
	return nil
}

// Version 2 of the schema has the syntax of both old and current clusters. The result is not validated against it.
const emptyCIB = `<cib validate-with="pacemaker-2.10" epoch="1" num_updates="0" admin_epoch="0">
<configuration><crm_config/><nodes/><resources/><constraints/></configuration><status/></cib>`

const script = "options check-frequency never\nconfigure\nload replace config.crm\nsave xml result.xml\nrefresh\n"

// Read translates a decoded file. Each element has the line number of its statement.
func Read(ctx context.Context, text []byte) (*cib.Element, error) {
	all := statements(text)
	for _, s := range all {
		if err := s.check(); err != nil {
			return nil, err
		}
	}
	program, err := exec.LookPath("crm")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/crm"); err != nil {
			return nil, ErrNotInstalled
		}
	}
	dir, err := os.MkdirTemp("", "hanode-import-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	for name, content := range map[string]string{"cib.xml": emptyCIB, "config.crm": normalized(all), "script": script} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return nil, err
		}
	}
	limited, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, program, "--force", "--display=plain", "--file=script")
	cmd.Dir, cmd.Env = dir, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "HOME=" + dir, "CIB_file=" + filepath.Join(dir, "cib.xml")}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, err := cmd.CombinedOutput()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case limited.Err() != nil:
		return nil, fmt.Errorf("crmsh has not translated it within %v", Timeout)
	case err != nil:
		return nil, rejection(all, string(output))
	}
	xml, err := os.ReadFile(filepath.Join(dir, "result.xml"))
	if err != nil {
		return nil, rejection(all, string(output))
	}
	// crmsh escapes characters outside ASCII twice.
	xml = []byte(escapedTwice.ReplaceAllStringFunc(string(xml), func(escaped string) string {
		if once := "&" + strings.TrimPrefix(escaped, "&amp;"); !bytes.Contains(text, []byte(once)) {
			return once
		}
		return escaped
	}))
	root, err := cib.Read(xml)
	if err != nil {
		return nil, fmt.Errorf("in its translation by crmsh: %w", err)
	}
	return root, numberLines(root, all)
}

// normalized writes each statement on one line. It joins the settings that were typed as several statements, which crmsh rejects in a file.
func normalized(all []statement) string {
	var text strings.Builder
	settings := map[string][]string{}
	for _, s := range all {
		line, keyword := strings.Join(s.lines, " "), s.words[0]
		if len(s.words) > 1 && slices.Contains([]string{"property", "rsc_defaults", "op_defaults"}, keyword) && unnamedSet.MatchString(s.words[1]) {
			settings[keyword] = append(settings[keyword], strings.TrimPrefix(line, keyword))
		} else {
			text.WriteString(line + "\n")
		}
	}
	for _, keyword := range slices.Sorted(maps.Keys(settings)) {
		text.WriteString(keyword + " " + strings.Join(settings[keyword], " ") + "\n")
	}
	return text.String()
}

// rejection names the first statement that an error of crmsh mentions.
func rejection(all []statement, output string) error {
	byID := map[string]statement{}
	for _, s := range all {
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
		for i := 2; s.words[0] == "group" && i < len(s.words) && plainID.MatchString(s.words[i]) && s.words[i] != "meta" && s.words[i] != "params"; i++ {
			if !found[s.words[i]] {
				return fmt.Errorf("line %d: member %d of the group is not defined", s.line, i-1)
			}
		}
	}
	return nil
}
