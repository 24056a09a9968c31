package keepalived

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/hanode/hanode/internal/test/tier"
)

// shape writes a tree in one line: a block is its words and what it holds in brackets.
func shape(list []*Statement) string {
	var out []string
	for _, s := range list {
		t := strings.Join(s.Words, "|")
		if s.IsBlock {
			t += "[" + shape(s.Block) + "]"
		}
		out = append(out, t)
	}
	return strings.Join(out, " ")
}

func read(text string, o Options) (string, []string) {
	f := Read(Source{Name: "a.conf", Text: []byte(text)}, o)
	var said []string
	for _, p := range f.Problems {
		said = append(said, fmt.Sprintf("%d: %s", p.At.Line, p.What))
	}
	return shape(f.Statements), said
}

// Each line was given to keepalived 2.2.7, which named the first word as it read it.
func TestLinesAreReadAsKeepalivedReadsThem(t *testing.T) {
	const before = "$A=1\n$Q=q w\n$E=\n"
	for text, want := range map[string]string{
		`k1"b c"d`: "k1|b c|d", `k2'b c'd`: "k2'b|c'd", `k3\ x`: `k3\|x`, "k4$A": "k41", "k5${A}y": "k51y", `k6"$A"`: "k6|$A", `"k7 ${Q} z"`: "k7 q w z",
		"k8$A,": "k81,", `k9\#x`: "k9#x", `"k10 # x" y`: "k10 # x|y", "'k11 # x' y": "'k11", "k13$Az": "k13$Az", `k14\x41\101b`: `k14\x41\101b`, "k15$E x": "k15|x",
		"@a k18": "", "@^a k19": "k19", " @^a   k20": "k20", "@b k20": "k20", "~SEQ(N, 1, 2) k21$N": "k211 k212", "~SEQ(N, 2) k22${N}x": "k221x k222x",
		"~SEQ(M, 3, 1) k23${M}x": "k233x k232x k231x", "~SEQx(M, 9, 11) k24${M}x": "k249x k24ax k24bx", "~LST(L, u,v ) k25${L}x": "k25ux k25vx",
		"~LST({L, O}, {1,2}, {3, 4}) k26${L}x${O}": "k261x2 k263x4", "k28${_HASH}": "k28#", "k29${_INSTANCE}": "k29b",
		"$M= \\\n k30 \\\n # remark \\\n k31\n$M\nx $M": "k30 k31 x|k30 k31", "k34!x": "k34", "$B = 7\nk35$B": "$B|=|7 k35$B", "$C=$A$A\nk36${C}x": "k36$A$Ax",
		"$D=10.${N}.1\n$N=5\n${D}\n$N=6\n${D}": "10.5.1 10.6.1", "$IF=@b\n$IF k37": "k37", "$IF=@c\n$IF k37": "",
		"a {b} c": "a[b] c", "a\n{\nb c\n}": "a[b|c]", `a "{" {` + "\n}": "a|{[]", "a { b { c } }": "a[b[c]]", "\ta\tb\t": "a|b", "a b\r\nc\r\n": "a|b c",
		"@b $X= \\\n y\n$X": "y", "@c $X= \\\n y\nz": "z", "${_PWD}/x": "/etc/keepalived/x",
	} {
		if got, said := read(before+text, Options{ID: "b"}); got != want || len(said) > 0 {
			t.Errorf("%q is read as %q %q, want %q", text, got, said, want)
		}
	}
}

func TestAProgramHasItsArgumentsWithinTheQuotes(t *testing.T) {
	for text, want := range map[string][]string{
		`script "/usr/bin/killall -0 haproxy"`:           {"/usr/bin/killall", "-0", "haproxy"},
		`script "/bin/sh -c 'pidof nginx || exit 1'"`:    {"/bin/sh", "-c", "pidof nginx || exit 1"},
		`script /usr/bin/killall -0 haproxy`:             {"/usr/bin/killall", "rest:", "-0", "haproxy"},
		`notify_master "/etc/n.sh a\\ b \x41\102\cA." u`: {"/etc/n.sh", "a b", "AB\x01.", "rest:", "u"},
		`notify "/etc/n.sh 'a\\'b'"`:                     {"/etc/n.sh", "a'b"},
		`script`:                                         nil,
	} {
		f := Read(Source{Text: []byte(text)}, Options{})
		_, argv, rest := f.Statements[0].Command()
		if len(rest) > 0 {
			argv = append(append(argv, "rest:"), rest...)
		}
		if !slices.Equal(argv, want) {
			t.Errorf("%s is %q, want %q", text, argv, want)
		}
	}
}

