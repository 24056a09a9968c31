package crm

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// statement is one command of the text, with its continuation lines.
type statement struct {
	line    int
	prefix  string   // the prompt and "crm configure"
	words   []string // with their quotation marks
	problem string   // why it is refused, as a predicate of "line N"
}

// id returns the ID that the statement defines, or else its keyword.
func (s statement) id() string {
	if len(s.words) < 2 || strings.Contains(s.words[1], "=") || slices.Contains([]string{"property", "rsc_defaults", "op_defaults", "fencing_topology", "xml"}, s.words[0]) {
		return s.words[0]
	}
	return s.words[1]
}

var (
	prefix      = lazyregexp.New(`^(?:crm\([^)]*\)[a-z]*#\s*|(?:\[[^\]]*\][#$]|\S+[@:]\S* ?[#$]|[#$])?\s*(?:sudo\s+)?crm(?:\s+|$))(?:configure(?:\s+|$))?`)
	color       = lazyregexp.New(`\x1b(?:\[[0-9;]*[mK]|\(B)`)
	noEffect    = lazyregexp.New(`^(?:(?:commit|verify|end|up|cd|quit|exit|bye)(?: \.\.| force)?|show(?: .*)?|cib (?:new|commit|use) \S+|(?:INFO|WARNING): .*|(?:\[[^\]]*\]|[\w.-]+@\S*) ?[#$])?$`)
	begins      = lazyregexp.New(`^(?:primitive|group|clone|ms|location|colocation|order|property|rsc_defaults|op_defaults)\s`)
	continues   = lazyregexp.New(`^(?:params|op|meta|operations|utilization|attributes|rule)\s|^[\w-]+=`)
	token       = lazyregexp.New(`(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s\pZ])+`)
	typographic = lazyregexp.New(`=[“”„″‘’′]`)
	straight    = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "″", `"`, "‘", "'", "’", "'", "′", "'")
	expansion   = lazyregexp.New("`|\\$(?:[({]|[A-Za-z_][\\w-]*(?:[^\\w=-]|$))|\\s(?:&&|\\|\\|?|<<?|>>?)\\s|;(?:\\s|$)")
)

// statements splits a text, which may be a copy of a terminal session or of a web page.
func statements(text []byte) (out []statement) {
	var parts [][]string
	continued, open := false, false // after a backslash; after a statement, with no comment in between
	for i, raw := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(color.ReplaceAllString(string(text), "")), "\n") {
		line, backslash := strings.CutSuffix(strings.TrimSpace(raw), `\`)
		start := prefix.FindString(line)
		switch {
		case start == "" && (continued && !begins.MatchString(raw) || open && continues.MatchString(line)):
			parts[len(out)-1] = append(parts[len(out)-1], strings.TrimPrefix(line, "> "))
		case start == "" && (line == "" || line[0] == '#'):
			open = open && line == ""
			continue
		default:
			out, parts = append(out, statement{line: i + 1, prefix: start}), append(parts, []string{line[len(start):]})
		}
		continued, open = backslash, true
	}
	for i := range out {
		s, line := &out[i], strings.TrimSpace(strings.Join(parts[i], " "))
		if typographic.MatchString(line) {
			line = straight.Replace(line)
		}
		switch {
		case noEffect.MatchString(line) || line == "configure":
			continue
		case strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' }):
			s.problem = "has a control character. Remove it"
		case s.prefix != "" && !strings.Contains(s.prefix, "configure"):
			s.problem = "is a command outside crm configure. Remove it, and write its effect as a statement"
		case s.prefix != "" && !strings.HasPrefix(s.prefix, "crm(") && expansion.MatchString(line):
			s.problem = "uses a variable or an operator of the shell. Write the statement as crm configure show prints it"
		}
		s.words = token.FindAllString(line, -1)
		if comment := slices.Index(s.words, "#"); comment >= 0 {
			if len(s.words[comment:]) > len(token.FindAllString(parts[i][len(parts[i])-1], -1)) {
				s.problem = "has a comment before its last line. Remove the comment"
			}
			s.words = s.words[:comment]
		}
	}
	out = slices.DeleteFunc(out, func(s statement) bool { return len(s.words) == 0 })
	// "# crm" is root's prompt if every statement has it.
	hashed := func(s statement) bool { return strings.HasPrefix(s.prefix, "#") }
	if !slices.ContainsFunc(out, func(s statement) bool { return !hashed(s) }) {
		return out
	}
	out = slices.DeleteFunc(out, func(s statement) bool {
		return hashed(s) && !(strings.Contains(s.prefix, "configure") && slices.Contains(keywords, s.words[0]))
	})
	for i, s := range out {
		if hashed(s) {
			out[i].problem = "can be a comment or a command at root's prompt. Remove the line, or its #"
		}
	}
	return out
}

// IsConfig reports whether a decoded file has a statement that only crmsh uses.
func IsConfig(text []byte) bool {
	return slices.ContainsFunc(statements(text), func(s statement) bool { return s.words[0] == "primitive" && len(s.words) > 2 })
}

var operationAttribute = lazyregexp.New(`^(?:\$?id|description|enabled|interval|interval-origin|on-fail|record-pending|requires|role|start-delay|timeout)=`)

// sortedWords puts the parameters of each operation, such as depth, after its attributes. Older versions of crmsh accepted any order.
func (s statement) sortedWords() []string {
	words := slices.Clone(s.words)
	if words[0] == "primitive" {
		words[2] = strings.Replace(words[2], "ocf::", "ocf:", 1) // as crm_mon prints it
	}
	rank := func(word string) int { return map[bool]int{false: 1}[operationAttribute.MatchString(word)] }
	for i := 3; i+2 < len(words) && (words[0] == "primitive" || words[0] == "rsc_template"); i++ {
		if words[i] == "op" {
			end := i + 2
			for end < len(words) && strings.Contains(words[end], "=") {
				end++
			}
			slices.SortStableFunc(words[i+2:end], func(a, b string) int { return rank(a) - rank(b) })
		}
	}
	return words
}
