package terminal

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// shortcut is the capital letter that opens an action. Actions without one are in the menu.
type shortcut struct{ key, action string }

var shortcuts = []shortcut{
	{"S", "switchover"}, {"S", "site-switchover"}, {"B", "failback"}, {"B", "site-failback"}, {"P", "pause"}, {"P", "resume"}, {"P", "check-pause"}, {"P", "check-resume"},
	{"R", "restart"}, {"R", "check-run"}, {"C", "clear"}, {"D", "drain"}, {"U", "undrain"}, {"A", "incident-ack"}, {"A", "ack"},
}

// blocked returns why no action is possible now, or "".
func (f *frame) blocked() string {
	switch {
	case f.m.cfg.ReadOnly:
		return "Actions are disabled, because the console was started with --read-only."
	case !f.current:
		return "Actions are disabled until the cluster responds."
	case !f.st.Cluster.Quorum:
		return "Actions are disabled without a quorum. To run a recovery command, press : and type it."
	}
	return ""
}

// bindings returns the keys of a page: Enter, then the actions, then the rest.
func (f *frame) bindings(o options) []binding {
	all := o.bulk
	for i := 0; !o.marking && i < len(o.actions); i++ {
		all = append(all, o.actions[i:i+1])
	}
	if len(all) == 0 || f.blocked() != "" {
		return o.keys
	}
	var out []binding
	if len(o.keys) > 0 && o.keys[0].key == "enter" {
		out, o.keys = append(out, o.keys[0]), o.keys[1:]
	}
	out = append(out, binding{"M", "actions", func() tea.Cmd { return f.m.open(menuPage(all)) }})
	for _, forms := range all {
		if key := shortcutOf(forms[0]); key != "" && !slices.ContainsFunc(out, func(b binding) bool { return b.key == key }) {
			out = append(out, binding{key, strings.ToLower(actionOf(forms[0]).Verb), func() tea.Cmd { return f.m.ask(forms) }})
		}
	}
	return append(out, o.keys...)
}

func actionOf(form url.Values) action.Action { return action.All()[form.Get("do")] }

func shortcutOf(form url.Values) string {
	if i := slices.IndexFunc(shortcuts, func(s shortcut) bool { return s.action == form.Get("do") }); i >= 0 {
		return shortcuts[i].key
	}
	return ""
}

// titleOf names an action on one or several objects.
func titleOf(forms []url.Values) string {
	if len(forms) > 1 {
		return actionOf(forms[0]).Verb + " " + api.Counted(int64(len(forms)), "service")
	}
	return actionOf(forms[0]).Title(forms[0])
}

// menuPage lists actions.
func menuPage(all [][]url.Values) *page {
	return &page{title: "Actions", draw: func(f *frame, _ *page) content {
		c := content{columns: []column{{title: "ACTION", least: 20, cut: cutMiddle}, {title: "ROLE"}}, details: 2}
		for i, forms := range all {
			a := actionOf(forms[0])
			c.rows = append(c.rows, row{id: fmt.Sprint(i), cells: []ui.Word{word(titleOf(forms)), word(string(a.Op.Role))},
				detail: func() []string { return f.wrap(plain, "hanode "+a.Command(forms[0])) },
				options: func() options {
					return options{keys: []binding{{"enter", "show the plan", func() tea.Cmd {
						f.m.stack = f.m.stack[:len(f.m.stack)-1]
						return f.m.ask(forms)
					}}}}
				}})
		}
		return c
	}}
}

// helpPage lists the keys of the page from which it was opened, and the keys that work everywhere.
func helpPage(keys []binding) *page {
	return &page{title: "Keys", offline: true, draw: func(f *frame, _ *page) content {
		var own, common []string
		for _, b := range keys {
			own = append(own, fmt.Sprintf("%-6s %s", keyLabel(b.key), b.label))
		}
		for _, k := range [][2]string{
			{"j k", "move (also arrows)"}, {"PgDn", "next screen (also PgUp)"}, {"g G", "first, last"}, {"1-8", "open a tab (also Tab)"}, {"0", "list the clusters"},
			{"/", "filter"}, {":", "run a hanode command"}, {"y", "copy the page's command"}, {"w", "show the latest action"}, {"Esc", "back"}, {"Ctrl-L", "redraw"}, {"q", "quit"},
		} {
			common = append(common, fmt.Sprintf("%-6s %s", k[0], k[1]))
		}
		half := min(f.Width/2, 40) - 1
		text := []string{pad(f.paint(strong, "On this page"), half) + f.paint(strong, "Everywhere")}
		n := max(len(own), len(common))
		own, common = fill(own, n), fill(common, n)
		for i := range n {
			text = append(text, pad(cutEnd(own[i], half-1), half)+common[i])
		}
		return content{text: slices.Concat(text, []string{""}, f.wrap(plain, "Capital letters open a dialog with a plan. Nothing changes until you confirm it. "+f.blocked()))}
	}}
}

// link is a key that opens a page.
func (f *frame) link(key, label string, to func() *page) binding {
	return binding{key, label, func() tea.Cmd { return f.m.open(to()) }}
}
