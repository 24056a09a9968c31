package terminal

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// driver runs the model without a terminal, on a clock that the test advances.
type driver struct {
	*testing.T
	m     *model
	clock time.Time
	hold  bool      // requests stay unanswered, as if the daemon hung
	held  []tea.Cmd // until release
	quit  bool
}

func local(t *testing.T, b api.Backend) Cluster {
	return Cluster{Name: "this node", Backend: b, Command: "hanode", StateDir: t.TempDir()}
}

func start(t *testing.T, clusters ...Cluster) *driver {
	d := &driver{T: t, clock: apitest.Epoch0, m: newModel(t.Context(), Config{Clusters: clusters, Color: true, Zone: time.UTC})}
	d.m.now = func() time.Time { return d.clock }
	d.send(nil)
	return d
}

func (d *driver) send(msg tea.Msg) {
	_, cmd := d.m.Update(msg)
	d.run(cmd)
}

func (d *driver) run(cmd tea.Cmd) {
	switch {
	case cmd == nil:
		return
	case d.hold:
		d.held = append(d.held, cmd)
		return
	}
	switch msg := cmd().(type) {
	case tea.BatchMsg:
		for _, c := range msg {
			d.run(c)
		}
	case tea.QuitMsg:
		d.quit = true
	default:
		d.send(msg)
	}
}

func (d *driver) release() {
	held := d.held
	d.hold, d.held = false, nil
	for _, cmd := range held {
		d.run(cmd)
	}
}

func (d *driver) wait(by time.Duration) {
	d.clock = d.clock.Add(by)
	d.send(nil)
}

var namedKeys = map[string]rune{"enter": tea.KeyEnter, "esc": tea.KeyEscape, "tab": tea.KeyTab, "left": tea.KeyLeft, "right": tea.KeyRight, "up": tea.KeyUp,
	"down": tea.KeyDown, "pgdown": tea.KeyPgDown, "backspace": tea.KeyBackspace}

// press sends named keys, and types any other text.
func (d *driver) press(keys ...string) {
	for _, k := range keys {
		if code, ok := namedKeys[k]; ok {
			d.send(tea.KeyPressMsg{Code: code})
		} else if k == "shift+tab" {
			d.send(tea.KeyPressMsg{Code: tea.KeyTab, Mod: tea.ModShift})
		} else {
			for _, r := range k {
				d.send(tea.KeyPressMsg{Code: r, Text: string(r)})
			}
		}
	}
}

// raw returns the screen with its colors. It fails if the screen does not fit the terminal.
func (d *driver) raw() string {
	d.Helper()
	lines := d.m.screen()
	screen := strings.Join(lines, "\n")
	if len(lines) > d.m.height || strings.Count(screen, "\n") >= max(len(lines), 1) || slices.ContainsFunc(lines, func(l string) bool { return width(l) > d.m.width }) {
		d.Fatalf("the screen does not fit %d x %d:\n%s", d.m.width, d.m.height, screen)
	}
	return screen
}

func (d *driver) screen() string { return ansi.Strip(d.raw()) }

// text is the screen as one line, so that a sentence is found wherever it wraps.
func (d *driver) text() string { return strings.Join(strings.Fields(d.screen()), " ") }

func (d *driver) sees(texts ...string) {
	d.Helper()
	for _, want := range texts {
		if !strings.Contains(d.text(), want) {
			d.Fatalf("%q is not on the screen:\n%s", want, d.screen())
		}
	}
	if testing.Verbose() {
		d.Logf("\n%s", d.screen())
	}
}

func (d *driver) seesNo(texts ...string) {
	d.Helper()
	for _, unwanted := range texts {
		if strings.Contains(d.text(), unwanted) {
			d.Fatalf("%q is on the screen:\n%s", unwanted, d.screen())
		}
	}
}

func (d *driver) hasGreen() bool { return strings.Contains(d.raw(), "\x1b["+sgr[good]+"m") }

// choose opens an action from the menu.
func (d *driver) choose(title string) {
	d.Helper()
	d.press("M", "/", title, "enter", "enter")
}

func (d *driver) ran(f *apitest.Fake, want ...string) {
	d.Helper()
	if !slices.EqualFunc(f.Orders, want, strings.HasPrefix) {
		d.Fatalf("the daemon ran %q, want %q:\n%s", f.Orders, want, d.screen())
	}
}

const (
	longA = "frankfurt-production-database-01-rack-seventeen"
	longB = "frankfurt-production-database-02-rack-seventeen"
)

func longService(i int) string { return fmt.Sprintf("customer-portal-frontend-europe-%03d", i) }

// large is a cluster with long host names and n services.
func large(n int) *apitest.Fake {
	f := apitest.New()
	f.Do(func(s *api.Status) {
		s.Node, s.Members[0].Name, s.Members[1].Name = longA, longA, longB
		v := s.Services[0]
		v.Active, v.Standby, v.Nodes, v.InSync, v.IfActiveFails = longA, longB, []string{longA, longB}, []string{longA, longB}, api.TakesOver(longB)
		s.Services = nil
		for i := range n {
			v.Name = longService(i)
			s.Services = append(s.Services, v)
		}
	})
	return f
}

// baseless is a daemon whose plans for force have no base, as the real daemon's do.
type baseless struct{ *apitest.Fake }

func (b baseless) Handlers() api.Handlers {
	h := b.Fake.Handlers()
	api.OpForce.Bind(h, b.Force)
	return h
}

func (b baseless) Force(ctx context.Context, r api.ForceRequest, p api.Progress) (*api.Outcome, error) {
	out, err := b.Fake.Force(ctx, r, p)
	if err == nil && out.Plan != nil {
		out.Plan.Base, out.Plan.VerifiedOff = 0, []string{"a"}
	}
	return out, err
}
