// Package lazyregexp compiles a regular expression at its first use. Every command and helper process initializes all packages of the
// binary, and uses few of their expressions. A test in internal/test/rules checks that each expression compiles.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp returns the compiled expression. Its methods are those of regexp.Regexp, and are safe for concurrent use.
type Regexp func() *regexp.Regexp

// New is regexp.MustCompile for a package-level variable. An invalid expression panics at its first use.
func New(expr string) Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

func (r Regexp) FindAllIndex(b []byte, n int) [][]int { return r().FindAllIndex(b, n) }

func (r Regexp) FindAllString(s string, n int) []string { return r().FindAllString(s, n) }

func (r Regexp) FindAllStringSubmatch(s string, n int) [][]string {
	return r().FindAllStringSubmatch(s, n)
}

func (r Regexp) FindString(s string) string { return r().FindString(s) }

func (r Regexp) FindStringIndex(s string) []int { return r().FindStringIndex(s) }

func (r Regexp) FindStringSubmatch(s string) []string { return r().FindStringSubmatch(s) }

func (r Regexp) FindStringSubmatchIndex(s string) []int { return r().FindStringSubmatchIndex(s) }

func (r Regexp) MatchString(s string) bool { return r().MatchString(s) }

func (r Regexp) ReplaceAll(b, with []byte) []byte { return r().ReplaceAll(b, with) }

func (r Regexp) ReplaceAllLiteralString(s, with string) string {
	return r().ReplaceAllLiteralString(s, with)
}

func (r Regexp) ReplaceAllString(s, with string) string { return r().ReplaceAllString(s, with) }

func (r Regexp) ReplaceAllStringFunc(s string, with func(string) string) string {
	return r().ReplaceAllStringFunc(s, with)
}

func (r Regexp) String() string { return r().String() }
