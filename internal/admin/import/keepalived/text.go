package keepalived

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// lines are those of a file, as UTF-8 and without their ends. Files that were saved on other systems are read as they were meant.
func (r *reader) linesOf(src Source) []string {
	b, first := src.Text, Place{src.Name, 1}
	if len(b) > MaxFile {
		r.lose(first, "", "the file is larger than %d bytes and was not read", MaxFile)
		return nil
	}
	text, wide := fromUTF16(b)
	switch {
	case wide:
		r.say(first, "save it as UTF-8", "the file is UTF-16, which keepalived cannot read")
	case bytes.IndexByte(b, 0) >= 0:
		r.lose(first, "", "this is not a text file")
		return nil
	case utf8.Valid(b):
		text = string(b)
	default: // Latin-1
		runes := make([]rune, len(b))
		for i, c := range b {
			runes[i] = rune(c)
		}
		text = string(runes)
	}
	if t, marked := strings.CutPrefix(text, "\ufeff"); marked {
		text = t
		if !wide && strings.Trim(text, " \t\r\n") != "" && !strings.HasPrefix(strings.TrimLeft(text, " \t"), "!") && !strings.HasPrefix(strings.TrimLeft(text, " \t"), "#") {
			r.say(first, "save it as UTF-8 without a byte order mark", "the file starts with a byte order mark, which keepalived treats as part of the first word")
		}
	}
	if strings.Contains(text, "\r") && !strings.Contains(text, "\n") {
		r.say(first, "save it with Unix line endings (LF)", "the file has CR line endings, so keepalived reads it as a single line")
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], "\r")
	}
	return lines
}

// fromUTF16 reads what begins with the mark of UTF-16, or has a zero in every second byte at its beginning.
func fromUTF16(b []byte) (string, bool) {
	var order binary.ByteOrder
	switch {
	case len(b) < 4 || len(b)%2 != 0:
		return "", false
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0:
		order = binary.LittleEndian
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0:
		order = binary.BigEndian
	default:
		return "", false
	}
	u := make([]uint16, len(b)/2)
	for i := range u {
		u[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(u)), true
}

// uncomment takes the comment and the blanks round it off a line. more: it ends with a backslash.
func uncomment(s string) (text string, more bool) {
	s = strings.TrimLeft(s, " \t")
	var b strings.Builder
	quoted, comment := false, false
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case c == '\\' && i+1 == len(s):
			more = true
			continue
		case c == '\\':
			if i++; !comment && (quoted || s[i] != '#' && s[i] != '!') {
				b.WriteByte('\\')
			}
			c = s[i]
		case c == '"' && !comment:
			quoted = !quoted
		case (c == '#' || c == '!') && !quoted:
			comment = true
		}
		if !comment {
			b.WriteByte(c)
		}
	}
	return strings.TrimRight(b.String(), " \t"), more
}
