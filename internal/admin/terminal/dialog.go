package terminal

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/api"
)

// maxRunning limits the actions that run at the same time.
const maxRunning = 8

type phase int

const (
	planning phase = iota
	reviewing
	running
	finished
)

// dialog shows the plan of an action, asks for confirmation, and then shows the progress and the result.
type dialog struct {
	session *session
	forms   []url.Values
	choices []action.Choice
	job     *job
	cancel  context.CancelFunc // of the request for the plan
	phase   phase

	focus   string // the ID of a control
	edited  bool   // a choice was typed into since the plan was made
	reason  string
	typed   map[string]string // by phrase
	top     int               // the first visible line
	follows bool              // the view follows the end of the progress
}

// control is something in the dialog that can have the focus.
type control struct {
	id     string
	choice *action.Choice
	phrase string // that the user must type
}

// IDs of the controls that are neither a choice nor a phrase.
const (
	reasonField   = "reason"
	cancelButton  = "cancel"
	confirmButton = "confirm"
)

// ask opens the dialog of an action. Several forms are the same action on several services.
func (m *model) ask(forms []url.Values) tea.Cmd {
	f, a := m.frame(), actionOf(forms[0])
	why := f.blocked()
	if why == "" && m.Role != "" && !a.Op.Role.Allows(m.Role) {
		why = sentence(a.Op.Role.Missing("your credential", m.Role))
	}
	if why != "" {
		m.say(warn, why)
		return nil
	}
	d := &dialog{session: m.session, focus: cancelButton}
	for _, form := range forms {
		d.forms = append(d.forms, maps.Clone(form))
	}
	if len(forms) == 1 {
		d.choices = a.Choices(f.st, d.forms[0], f.Now.In(f.Zone))
	} else { // each service moves to its own standby
		d.choices = a.Choices(nil, url.Values{}, f.Now.In(f.Zone))
	}
	if a.Takes("when") {
		d.choices = append(d.choices, action.Choice{Name: "when", Label: "Restore point", Chosen: forms[0].Get("when")})
		if a.Op == api.OpRewindTo.Operation { // it has no default
			d.focus = "choice when"
		}
	}
	m.dialog = d
	return d.plan(m)
}

// plan requests the plan for the current choices, and discards any earlier one.
func (d *dialog) plan(m *model) tea.Cmd {
	if d.cancel != nil {
		d.cancel()
	}
	for _, form := range d.forms {
		for _, c := range d.choices {
			form.Set(c.Name, c.Chosen)
		}
	}
	ctx, cancel := context.WithCancel(m.ctx)
	j := newJob(d.session.Backend, m.cfg.Zone, d.forms)
	d.job, d.cancel, d.phase, d.edited, d.typed, d.top, d.follows = j, cancel, planning, false, map[string]string{}, 0, false
	return func() tea.Msg {
		defer cancel()
		j.plan(ctx)
		return update(func(*model) tea.Cmd {
			if d.job != j {
				return nil
			}
			d.phase = reviewing
			if tasks, _ := j.state(); len(tasks) == 1 && !slices.ContainsFunc(d.choices, func(c action.Choice) bool { return c.Name == "checks" }) {
				d.choices = append(d.choices, action.SkipChoice(d.forms[0], tasks[0].refusal)...)
			}
			return nil
		})
	}
}

// ready returns the tasks that can be confirmed.
func (d *dialog) ready() []task {
	if d.phase != reviewing || d.edited {
		return nil
	}
	tasks, _ := d.job.state()
	return slices.DeleteFunc(tasks, func(t task) bool { return t.refusal != nil })
}

// controls returns what can have the focus, in the order of Tab. The confirm button exists only while a valid plan is shown.
func (d *dialog) controls() (out []control) {
	if d.phase >= running {
		return nil
	}
	for i := range d.choices {
		out = append(out, control{id: "choice " + d.choices[i].Name, choice: &d.choices[i]})
	}
	ready := d.ready()
	if len(ready) == 0 {
		return append(out, control{id: cancelButton})
	}
	out = append(out, control{id: reasonField})
	for _, t := range ready {
		for _, phrase := range d.job.action.Confirmation(t.confirmed()).Phrases {
			out = append(out, control{id: "phrase " + phrase, phrase: phrase})
		}
	}
	return append(out, control{id: cancelButton}, control{id: confirmButton})
}

