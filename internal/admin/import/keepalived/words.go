package keepalived

import "strings"

const blanks = " \t\f\n\r\v"

// plain takes a line apart at blanks, as keepalived does for everything but programs. What stands in double quotes is one
// word; nothing else is special. whole is false if a quote is not closed.
func plain(text string) (out []string, whole bool) {
	for {
		text = strings.TrimLeft(text, blanks)
		switch {
		case text == "":
			return out, true
		case text[0] == '"':
			w, rest, closed := strings.Cut(text[1:], `"`)
			if out = append(out, w); !closed {
				return out, false
			}
			text = rest
		default:
			n := strings.IndexAny(text, blanks+`"`)
			if n < 0 {
				n = len(text)
			}
			out, text = append(out, text[:n]), text[n:]
		}
	}
}

// command takes the line of a program apart: quotes of both kinds keep blanks together and may begin and end within a word,
// and backslashes escape. whole is false if a quote is not closed or nothing follows the last backslash.
func command(text string) (out []string, whole bool) {
	var word []byte
	inWord, quote := false, byte(0)
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			if i++; i == len(text) {
				return out, false
			}
			var b byte
			b, i = escaped(text, i)
			word, inWord = append(word, b), true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote, inWord = c, true
		case quote == 0 && strings.IndexByte(blanks, c) >= 0:
			if inWord {
				out = append(out, string(word))
			}
			word, inWord = word[:0], false
		default:
			word, inWord = append(word, c), true
		}
	}
	if inWord {
		out = append(out, string(word))
	}
	return out, quote == 0
}

// escaped is what the character after a backslash, at text[i], stands for, and the place of the last one that belongs to it.
func escaped(text string, i int) (byte, int) {
	digit := func(i, base int) int {
		if i == len(text) {
			return -1
		}
		return strings.IndexByte("0123456789abcdef"[:base], strings.ToLower(text[i : i+1])[0])
	}
	switch c := text[i]; {
	case c == 'x' && digit(i+1, 16) >= 0:
		b := 0
		for ; digit(i+1, 16) >= 0; i++ {
			b = b<<4 | digit(i+1, 16)
		}
		return byte(b), i
	case c == 'c' && i+1 < len(text):
		return text[i+1] & 0x1f, i + 1
	case digit(i, 8) >= 0:
		b := digit(i, 8)
		for range 2 {
			if digit(i+1, 8) >= 0 {
				b, i = b<<3|digit(i+1, 8), i+1
			}
		}
		return byte(b), i
	}
	if at := strings.IndexByte("abEfnrtv", text[i]); at >= 0 {
		return "\a\b\x1b\f\n\r\t\v"[at], i
	}
	return text[i], i
}
