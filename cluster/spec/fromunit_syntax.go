package spec

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// This file reads the syntax of systemd.syntax(7), systemd.time(7) and EnvironmentFile=. The parser of coreos/go-systemd does not fit: it
// refuses lines of over 2 KiB, treats comments between continued lines as part of the value, and reports no line numbers.

// Limits of the input of ConvertUnit.
const (
	MaxUnitBytes      = 1 << 20 // a unit with its drop-ins; also the total of its environment files
	maxUnitDirectives = 2000
)

// UnitFile is a unit file or one of its drop-ins.
type UnitFile struct{ Path, Text string }

// assignment is one logical line of a unit. key is empty if the line has no "=".
type assignment struct {
	section, key, value string
	file                string
	line                int
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// readUnit returns the assignments of a unit and its drop-ins, in the order in which systemd applies them.
func readUnit(files []UnitFile) (out []*assignment, err error) {
	size := 0
	for _, f := range files {
		if size += len(f.Text); size > MaxUnitBytes {
			return nil, fmt.Errorf("%s: the unit and its drop-ins are larger than %s", f.Path, FormatSize(MaxUnitBytes))
		}
		if strings.Contains(f.Text, "\x00") {
			return nil, fmt.Errorf("%s contains NUL bytes: it is a binary file or UTF-16. Save it as UTF-8", f.Path)
		}
		section := ""
		for number, line := range logicalLines(lineEnds.Replace(strings.TrimPrefix(f.Text, "\ufeff"))) {
			switch {
			case !utf8.ValidString(line):
				return nil, fmt.Errorf("%s:%d is not valid UTF-8. Save the file as UTF-8", f.Path, number)
			case line[0] == '[' && line[len(line)-1] != ']':
				return nil, fmt.Errorf("%s:%d: %q is not a valid section header. A header such as [Service] must be alone on its line", f.Path, number, short(line))
			case line[0] == '[':
				section = line[1 : len(line)-1]
			case len(out) == maxUnitDirectives:
				return nil, fmt.Errorf("%s:%d: the unit has more than %d directives", f.Path, number, maxUnitDirectives)
			default:
				key, value, ok := strings.Cut(line, "=")
				if !ok {
					key, value = "", line
				}
				out = append(out, &assignment{section, trimBlanks(key), trimBlanks(value), f.Path, number})
			}
		}
	}
	return out, nil
}

func trimBlanks(s string) string { return strings.Trim(s, " \t\r") }

// logicalLines joins continued lines and skips comments and empty lines. It yields each line with the number at which it begins.
func logicalLines(text string) func(yield func(int, string) bool) {
	return func(yield func(int, string) bool) {
		var joined strings.Builder
		number, first := 0, 0
		for line := range strings.SplitSeq(text+"\n", "\n") {
			number++
			if t := trimBlanks(line); t != "" && (t[0] == '#' || t[0] == ';') {
				continue
			}
			if joined.Len() == 0 {
				first = number
			}
			if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
				joined.WriteString(line[:len(line)-1] + " ")
				continue
			}
			joined.WriteString(line)
			whole := trimBlanks(joined.String())
			joined.Reset()
			if whole != "" && !yield(first, whole) {
				return
			}
		}
	}
}

// unitWord is one word of a value, without its quotes.
type unitWord struct {
	text      string
	raw       string // as written
	badEscape bool   // it has a backslash sequence that systemd does not know, which is kept as written
}

// splitWords splits a value at blanks outside quotes. With cEscapes, a backslash begins a C escape; otherwise it protects the next character.
func splitWords(s string, cEscapes bool) (out []unitWord, err error) {
	for {
		if s = strings.TrimLeft(s, " \t\r\n"); s == "" {
			return out, nil
		}
		var w unitWord
		var text strings.Builder
		open, i := byte(0), 0
		for ; i < len(s) && (open != 0 || !strings.ContainsRune(" \t\r\n", rune(s[i]))); i++ {
			switch c := s[i]; {
			case c == '\\' && i+1 < len(s) && !cEscapes:
				i++
				text.WriteByte(s[i])
			case c == '\\' && i+1 < len(s):
				value, n := cEscape(s[i:])
				if n == 0 {
					value, n, w.badEscape = s[i:i+2], 2, true
				}
				text.WriteString(value)
				i += n - 1
			case open != 0 && c == open:
				open = 0
			case open == 0 && (c == '"' || c == '\''):
				open = c
			default:
				text.WriteByte(c)
			}
		}
		w.text, w.raw, s = text.String(), s[:i], s[i:]
		out = append(out, w)
		if open != 0 {
			return out, errors.New("a closing quote is missing")
		}
	}
}

// cEscape decodes the escape at the start of s and returns its length, or 0 if it is invalid.
func cEscape(s string) (string, int) {
	switch s[1] {
	case 's':
		return " ", 2
	case '"', '\'':
		return s[1:2], 2
	}
	r, multibyte, rest, err := strconv.UnquoteChar(s, 0)
	switch {
	case err != nil || r == 0:
		return "", 0
	case multibyte:
		return string(r), len(s) - len(rest)
	}
	return string([]byte{byte(r)}), len(s) - len(rest)
}

// specifiers are the values of the % sequences of systemd.unit(5) that are the same on every machine.
type specifiers map[byte]string

var hexEscape = lazyregexp.New(`\\x[0-9a-fA-F]{2}`)

