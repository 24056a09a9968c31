package keepalived

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// lazily turns a function that returns all included files into Options.Open.
func lazily(all func(from, pattern string) ([]Source, error)) func(string, string) iter.Seq2[Source, error] {
	return func(from, pattern string) iter.Seq2[Source, error] {
		return func(yield func(Source, error) bool) {
			sources, err := all(from, pattern)
			if err != nil {
				yield(Source{}, err)
			}
			for _, s := range sources {
				if !yield(s, nil) {
					return
				}
			}
		}
	}
}

func lostLine(f *File, text string) bool {
	return slices.ContainsFunc(f.Problems, func(p Problem) bool { return p.Lost && strings.Contains(p.What, text) })
}

func TestIncludesStopAtALimitBeforeTheRestIsRead(t *testing.T) {
	for _, c := range []struct {
		name, text, said string
		size, matches    int
		most             int // searches and files
	}{
		{"large files of comments", "include *", "in total", MaxFile, 3000, MaxText/MaxFile + 2},
		{"small files", "include *", "more than 256 files", 1, 3000, MaxFiles + 2},
		{"patterns without a match", "~SEQ(N, 3000) include $N", "more than 256 files", 0, 0, MaxFiles},
	} {
		work, text := 0, []byte(strings.Repeat("#", c.size))
		open := func(string, string) iter.Seq2[Source, error] {
			work++
			return func(yield func(Source, error) bool) {
				for n := range c.matches {
					if work++; !yield(Source{fmt.Sprint(n), text}, nil) {
						return
					}
				}
			}
		}
		if f := Read(Source{"a", []byte(c.text)}, Options{Open: open}); work > c.most || !lostLine(f, c.said) {
			t.Errorf("%s: %d reads, want at most %d; problems: %.300v", c.name, work, c.most, f.Problems)
		}
	}
}

func TestMinorProblemsDoNotHideALostLine(t *testing.T) {
	text := strings.Repeat("a \\\n", 3*maxProblems) + strings.Repeat("x", MaxLine+1)
	if f := Read(Source{"a", []byte(text)}, Options{}); !lostLine(f, "longer than") {
		t.Errorf("the long line is not among the %d problems", len(f.Problems))
	}
}

func TestOneLineCostsLinearMemory(t *testing.T) {
	for name, line := range map[string]func(n int) string{
		"undefined names": func(n int) string { return "x " + strings.Repeat("$a ", n) },
		"a list": func(n int) string {
			return "~LST({" + strings.Repeat("a,", n) + "a}," + strings.Repeat("{1}", n) + ") x"
		},
	} {
		cost := func(n int) uint64 {
			var before, after runtime.MemStats
			src := Source{"a", []byte(line(n))}
			runtime.ReadMemStats(&before)
			Read(src, Options{})
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		if small, large := cost(300), cost(3000); large > 25*small {
			t.Errorf("%s: 10 times the input allocates %d bytes instead of %d", name, large, small)
		}
	}
}
