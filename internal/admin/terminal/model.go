package terminal

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"
	"unicode"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/ui"
)

// model is the state of the console. Only Update changes it.
type model struct {
	ctx           context.Context
	cfg           Config
	now           func() time.Time
	width, height int

	sessions []*session
	*session       // the cluster on the screen
	clusters *page // the list of all of them

	dialog  *dialog
	started []*dialog // actions that are running, and the latest that has finished
	prompt  *prompt
	history []string // of typed commands
	notice  ui.Word  // shown in the last line until the next key
	leaving bool     // the user has been warned that quitting abandons a running action
}

func newModel(ctx context.Context, cfg Config) *model {
	m := &model{ctx: ctx, cfg: cfg, now: time.Now, width: 80, height: 24, clusters: clustersPage()}
	for _, c := range cfg.Clusters {
		m.sessions = append(m.sessions, newSession(c))
	}
	m.session = m.sessions[0]
	return m
}

type tick struct{}

// Init starts the first requests.
func (m *model) Init() tea.Cmd { return func() tea.Msg { return tick{} } }

// Update handles a key, a timer or a response.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var cmd tea.Cmd
	switch msg := msg.(type) {
	case tick:
		cmd = tea.Tick(tickEvery, func(time.Time) tea.Msg { return tick{} })
	case update:
		cmd = msg(m)
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case tea.PasteMsg: // pasted text is never interpreted as keys
		cmd = m.input(key{text: ui.Clean(msg.Content)})
	case tea.KeyPressMsg:
		cmd = m.pressKey(msg)
	}
	return m, tea.Batch(cmd, m.poll())
}

// poll starts the requests that are due for what is on the screen.
func (m *model) poll() tea.Cmd {
	var cmds []tea.Cmd
	for _, s := range m.sessions {
		if s == m.session || m.page() == m.clusters {
			cmds = append(cmds, s.status.poll(m, s.Backend))
			if s.status.value == nil && s.failure(m.now()) != nil {
				cmds = append(cmds, s.saved.poll(m, nil))
			}
		}
	}
	if p := m.page(); !p.frozen() {
		cmds = append(cmds, p.source.poll(m, m.Backend))
	}
	return tea.Batch(cmds...)
}

// key is a key that was pressed, or pasted text.
type key struct {
	name string // "j", "enter", "ctrl+c"; "" for pasted text
	text string // what it inserts in a text field
}

// pressKey undoes what a slow link does to Esc: if the next key arrives with it, the two look like one key with Alt.
func (m *model) pressKey(msg tea.KeyPressMsg) tea.Cmd {
	var first tea.Cmd
	if msg.Mod.Contains(tea.ModAlt) {
		first = m.press(key{name: "esc"})
		msg.Mod &^= tea.ModAlt
		if r := cmp.Or(msg.ShiftedCode, msg.Code); msg.Mod&^tea.ModShift == 0 && r < unicode.MaxRune && unicode.IsPrint(r) {
			msg.Text = string(r)
		}
	}
	return tea.Batch(first, m.press(key{name: msg.String(), text: msg.Text}))
}

func (m *model) press(k key) tea.Cmd {
	m.notice = ui.Word{}
	leaving := m.leaving
	m.leaving = false
	switch {
	case k.name == "ctrl+l":
		return tea.ClearScreen
	case k.name == "ctrl+z":
		return tea.Suspend
	case m.dialog != nil || m.prompt != nil:
		return m.input(k)
	case k.name == "q" || k.name == "ctrl+c":
		if n := m.running(); n > 0 && !leaving {
			m.leaving = true
			m.say(warn, "An action is running, and quitting may interrupt it. Press q again to quit.")
			return nil
		}
		return tea.Quit
	}
	return m.navigate(k.name)
}

// input sends a key to the prompt or the dialog, if one is open.
func (m *model) input(k key) tea.Cmd {
	switch {
	case m.tooSmall() && k.name != "esc" && k.name != "ctrl+c": // nothing can be confirmed unseen
	case m.prompt != nil:
		return m.prompt.press(m, k)
	case m.dialog != nil:
		return m.dialog.press(m, k)
	}
	return nil
}

func (m *model) navigate(name string) tea.Cmd {
	f, p := m.frame(), m.page()
	body := f.body(p)
	if p.move(name, body) {
		return nil
	}
	if i := slices.IndexFunc(body.keys, func(b binding) bool { return b.key == name }); i >= 0 {
		return body.keys[i].run()
	}
	switch name {
	case "1", "2", "3", "4", "5", "6", "7", "8":
		m.showTab(int(name[0] - '1'))
	case "tab":
		m.showTab((slices.Index(m.tabs, m.stack[0]) + 1) % len(m.tabs))
	case "shift+tab":
		m.showTab((max(slices.Index(m.tabs, m.stack[0]), 0) + len(m.tabs) - 1) % len(m.tabs))
	case "0":
		m.stack = []*page{m.clusters}
	case "esc", "backspace":
		m.back()
	case "/":
		m.prompt = filterPrompt(p)
	case ":":
		m.prompt = m.commandPrompt()
	case "?":
		m.open(helpPage(body.keys))
	case "y":
		if p.command != "" {
			return m.copy(m.Command + " " + p.command)
		}
	case "w":
		if len(m.started) > 0 {
			m.dialog = m.started[len(m.started)-1]
		}
	default:
		m.explainKey(f, name)
	}
	return nil
}

// explainKey says why a key that usually opens an action does nothing now.
func (m *model) explainKey(f *frame, name string) {
	if name != "M" && !slices.ContainsFunc(shortcuts, func(s shortcut) bool { return s.key == name }) {
		return
	}
	why := f.blocked()
	if why == "" {
		why = fmt.Sprintf("%s does not apply here. Press ? to list the keys.", name)
	}
	m.say(warn, why)
}

func (m *model) showTab(i int) { m.stack = []*page{m.tabs[i]} }

// maxDepth limits how many pages Esc can go back through.
const maxDepth = 20

func (m *model) open(p *page) tea.Cmd {
	if len(m.stack) == maxDepth {
		m.stack = slices.Delete(m.stack, 1, 2)
	}
	m.stack = append(m.stack, p)
	return nil
}

// back undoes the marks, then the filter, and then closes the page.
func (m *model) back() {
	switch p := m.page(); {
	case len(p.marked) > 0:
		p.marked = nil
	case p.filter != "":
		p.filter = ""
	case len(m.stack) > 1:
		m.stack = m.stack[:len(m.stack)-1]
	default:
		m.showTab(0)
	}
}

func (m *model) say(tone, text string) { m.notice = ui.Word{Text: text, Tone: tone} }

// copy sends text to the terminal's clipboard. It also shows the text, because many terminals ignore the request.
func (m *model) copy(text string) tea.Cmd {
	m.say(plain, "Copied: "+text)
	return tea.SetClipboard(text)
}

// refresh repeats the requests for the screen now, because something has changed.
func (s *session) refresh() {
	s.status.urgent = true
	for _, p := range slices.Concat(s.tabs, s.stack) {
		p.urgent = true
	}
}

func (m *model) running() (n int) {
	for _, d := range m.started {
		if d.phase == running {
			n++
		}
	}
	return n
}

// form builds the form of an action from its name and pairs of fields and values.
func form(name string, fields ...string) url.Values {
	f := url.Values{"do": {name}}
	for i := 0; i+1 < len(fields); i += 2 {
		if fields[i+1] != "" {
			f.Set(fields[i], fields[i+1])
		}
	}
	return f
}