func TestWhatCannotBeReadIsNamedWithItsLineAndTheRestIsRead(t *testing.T) {
	deep := strings.Repeat("a {\n", MaxDepth+2) + strings.Repeat("}\n", MaxDepth+2) + "z"
	for _, c := range []struct{ text, want, said string }{
		{"a {\nb\n\nvrrp_instance V {\nc\n}\n", "a[b] vrrp_instance|V[c]", "4: vrrp_instance starts inside the block of a (line 1), which has no closing }"},
		{"a\n}\nb", "a b", "2: this } has no matching {"},
		{"\n{\na }", "a", "2: this { does not follow a keyword; 3: this } has no matching {"},
		{"a {\nb", "a[b]", "1: this a has no closing }"},
		{"a \"b\nc", "a|b c", "1: a closing quote is missing"},
		{"a \\\nb", "a b", "1: this line ends with \\, but keepalived does not join it with the next line"},
		{"~SEQ(N) x\na", "a", "1: cannot parse this sequence"},
		{"~SEQ(N, 1, 0, 3) x\na", "a", "1: this sequence has no start and end values"},
		{"include x.conf\na", "a", "1: x.conf was not read"},
		{"include\ninclude a b", "include", "2: include has 2 arguments"},
		{deep, strings.Repeat("a[", MaxDepth) + "a" + strings.Repeat("]", MaxDepth) + " z", fmt.Sprintf("%d: blocks are nested more than %d levels deep, and the deeper ones were not read", MaxDepth+1, MaxDepth)},
		{"a {{ x }} {\nb ${Y:-1} \"${Z}\"\n}", "a|?[b|?|${Z}]", "1: this line has a template variable that was not filled in; 2: this line has a template variable that was not filled in"},
		{"a\x00b", "", "1: this is not a text file"},
		{"a\u00a0b\n# \u00a0", "a|b", "1: this line contains non-breaking spaces, which keepalived does not treat as white space"},
	} {
		if got, said := read(c.text, Options{}); got != c.want || strings.Join(said, "; ") != c.said {
			t.Errorf("%.60q is read as %q, %q, want %q, %q", c.text, got, said, c.want, c.said)
		}
	}
}

func TestFilesOfOtherSystemsAreReadAsTheyWereMeant(t *testing.T) {
	const text = "a \"é\" {\n  b\n}\n"
	wide := func(first uint16, big bool) string {
		var b []byte
		for _, u := range append([]uint16{first}, utf16.Encode([]rune(text))...) {
			if big {
				b = append(b, byte(u>>8), byte(u))
			} else {
				b = append(b, byte(u), byte(u>>8))
			}
		}
		return string(b)
	}
	for name, c := range map[string]struct{ text, said string }{
		"Windows": {strings.ReplaceAll(text, "\n", "\r\n"), ""}, "Latin-1": {strings.ReplaceAll(text, "é", "\xe9"), ""},
		"old Macs": {strings.ReplaceAll(text, "\n", "\r"), "CR line endings"}, "byte order mark": {"\ufeff" + text, "byte order mark"},
		"UTF-16": {wide(0xfeff, false), "UTF-16"}, "UTF-16, big end first": {wide(0xfeff, true), "UTF-16"},
	} {
		got, said := read(c.text, Options{})
		if got != "a|é[b]" || (c.said == "") != (len(said) == 0) || !strings.Contains(strings.Join(said, ""), c.said) {
			t.Errorf("%s: %q, %q", name, got, said)
		}
	}
}

func TestIncludedFilesStandInTheirPlace(t *testing.T) {
	open := lazily(func(from, pattern string) ([]Source, error) {
		switch pattern {
		case "conf.d/*.conf":
			return []Source{{"conf.d/1.conf", []byte("b {\ninclude more")}, {"conf.d/2.conf", []byte("}\n$X=9\nc")}}, nil
		case "more":
			return []Source{{from + "+", []byte("d")}}, nil
		case "self":
			return []Source{{"self", []byte("x\ninclude self\ninclude self")}}, nil
		}
		return nil, errors.New("there is none")
	})
	if got, said := read("a\nincludea conf.d/*.conf\ne$X", Options{Open: open}); got != "a b[d] c e9" || len(said) > 0 {
		t.Errorf("%q, %q", got, said)
	}
	if got, said := read("include nothing\na", Options{Open: open}); got != "a" || len(said) != 1 || said[0] != "1: cannot read nothing: there is none" {
		t.Errorf("%q, %q", got, said)
	}
	if _, said := read("include self", Options{Open: open}); len(said) == 0 {
		t.Error("a file that includes itself is not told")
	}
}

// What grows without end is refused quickly, and told.
func TestTheSizeOfWhatIsReadIsBounded(t *testing.T) {
	bomb := "$A0=xxxxxxxxxx\n"
	for i := range 30 {
		bomb += fmt.Sprintf("$A%d=${A%d}${A%d}\n", i+1, i, i)
	}
	for name, text := range map[string]string{
		"doubling": bomb + "${A30}", "growing": "$A=x ${A} \n${A}", "a long sequence": "~SEQ(A, 1, 2000000000) x",
		"sequences of sequences": "~SEQ(A, 1, 9999) ~SEQ(B, 1, 9999) ~SEQ(C, 1, 9999) x", "lines of lines": "$A= \\\n x \\\n $A \\\n $A\n$A",
		"a large file": strings.Repeat("x\n", MaxFile/2+1),
	} {
		began := time.Now()
		if _, said := read(text, Options{}); len(said) == 0 {
			t.Errorf("%s: nothing was said", name)
		}
		tier.AtMost(t, name, time.Since(began), 5*time.Second)
	}
}