func (d *dialog) press(m *model, k key) tea.Cmd {
	controls := d.controls()
	at := slices.IndexFunc(controls, func(c control) bool { return c.id == d.focus })
	var c control
	if at >= 0 {
		c = controls[at]
	}
	inField := c.id == reasonField || c.phrase != "" || c.choice != nil && c.choice.Values == nil
	switch name := k.name; {
	case name == "esc" || name == "ctrl+c" || !inField && name == "q" || name == "enter" && (c.id == cancelButton || d.phase >= running):
		d.cancel()
		m.dialog = nil
	case name == "enter" && c.id == confirmButton:
		return d.confirm(m, controls)
	case d.phase < running && (name == "tab" || name == "shift+tab" || name == "enter"):
		step := 1
		if name == "shift+tab" {
			step = len(controls) - 1
		}
		d.focus = controls[(at+step+len(controls))%len(controls)].id
		if d.edited {
			d.focus = cancelButton
			return d.plan(m)
		}
	case c.choice != nil && !inField && (name == "left" || name == "right" || name == "space"):
		values, step := c.choice.Values, 1
		if name == "left" {
			step = len(values) - 1
		}
		c.choice.Chosen = values[(slices.Index(values, c.choice.Chosen)+step)%len(values)]
		return d.plan(m)
	case name == "right" && c.id == cancelButton && len(d.ready()) > 0:
		d.focus = confirmButton
	case name == "left" && c.id == confirmButton:
		d.focus = cancelButton
	case inField && !slices.Contains([]string{"up", "down", "pgup", "pgdown"}, name):
		d.typeInto(c, k)
	case name == "y":
		return m.copy(d.command())
	case name == "r" && (d.phase == reviewing || d.phase == finished && d.failed()):
		return d.again(m)
	default:
		f := m.frame()
		text, height := d.text(f), d.textHeight(f)
		if by, ok := distance(name, height, len(text)); ok {
			d.top = max(0, min(d.top+by, len(text)-height))
			d.follows = d.phase >= running && d.top >= len(text)-height
		}
	}
	return nil
}

func (d *dialog) typeInto(c control, k key) {
	switch {
	case c.choice != nil:
		text := edit(c.choice.Chosen, k)
		c.choice.Chosen, d.edited = text, d.edited || text != c.choice.Chosen
	case c.phrase != "":
		d.typed[c.phrase] = edit(d.typed[c.phrase], k)
	default:
		d.reason = edit(d.reason, k)
	}
}

// again makes a new plan. After a run it leaves out what has succeeded.
func (d *dialog) again(m *model) tea.Cmd {
	tasks, _ := d.job.state()
	d.forms = nil
	for _, t := range tasks {
		if !t.ended || t.failed() {
			d.forms = append(d.forms, maps.Clone(t.form))
		}
	}
	m.started = slices.DeleteFunc(m.started, func(other *dialog) bool { return other == d })
	d.focus = cancelButton
	return d.plan(m)
}

func (d *dialog) confirm(m *model, controls []control) tea.Cmd {
	why := m.frame().blocked()
	switch {
	case d.session != m.session:
		why = "This plan is for another cluster. Press Esc, and open that cluster first."
	case m.running() >= maxRunning:
		why = fmt.Sprintf("The console is already running %d actions. Wait for one of them to finish.", maxRunning)
	}
	for _, c := range controls {
		if why == "" && c.phrase != "" && strings.TrimSpace(d.typed[c.phrase]) != c.phrase {
			why, d.focus = fmt.Sprintf("Nothing was changed. Type %q to confirm.", c.phrase), c.id
		}
	}
	if why != "" {
		m.say(warn, why)
		return nil
	}
	d.phase, d.focus, d.follows = running, "", true
	m.started = append(slices.DeleteFunc(m.started, func(other *dialog) bool { return other.phase == finished }), d)
	j, reason := d.job, strings.TrimSpace(d.reason)
	return func() tea.Msg {
		j.run(m.ctx, reason)
		return update(func(m *model) tea.Cmd {
			if d.phase = finished; len(d.forms) > 1 { // the problems are at the top
				d.top, d.follows = 0, false
			}
			d.session.refresh()
			m.started = append(slices.DeleteFunc(m.started, func(other *dialog) bool { return other == d }), d)
			switch {
			case m.dialog == d:
			case d.failed():
				m.say(bad, titleOf(d.forms)+" failed. Press w for details.")
			default:
				m.say(plain, titleOf(d.forms)+" has finished. Press w for details.")
			}
			return nil
		})
	}
}

// failed reports whether a finished job has a task that was confirmed and did not succeed.
func (d *dialog) failed() bool {
	tasks, _ := d.job.state()
	return slices.ContainsFunc(tasks, func(t task) bool { return t.refusal == nil && (!t.ended || t.failed()) })
}

// command returns the equivalent shell commands.
func (d *dialog) command() string {
	tasks, _ := d.job.state()
	var commands []string
	for _, t := range tasks {
		if t.refusal == nil || len(tasks) == 1 {
			command := d.session.Command + " " + d.job.action.Command(t.confirmed())
			if d.reason != "" {
				command += " --reason " + action.Quote(d.reason)
			}
			commands = append(commands, command)
		}
	}
	return strings.Join(commands, " && ")
}

// interrupts reports whether the action stops or discards something.
func (d *dialog) interrupts() bool {
	return d.job.action.Confirmation(d.forms[0]).Level >= api.ConfirmRequired
}
