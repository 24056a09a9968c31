package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// maxInput limits a text field, in bytes.
const maxInput = api.MaxReason

// edit applies a key to the text of a field. The cursor is always at the end.
func edit(text string, k key) string {
	switch k.name {
	case "backspace", "ctrl+h":
		r := []rune(text)
		return string(r[:max(0, len(r)-1)])
	case "ctrl+u":
		return ""
	case "ctrl+w":
		return text[:strings.LastIndex(strings.TrimRight(text, " "), " ")+1]
	}
	if len(text)+len(k.text) > maxInput {
		return text
	}
	return text + ui.Clean(k.text)
}

// typing shows the end of a text field that has the focus.
func (p pen) typing(text string, n int) string {
	if over := width(text) - (n - 1); over > 0 {
		text = ansi.TruncateLeft(text, over+1, "…")
	}
	return text + p.paint(selected, " ")
}

// prompt is a text field in the last line.
type prompt struct {
	label, text string
	offers      []string // completions
	recalled    int      // how far back in the history the text is

	changed func(string)
	submit  func(string) tea.Cmd
}

func filterPrompt(p *page) *prompt {
	return &prompt{label: "Filter: ", text: p.filter, changed: func(text string) { p.filter, p.cursor, p.top = strings.TrimSpace(text), "", 0 }}
}

func (p *prompt) press(m *model, k key) tea.Cmd {
	p.offers = nil
	switch isCommand := p.submit != nil; {
	case k.name == "enter":
		if m.prompt = nil; isCommand {
			return p.submit(p.text)
		}
	case k.name == "esc" || k.name == "ctrl+c":
		m.prompt, p.text = nil, ""
	case k.name == "tab" && isCommand:
		return p.complete(m)
	case k.name == "up" && isCommand && p.recalled < len(m.history):
		p.recalled++
		p.text = m.history[len(m.history)-p.recalled]
	case k.name == "down" && isCommand && p.recalled > 1:
		p.recalled--
		p.text = m.history[len(m.history)-p.recalled]
	default:
		p.text = edit(p.text, k)
	}
	if p.changed != nil {
		p.changed(p.text)
	}
	return nil
}

func (p *prompt) lines(f *frame) []string {
	return append(f.limit(f.wrap(plain, strings.Join(p.offers, " ")), 5), f.paint(strong, p.label)+f.typing(p.text, f.Width-width(p.label)))
}

// commandPrompt asks for a command. It works without a quorum or a daemon, because recovery needs that.
func (m *model) commandPrompt() *prompt {
	if m.cfg.ReadOnly {
		m.say(warn, "Commands are disabled, because the console was started with --read-only.")
		return nil
	}
	return &prompt{label: "hanode ", submit: func(line string) tea.Cmd {
		if line = strings.TrimPrefix(strings.TrimSpace(line), "hanode "); line == "" {
			return nil
		}
		m.history = append(m.history[max(0, len(m.history)-maxHistory+1):], line)
		return m.execute(line)
	}}
}

const maxHistory = 100

// execute leaves the screen and runs a command with the terminal, so that its prompts and its editor work as usual.
func (m *model) execute(line string) tea.Cmd {
	s := m.session
	cmd := s.command(m.ctx, "/bin/sh", "-c", `"$0" `+line, m.cfg.Program)
	return tea.Exec(&foreground{cmd, line}, func(err error) tea.Msg {
		return update(func(m *model) tea.Cmd {
			if err != nil {
				m.say(bad, "Cannot run the command: "+err.Error())
			}
			s.refresh()
			return nil
		})
	})
}

// foreground is a command whose output stays on the screen until the user has read it.
type foreground struct {
	cmd  *exec.Cmd
	line string
}

func (c *foreground) SetStdin(r io.Reader)  { c.cmd.Stdin = r }
func (c *foreground) SetStdout(w io.Writer) { c.cmd.Stdout = w }
func (c *foreground) SetStderr(w io.Writer) { c.cmd.Stderr = w }

func (c *foreground) Run() error {
	fmt.Fprintf(c.cmd.Stdout, "\n$ hanode %s\n", c.line)
	var exit *exec.ExitError
	if err := c.cmd.Run(); errors.As(err, &exit) {
		fmt.Fprintf(c.cmd.Stdout, "\n(%v)", exit)
	} else if err != nil {
		return err
	}
	fmt.Fprint(c.cmd.Stdout, "\nPress Enter to return to the console.")
	_, _ = bufio.NewReader(c.cmd.Stdin).ReadString('\n') // the end of the input also returns
	return nil
}

// complete asks the command line for completions, as a shell does.
func (p *prompt) complete(m *model) tea.Cmd {
	text, s := p.text, m.session
	start := strings.LastIndex(text, " ") + 1
	return func() tea.Msg {
		ctx, cancel := context.WithTimeout(m.ctx, 3*time.Second)
		defer cancel()
		out, _ := s.command(ctx, m.cfg.Program, slices.Concat([]string{"__complete"}, strings.Fields(text[:start]), []string{text[start:]})...).Output() // a failure offers nothing
		var offers []string
		for line := range strings.Lines(string(out)) {
			if offer, _, _ := strings.Cut(strings.TrimSpace(line), "\t"); offer != "" && offer[0] != ':' && strings.HasPrefix(offer, text[start:]) {
				offers = append(offers, ui.Clean(offer))
			}
		}
		return update(func(*model) tea.Cmd {
			switch {
			case p.text != text || len(offers) == 0:
			case len(offers) == 1:
				p.text = text[:start] + offers[0] + " "
			default:
				p.text, p.offers = text[:start]+commonPrefix(offers), offers
			}
			return nil
		})
	}
}

func commonPrefix(words []string) string {
	prefix := []rune(words[0])
	for _, w := range words {
		for !strings.HasPrefix(w, string(prefix)) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return string(prefix)
}
