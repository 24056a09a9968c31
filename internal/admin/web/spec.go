package web

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// unixLines undoes what browsers do to the ends of lines.
func unixLines(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

type specPage struct {
	*api.SpecText
	Log    []api.SpecChange // the newest first
	Lines  []string
	With   uint64 // the version that it is compared with; 0: none
	Diff   []diffLine
	Newest bool
	May    string
	Back   button
}

// diffLine is a line of a difference; its first character says what it is.
type diffLine struct{ Class, Text string }

func specText(ctx context.Context, f *feed, version uint64) (*api.SpecText, error) {
	return ask(ctx, f, fmt.Sprint("spec ", version), slowly/5, func(ctx context.Context, b api.Backend) (*api.SpecText, error) {
		text, err := api.OpSpec.Get(ctx, b, version)
		if version == 0 && err != nil && api.AsError(err).Code == api.CodeNotFound {
			return &api.SpecText{}, nil // a new cluster has none
		}
		return text, err
	})
}

func (s *Server) spec(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "spec")
	if v == nil {
		return
	}
	v.Title = "Spec · " + v.Name
	version, with := number(r.URL.Query().Get("version")), number(r.URL.Query().Get("with"))
	text, err := specText(r.Context(), v.feed, version)
	if err != nil {
		s.show(w, http.StatusOK, v, "refused", api.AsError(err))
		return
	}
	v.Facts = text
	p := specPage{SpecText: text, Newest: true, May: v.MayNot()}
	log, _ := ask(r.Context(), v.feed, "versions", slowly/5, func(ctx context.Context, b api.Backend) ([]api.SpecChange, error) {
		return api.OpSpecLog.Get(ctx, b, api.None{})
	}) // the text stands there without it
	for i := len(log) - 1; i >= 0; i-- {
		p.Log = append(p.Log, log[i])
		p.Newest = p.Newest && log[i].Version <= text.Version
	}
	if !p.Newest {
		p.Back = v.revertButton(text.Version, p.Log[0].Version)
	}
	if with != 0 {
		old, err := specText(r.Context(), v.feed, with)
		if err != nil {
			s.show(w, http.StatusOK, v, "refused", api.AsError(err))
			return
		}
		p.With, p.Diff = with, diff(old, text)
	} else {
		p.Lines = strings.Split(strings.TrimSuffix(ui.CleanLines(text.Text), "\n"), "\n")
	}
	s.show(w, http.StatusOK, v, "spec", p)
}

func diff(old, text *api.SpecText) (out []diffLine) {
	var b bytes.Buffer
	if !ui.Diff(&b, versionName(old), old.Text, versionName(text), text.Text, ui.Options{}) {
		return []diffLine{{"", "No differences."}}
	}
	for l := range strings.Lines(b.String()) {
		out = append(out, diffLine{map[byte]string{'-': "gone", '+': "new", '@': "place"}[l[0]], strings.TrimSuffix(l, "\n")})
	}
	return out
}

func versionName(t *api.SpecText) string {
	if t.Version == 0 {
		return "your version"
	}
	return fmt.Sprint("version ", t.Version)
}

func (v *view) revertButton(back, inForce uint64) button {
	return v.button("revert", "back", decimal(back), "version", decimal(inForce)).Named()
}

type titledDiff struct {
	Title string
	Lines []diffLine
}

// compareSpecs shows how the text changes. In a conflict it shows the other person's change too.
// The plan stands without a difference that cannot be had.
func (p *askPage) compareSpecs(ctx context.Context, f *feed, form url.Values) {
	base, err := specText(ctx, f, number(form.Get("version")))
	mine := &api.SpecText{Text: form.Get("text")}
	if err == nil && form.Has("back") {
		mine, err = specText(ctx, f, number(form.Get("back")))
	}
	if err != nil || base.Version == 0 || len(mine.Text) > api.MaxRequest {
		return
	}
	p.Diffs = []titledDiff{{"Your changes", diff(base, mine)}}
	if p.Refused == nil || p.Refused.Code != api.CodeMoved || form.Has("back") {
		return
	}
	if theirs, err := api.OpSpec.Get(ctx, f.As("", ""), 0); err == nil {
		p.Newer = theirs.Version
		p.Diffs = append(p.Diffs, titledDiff{"Changes by " + theirs.By, diff(base, theirs)})
		p.Refused = &api.Error{What: fmt.Sprintf("%s applied version %d while you were editing", theirs.By, theirs.Version),
			Why: "Your version is still in the editor. Merge their changes into it, or applying it will undo them."}
	}
}

type editPage struct {
	Version uint64
	Text    string
	Marks   []mark
	Why     string
}

// mark is what the parser says of a line.
type mark struct {
	Line, Column int
	ui.Word
	Do string
}

func (s *Server) editSpec(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "spec")
	if v == nil {
		return
	}
	v.still()
	v.Title = "Edit the spec · " + v.Name
	text, err := specText(r.Context(), v.feed, number(r.URL.Query().Get("version")))
	if err != nil {
		s.show(w, http.StatusOK, v, "refused", api.AsError(err))
		return
	}
	newest, err := specText(r.Context(), v.feed, 0) // an old text is put in the place of the newest
	if err != nil {
		s.show(w, http.StatusOK, v, "refused", api.AsError(err))
		return
	}
	s.show(w, http.StatusOK, v, "edit", editPage{Version: newest.Version, Text: text.Text, Marks: s.marks(text.Text), Why: v.lacksRole(api.OpApply.Role)})
}

func (s *Server) marks(text string) (out []mark) {
	if s.cfg.CheckSpec == nil {
		return nil
	}
	for _, d := range s.cfg.CheckSpec(action.SpecFile, []byte(text)) {
		m := mark{Line: d.Line, Column: d.Column, Word: ui.Word{Text: ui.Clean(d.Text), Tone: "bad"}, Do: ui.Clean(d.Do)}
		if d.Severity == "warning" {
			m.Tone = "warn"
		}
		if out = append(out, m); len(out) == 50 {
			break
		}
	}
	return out
}

// checkSpec is asked while somebody types.
func (s *Server) checkSpec(w http.ResponseWriter, r *http.Request) {
	if wholeForm(w, r) {
		s.bare(w, r, http.StatusOK, "marks", s.marks(unixLines(r.PostFormValue("text"))))
	}
}

// planSpec shows what a text would change, in the dialog of all orders.
func (s *Server) planSpec(w http.ResponseWriter, r *http.Request) {
	if wholeForm(w, r) {
		r.PostForm.Set("do", "apply")
		r.PostForm.Set("text", unixLines(r.PostForm.Get("text")))
		s.plan(w, r, r.PostForm)
	}
}