func specifiersOf(name string) specifiers {
	unescape := func(s string) string {
		return hexEscape.ReplaceAllStringFunc(strings.ReplaceAll(s, "-", "/"), func(e string) string { v, _ := cEscape(e); return v })
	}
	stem := strings.TrimSuffix(name, ".service")
	prefix, instance, templated := strings.Cut(stem, "@")
	last, file := prefix[strings.LastIndexByte(prefix, '-')+1:], prefix
	if templated {
		file = instance
	}
	return specifiers{'%': "%", 'n': name, 'N': stem, 'p': prefix, 'P': unescape(prefix), 'i': instance, 'I': unescape(instance), 'j': last, 'J': unescape(last),
		'f': "/" + strings.TrimPrefix(unescape(file), "/"), 't': "/run", 'S': "/var/lib", 'C': "/var/cache", 'L': "/var/log", 'E': "/etc", 'T': "/tmp", 'V': "/var/tmp",
		'u': "root", 'U': "0", 'g': "root", 'G': "0", 'h': "/root"}
}

// expand replaces the specifiers in s. One that has no value here stays as written, and is an error.
func (sp specifiers) expand(s string) (_ string, err error) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '%' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		value, known := sp[s[i]]
		if !known {
			value = s[i-1 : i+1]
			if c := s[i] | 0x20; 'a' <= c && c <= 'z' || '0' <= s[i] && s[i] <= '9' {
				err = fmt.Errorf("the specifier %s is unknown or depends on the machine", value)
			}
		}
		if b.WriteString(value); b.Len() > MaxSource {
			return "", errExpansion
		}
	}
	return b.String(), err
}

var errExpansion = errors.New("the expanded value is too large for a spec")

func unitBool(s string) (value, ok bool) {
	s = strings.ToLower(s)
	value = contains([]string{"1", "yes", "y", "true", "t", "on"}, s)
	return value, value || contains([]string{"0", "no", "n", "false", "f", "off"}, s)
}

const forever = time.Duration(math.MaxInt64)

var (
	timePart  = lazyregexp.New(`^\s*(\d+\.?\d*|\.\d+)\s*([a-zA-Zµμ]*)`)
	timeUnits = map[string]time.Duration{"us usec µs μs": time.Microsecond, "ms msec": time.Millisecond, " s sec second seconds": time.Second, "m min minute minutes": time.Minute,
		"h hr hour hours": time.Hour, "d day days": 24 * time.Hour, "w week weeks": 7 * 24 * time.Hour, "M month months": 2629800 * time.Second, "y year years": 31557600 * time.Second}
)

// unitTimeout reads a time span such as "90" or "1min 30s". Both 0 and "infinity" disable a timeout.
func unitTimeout(s string) (time.Duration, bool) {
	if s == "infinity" {
		return forever, true
	}
	sum := 0.0
	for first := true; first || s != ""; first = false {
		m := timePart.FindStringSubmatch(s)
		if m == nil {
			return 0, false
		}
		var unit time.Duration
		for names, d := range timeUnits {
			if contains(strings.Split(names, " "), m[2]) {
				unit = d
			}
		}
		n, err := strconv.ParseFloat(m[1], 64)
		if unit == 0 || err != nil {
			return 0, false
		}
		sum, s = sum+n*float64(unit), s[len(m[0]):]
	}
	if sum == 0 || sum >= float64(forever) {
		return forever, true
	}
	return time.Duration(math.Round(sum)), true
}

// readEnvironmentFile reads a file of EnvironmentFile= as systemd.exec(5) describes it. plain reports that the key environment_file
// reads it the same way: every assignment is on one line, without backslashes, and with quotes only around the whole value.
func readEnvironmentFile(text string) (vars map[string]string, plain bool) {
	vars, plain = map[string]string{}, true
	for text != "" {
		line, rest, _ := strings.Cut(text, "\n")
		name, written, ok := strings.Cut(line, "=")
		if t := trimBlanks(line); !ok || t[0] == '#' || t[0] == ';' {
			text = rest
			continue
		}
		var value string
		value, text = environmentValue(text[len(name)+1:])
		written, name = trimBlanks(written), trimBlanks(name)
		if !envRE.MatchString(name) { // systemd ignores it, for example "export A=1"
			plain = false
			continue
		}
		vars[name] = value
		plain = plain && !strings.Contains(value, "\n") && (written == `"`+value+`"` || written == "'"+value+"'" || written == value)
	}
	return vars, plain
}

// environmentValue reads one value and returns it with the text after its line.
func environmentValue(s string) (value, rest string) {
	var b []byte
	kept := 0 // length of b without trailing unquoted blanks
	open, bare := byte(0), false
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case open == 0 && c == '\n':
			return string(b[:kept]), s[i+1:]
		case open != 0 && c == open:
			open = 0
			continue
		case open == 0 && !bare && (c == '"' || c == '\''):
			open = c
			continue
		case open == 0 && (c == ' ' || c == '\t' || c == '\r'):
			if bare {
				b = append(b, c)
			}
			continue
		case open != '\'' && c == '\\' && i+1 < len(s):
			i++
			if open == '"' && !strings.ContainsRune("\"\\`$\n", rune(s[i])) {
				b = append(b, c)
			}
			if s[i] != '\n' {
				b = append(b, s[i])
			}
		default:
			b = append(b, c)
		}
		kept, bare = len(b), bare || open == 0
	}
	return string(b[:kept]), ""
}
