package lab

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// page is one section of a document, from its heading to the next one.
type page struct {
	file, title, text string
}

// step is one thing that a page has its reader do: type a command on one machine or on several, or write a file.
type step struct {
	on    []string // whose prompts stand before the command; nil: a file
	line  string   // what is typed, without the remark behind it; or the name of the file
	shown string   // what the page shows below; or what is in the file
}

var (
	headingRE = regexp.MustCompile(`^#{1,6} (.+)$`)
	promptRE  = regexp.MustCompile(`^((?:[a-z]+[#$] )+) *(\S.*)$`)
	remarkRE  = regexp.MustCompile(`\s{2,}#(\s.*)?$`)
	fileRE    = regexp.MustCompile("`([^` ]+\\.hcl)`")
)

// pagesOf cuts a document at its headings. What stands between fences is no heading.
func pagesOf(t *testing.T, file string) []page {
	t.Helper()
	b, err := os.ReadFile(file)
	must(t, err)
	out, fenced := []page{{file: file}}, false
	for _, l := range strings.Split(string(b), "\n") {
		if strings.HasPrefix(l, "```") {
			fenced = !fenced
		}
		if m := headingRE.FindStringSubmatch(l); m != nil && !fenced {
			out = append(out, page{file: file, title: m[1]})
			continue
		}
		out[len(out)-1].text += l + "\n"
	}
	return out
}

func readPage(t *testing.T, file, title string) page {
	t.Helper()
	for _, p := range pagesOf(t, file) {
		if p.title == title {
			return p
		}
	}
	t.Fatalf("%s has no page %q", file, title)
	return page{}
}

// pageWith returns the first section of a file that shows a command with the given prefix.
func pageWith(t *testing.T, file, command string) page {
	t.Helper()
	for _, p := range pagesOf(t, file) {
		for _, c := range p.commands() {
			if strings.HasPrefix(c, command) {
				return p
			}
		}
	}
	t.Fatalf("%s does not show %q", file, command)
	return page{}
}

// steps are those of the page's blocks, in their order. A file has the name that the text last gave before it.
func (p page) steps() []step {
	var out []step
	name, fence, screen := "", "", false
	for _, l := range strings.Split(p.text, "\n") {
		switch {
		case fence != "" && strings.HasPrefix(l, "```"):
			fence = ""
		case fence == "hcl":
			out[len(out)-1].shown += l + "\n"
		case fence != "":
		case strings.HasPrefix(l, "```"):
			if fence = strings.TrimPrefix(l, "```") + " "; fence == "hcl " {
				fence = "hcl"
				out = append(out, step{line: name})
			}
		case strings.HasPrefix(l, "    "):
			l = l[4:]
			if m := promptRE.FindStringSubmatch(l); m != nil {
				s := step{line: remarkRE.ReplaceAllString(m[2], "")}
				for _, on := range strings.Fields(m[1]) {
					s.on = append(s.on, on[:len(on)-1])
				}
				out, screen = append(out, s), true
			} else if screen {
				out[len(out)-1].shown += l + "\n"
			} else {
				out = append(out, step{shown: l}) // a screen of nobody: TestEveryBlockIsTried complains
			}
		case l != "":
			screen = false
			if m := fileRE.FindAllStringSubmatch(l, -1); m != nil {
				name = m[len(m)-1][1]
			}
		}
	}
	return out
}

// commands are the lines that the page's blocks have typed.
func (p page) commands() []string {
	var out []string
	for _, s := range p.steps() {
		if s.on != nil {
			out = append(out, s.line)
		}
	}
	return out
}

// has says whether the page has a command, in a block or between back-quotes.
func (p page) has(line string) bool {
	for _, c := range p.commands() {
		if c == line {
			return true
		}
	}
	return strings.Contains(p.text, "`"+line+"`")
}

// likeShown says what a page shows and a screen does not have: each line of the page, and each part between dots (…), has to stand on the screen with the same
// words. Numbers, times, where lines break, who leads and how well this machine's clock is kept may differ.
func likeShown(shown, screen string) (missing string) {
	screen = wordsOf(screen)
	for _, l := range strings.Split(shown, "\n") {
		for _, part := range regexp.MustCompile(`…|\.\.\.`).Split(l, -1) {
			if part = wordsOf(part); part != "" && !strings.Contains(screen, part) {
				return part
			}
		}
	}
	return ""
}

var (
	widthRE = regexp.MustCompile(`(?m) (ok|-|[+-]?\d+ ms) +([0-9.]+)$`) // clock and version of a member
)

func wordsOf(s string) string {
	s = leaderRE.ReplaceAllString(widthRE.ReplaceAllString(s, " #"), "")
	return strings.TrimSpace(spaceRE.ReplaceAllString(numberRE.ReplaceAllString(s, "#"), " "))
}

func TestAScreenThatIsNotLikeThePageIsSeen(t *testing.T) {
	const screen = "shop  PROTECTED  quorum 3/3 (leader b)  profile fast\n\na  node  default  up  12 ms  1/1 up  0.9 ms  +612 ms  0.2.0\nweb  active  a  b ready  4  21 s  b takes\n   over by itself\n"
	for page, missing := range map[string]string{
		"shop  PROTECTED  quorum 3/3 (leader a)\n…\na    node     default  up     0 ms   1/1 up  0.3 ms     ok     0.1.0\nweb      active  a  b ready  2  2 s  b takes over by itself": "",
		"web  active  b": "web active b",
		"shop  DEGRADED": "shop DEGRADED",
	} {
		if got := likeShown(page, screen); got != missing {
			t.Errorf("%q is missing, want %q", got, missing)
		}
	}
}
