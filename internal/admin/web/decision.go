package web

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// seldom is for answers that an event announces when they change.
const seldom = time.Minute

// decisions are all that the log keeps, the newest first; none where the daemon cannot list them.
func (v *view) decisions() []api.Decision {
	all, _ := ask(v.request.Context(), v.feed, "decisions", seldom, func(ctx context.Context, b api.Backend) ([]api.Decision, error) {
		all, err := api.OpDecisions.Get(ctx, b, 0)
		all = slices.Clone(all)
		slices.Reverse(all)
		return all, err
	})
	return all
}

// isMove says whether a decision changed who serves.
func isMove(d *api.Decision) bool { return d.EpochTo > d.EpochFrom || isSiteMove(d) }

func isSiteMove(d *api.Decision) bool { return strings.HasPrefix(d.Kind, "site-") && d.To != "" }

type decisionLine struct{ ID, Href, Clock, Title, Sentence string }

// decisionLines lists the newest n decisions that pass.
func (v *view) decisionLines(n int, pass func(*api.Decision) bool) (out []decisionLine) {
	for _, d := range v.decisions() {
		if len(out) < n && pass(&d) {
			out = append(out, decisionLine{d.ID, "/c/" + v.Key + "/decision/" + d.ID, v.Clock(d.At), ui.DecisionTitle(&d), ui.Clean(d.Sentence)})
		}
	}
	return out
}

// explain is one decision; nil: the log does not keep it, or does not answer.
func (v *view) explain(ctx context.Context, id string) *api.Decision {
	if !strings.HasPrefix(id, "D-") {
		return nil
	}
	x, err := ask(ctx, v.feed, "explain "+id, slowly/2, func(ctx context.Context, b api.Backend) (*api.Explanation, error) {
		return api.OpExplain.Get(ctx, b, id)
	})
	if err != nil {
		return nil
	}
	if x.Decision != nil && isSiteMove(x.Decision) {
		return withStart(x.Decision, v.explain(ctx, startAfter(x.Decision, v.decisions())))
	}
	return x.Decision
}

func (v *view) pictureOf(ctx context.Context, id string) *picture {
	return draw(v.explain(ctx, id), 0)
}

type decisionPage struct {
	*api.Decision
	Headline, Title, Clock, Measured string
	Picture                          *picture
	Older, Newer                     string        // the decisions around it
	Previous                         string        // the same service's move before it
	Other                            *api.Decision // that it is compared with
	OtherPicture                     *picture
}

func (s *Server) decision(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "log")
	if v == nil {
		return
	}
	id := strings.ToUpper(r.PathValue("id"))
	d := v.explain(r.Context(), id)
	if d == nil {
		s.missing(w, r, fmt.Sprintf("Decision %.20s is not in the log of %s, or the cluster is not responding.", id, v.Name))
		return
	}
	v.Title, v.Facts = d.ID+" "+d.Kind+" · "+v.Name, d
	p := decisionPage{Decision: d, Headline: decisionHeadline(d), Title: ui.DecisionTitle(d), Clock: v.Clock(d.At), Picture: draw(d, 0)}
	if p.Picture != nil && p.Picture.Sketches != nil && r.URL.Query().Get("format") == "svg" {
		s.download(w, r, p.Picture)
		return
	}
	if st := v.Sight.Status; st != nil {
		if sv := st.Service(d.Service); sv != nil && ui.MoveOf(st, sv) != nil && sv.LastMove.Decision == d.ID {
			p.Measured = ui.MoveOf(st, sv).Measured
		}
	}
	p.findNeighbours(v.decisions())
	if p.Other = v.explain(r.Context(), r.URL.Query().Get("with")); p.Other != nil {
		both := max(tell(d).end, tell(p.Other).end)
		p.Picture, p.OtherPicture = draw(d, both), draw(p.Other, both)
	}
	s.show(w, http.StatusOK, v, "decision", p)
}

// decisionHeadline names a move and its service in a few words. Other decisions have only their sentence.
func decisionHeadline(d *api.Decision) string {
	if d.Service == "" || d.Kind == "" || d.To == "" || d.To == api.NoMember {
		return d.Sentence
	}
	text := strings.ToUpper(d.Kind[:1]) + strings.ReplaceAll(d.Kind[1:], "-", " ") + " of " + d.Service
	if d.From == "" || d.From == api.NoMember || d.From == d.To {
		return text + " on " + d.To
	}
	return text + " from " + d.From + " to " + d.To
}

func (p *decisionPage) findNeighbours(newestFirst []api.Decision) {
	i := slices.IndexFunc(newestFirst, func(d api.Decision) bool { return d.ID == p.ID })
	if i < 0 {
		return
	}
	if i > 0 {
		p.Newer = newestFirst[i-1].ID
	}
	for _, d := range slices.Backward(newestFirst[i+1:]) {
		if p.Older = d.ID; d.Service == p.Service && isMove(&d) {
			p.Previous = d.ID
		}
	}
}

// download sends a picture as a file of its own, with its moments and its styles in it.
func (s *Server) download(w http.ResponseWriter, r *http.Request, p *picture) {
	const lineHeight = 20
	rows := map[int]momentRow{}
	y := p.Sketches[0].H + lineHeight
	for _, row := range p.Rows {
		rows[y] = row
		y += lineHeight
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" class="picture file" viewBox="-10 -10 %d %d"><style><![CDATA[%s]]></style>`,
		p.Sketches[0].W+20, y+10, assets[strings.TrimPrefix(assetNames["console.css"], "/static/")])
	if err := templates().ExecuteTemplate(&b, "picture-file", map[string]any{"Picture": p, "Rows": rows}); err != nil {
		s.failed(w, err)
		return
	}
	b.WriteString("</svg>")
	w.Header().Set("Content-Type", "image/svg+xml")
	w.Header().Set("Content-Disposition", "attachment")
	deliver(w, r, http.StatusOK, b.Bytes())
}
