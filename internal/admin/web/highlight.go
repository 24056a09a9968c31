package web

import (
	"regexp"
	"sync"
)

// token is a part of a line of a spec. Its class is "comment", "string", "block" or empty.
type token struct{ Class, Text string }

var specTokens = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`((?:#|//).*)|("(?:[^"\\]|\\.)*")|^\s*([a-z_]+)\s+["{]`)
})

// highlight splits a line of a spec for syntax coloring.
func highlight(line string) (tokens []token) {
	for start := true; line != ""; start = false {
		at := specTokens().FindStringSubmatchIndex(line)
		if at == nil {
			return append(tokens, token{Text: line})
		}
		for i, class := range []string{"comment", "string", "block"} {
			if from, to := at[2*i+2], at[2*i+3]; from >= 0 {
				if class == "block" && !start {
					class = ""
				}
				tokens, line = append(tokens, token{Text: line[:from]}, token{class, line[from:to]}), line[to:]
				break
			}
		}
	}
	return tokens
}
