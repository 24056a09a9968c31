package convert

import (
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// simple is a simple command of a shell script.
type simple struct {
	line       int
	words      []string // without quotes; substitutions are kept as they are written
	piped      bool     // it reads the output of the previous command
	background bool
}

var hereDocument = lazyregexp.New(`^<<-?[ \t]*['"]?([A-Za-z_]\w{0,63})`)

// splitter divides a shell script into simple commands in one pass. It knows enough of the syntax to tell
// commands from comments, quoted text and here-documents. Nothing is expanded or run.
type splitter struct {
	text   string
	at     int
	line   int
	out    []simple
	cur    simple
	word   []byte
	inWord bool
	parens int
	marker string // ends the here-document that begins on the next line
}

func splitShell(text string) []simple {
	s := &splitter{text: text, line: 1}
	for ; s.at < len(text); s.at++ {
		s.next(text[s.at], text[s.at+1:])
	}
	s.end()
	return s.out
}

func (s *splitter) next(c byte, rest string) {
	switch {
	case c == '\\' && rest != "":
		if s.at++; rest[0] == '\n' {
			s.line++
		} else {
			s.add(rest[:1])
		}
	case c == '\'' || c == '"' || c == '`':
		s.take(closing(rest, c), 1)
	case c == '$' && strings.HasPrefix(rest, "("):
		s.add("$")
		s.take(closingParen(rest), 0)
	case c == '#' && !s.inWord:
		comment, _, _ := strings.Cut(rest, "\n")
		s.at += len(comment)
	case c == '\n':
		s.end()
		s.line++
		s.skipHereDocument()
	case c == ' ' || c == '\t' || c == '\r':
		s.endWord()
	case c == '&' && (strings.HasPrefix(rest, ">") || len(s.word) > 0 && strings.ContainsRune("<>", rune(s.word[len(s.word)-1]))):
		s.add("&")
	case (c == '&' || c == '|') && rest != "" && rest[0] == c:
		s.at++
		s.end()
	case c == '&':
		if s.endWord(); len(s.cur.words) == 0 && len(s.out) > 0 { // ( command ) &
			s.out[len(s.out)-1].background = true
		}
		s.cur.background = true
		s.end()
	case c == '|':
		if s.end(); strings.HasPrefix(rest, "&") {
			s.at++
		}
		s.cur.piped = true
	case c == '(' && strings.HasPrefix(rest, ")"), c == ')' && s.parens == 0: // the name of a function, or a pattern of case
		s.cur, s.word, s.inWord = simple{}, nil, false
	case c == '(':
		s.parens++
		s.end()
	case c == ')':
		s.parens--
		s.end()
	case c == ';':
		s.end()
	default:
		if c == '<' && (s.at == 0 || s.text[s.at-1] != '<') {
			if m := hereDocument.FindStringSubmatch(s.text[s.at:min(len(s.text), s.at+80)]); m != nil {
				s.marker = m[1]
			}
		}
		s.add(s.text[s.at : s.at+1])
	}
}

// closing is the text up to the closing quote.
func closing(text string, quote byte) string {
	for i := 0; i < len(text); i++ {
		if text[i] == quote {
			return text[:i]
		}
		if text[i] == '\\' && quote != '\'' {
			i++
		}
	}
	return text
}

// closingParen is the text up to and including the parenthesis that closes its first one.
func closingParen(text string) string {
	depth := 0
	for i := range len(text) {
		if text[i] == '(' {
			depth++
		} else if text[i] == ')' {
			if depth--; depth == 0 {
				return text[:i+1]
			}
		}
	}
	return text
}

// take adds text that follows the current byte to the word, and skips so many more bytes.
func (s *splitter) take(text string, more int) {
	s.add(text)
	s.at, s.line = s.at+len(text)+more, s.line+strings.Count(text, "\n")
}

func (s *splitter) add(text string) {
	if s.cur.line == 0 {
		s.cur.line = s.line
	}
	s.word, s.inWord = append(s.word, text...), true
}

func (s *splitter) endWord() {
	if s.inWord {
		s.cur.words = append(s.cur.words, string(s.word))
	}
	s.word, s.inWord = s.word[:0], false
}

func (s *splitter) end() {
	if s.endWord(); len(s.cur.words) > 0 {
		s.out = append(s.out, s.cur)
	}
	s.cur = simple{}
}

func (s *splitter) skipHereDocument() {
	for s.marker != "" && s.at+1 < len(s.text) {
		line, _, _ := strings.Cut(s.text[s.at+1:], "\n")
		if s.at, s.line = s.at+len(line)+1, s.line+1; strings.TrimSpace(line) == s.marker {
			s.marker = ""
		}
	}
}
