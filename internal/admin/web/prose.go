package web

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// phrase is a part of a sentence: plain text, a command that can be copied, or a link.
type phrase struct {
	Text    string
	Command bool
	Href    string
}

// subcommands are the words that can follow "hanode" in a command, as opposed to a sentence such as "hanode retries".
var subcommands = sync.OnceValue(func() []string {
	names := []string{"decline", "try", "web"}
	for _, op := range api.Operations() {
		first, _, _ := strings.Cut(op.Name, " ")
		names = append(names, first)
	}
	return names
})

// proseWords end a command in a sentence. The empty word is a run of spaces, which separates a command from its comment.
var proseWords = append(strings.Fields("after again and are as at because before but by first for from has if in instead is lists now of on once or shows so that then there to until when which will with"), "")

var recordID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^(D-\d+|I-\d{8}-[0-9A-Z-]+)$`) })

// phrasesOf finds the commands in a text, and the decisions and incidents if the key of their cluster is given. It only affects how the text is displayed.
func phrasesOf(cluster, text string) (out []phrase) {
	add := func(plain string) {
		if n := len(out) - 1; n >= 0 && !out[n].Command && out[n].Href == "" {
			out[n].Text += plain
		} else if plain != "" {
			out = append(out, phrase{Text: plain})
		}
	}
	words := strings.Split(ui.Clean(text), " ")
	for len(words) > 0 {
		n := commandLength(words)
		whole := strings.Join(words[:max(n, 1)], " ")
		core := strings.TrimRight(whole, ".,;:)")
		switch id := strings.TrimPrefix(core, "("); {
		case n > 0:
			out = append(out, phrase{Text: core, Command: true})
		case cluster != "" && recordID().MatchString(id):
			add(strings.TrimSuffix(core, id))
			page := map[byte]string{'D': "/decision/", 'I': "/incidents/"}[id[0]]
			out = append(out, phrase{Text: id, Href: "/c/" + url.PathEscape(cluster) + page + id})
		default:
			add(core)
		}
		if end := whole[len(core):]; n != len(words) || end != "." { // a final period could wrap onto a line of its own
			add(end)
		}
		if words = words[max(n, 1):]; len(words) > 0 {
			add(" ")
		}
	}
	return out
}

// commandLength returns the number of words of the command with which words begins, or 0.
func commandLength(words []string) int {
	bare := func(word string) string { return strings.TrimRight(word, ".,;:)") }
	if len(words) < 2 || words[0] != "systemctl" && words[0] != "journalctl" && (words[0] != "hanode" || !slices.Contains(subcommands(), bare(words[1]))) {
		return 0
	}
	n := 2
	for n < len(words) && bare(words[n-1]) == words[n-1] && !slices.Contains(proseWords, bare(words[n])) && !strings.HasPrefix(words[n], "(") {
		n++
	}
	return n
}

// Phrases is phrasesOf for the cluster of this page.
func (v *view) Phrases(text string) []phrase { return phrasesOf(v.Key, text) }
