package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// button is an order on a page. Whoever may not give it sees why.
type button struct {
	Do    string // the name of its action
	Verb  string
	About string // what it is about, for those who hear the page
	Href  string // of its dialog
	Why   string // it cannot be pressed; "": it can
	Loses bool
	Key   string
}

// Named is the button with its subject in sight, for where several alike stand together.
func (b button) Named() button {
	b.Verb, b.About = words(b.Verb, b.About), ""
	return b
}

// orderKeys are the capital letters that open a dialog.
var orderKeys = map[string]string{"switchover": "S", "failback": "B", "pause": "P", "drain": "D", "restart": "R", "clear": "C", "ack": "A", "incident-ack": "A"}

// localActions work without a quorum.
var localActions = []string{"alert-test", "check-run", "verify", "drill-stop"}

const noQuorum = "the cluster has no quorum"

func (v *view) lacksQuorum() bool { return v.Sight.Status != nil && !v.Sight.Status.Cluster.Quorum }

// button makes one; args are the fields of its form and their values.
func (v *view) button(name string, args ...string) button {
	d := action.All()[name]
	q := url.Values{"do": {name}}
	for i := 0; i+1 < len(args); i += 2 {
		if args[i+1] != "" {
			q.Set(args[i], args[i+1])
		}
	}
	why := v.lacksRole(d.Op.Role)
	if why == "" && v.lacksQuorum() && !slices.Contains(localActions, name) {
		why = noQuorum
	}
	// The dialog, not the button, says when a more recent login is needed.
	return button{Do: name, Verb: d.Verb, About: action.About(q), Href: v.dialogOf(q), Why: why, Loses: d.Confirmation(q).Level >= api.ConfirmRequired, Key: orderKeys[name]}
}

// Button is button for templates.
func (v *view) Button(name string, args ...string) button { return v.button(name, args...) }

func (v *view) dialogOf(form url.Values) string {
	return "/c/" + url.PathEscape(v.Key) + "/order?" + form.Encode()
}

// lacksRole returns why the visitor cannot run operations that require a role, or "".
func (v *view) lacksRole(needs api.Role) string {
	if v.Why == "" && !needs.Allows(v.role) {
		return needs.Missing(v.user(), v.role)
	}
	return v.Why
}

// mayNot returns why the visitor cannot submit a form now, or "".
func (v *view) mayNot(d action.Action, form url.Values) string {
	why := v.lacksRole(d.Op.Role)
	if why == "" && d.Confirmation(form).Level == api.ConfirmTyped && !v.fresh {
		return "this action requires a login within the last " + ui.Span(freshFor) + ". " + v.Visitor.loginHint()
	}
	return why
}

// freshFor is how long a login suffices for orders that take something away for good.
const freshFor = 5 * time.Minute

func (v *view) user() string {
	if v.feed.User != "" {
		return v.feed.User
	}
	return v.Visitor.User
}

// MayNot is why the visitor can order nothing here, for a page to say it once.
func (v *view) MayNot() string { return v.lacksRole(api.RoleOperate) }

// NoActions is MayNot for pages whose actions all need a quorum.
func (v *view) NoActions() string {
	if why := v.MayNot(); why != "" || !v.lacksQuorum() {
		return why
	}
	return noQuorum
}

// askPage is the dialog before an order.
type askPage struct {
	Title, Verb string
	Confirm     api.Confirmation
	Hidden      url.Values
	Choices     []action.Choice // what the person may still decide
	Command     string
	Plan        []ui.Piece
	Gap, Risk   string // in large letters: how long clients would wait, and what may be lost
	Refused     *api.Error
	Diffs       []titledDiff
	Newer       uint64 // the version of the spec that somebody else has applied meanwhile
}

// Loses reports whether the action stops or discards something. Its button is then red.
func (p askPage) Loses() bool { return p.Confirm.Level >= api.ConfirmRequired }

// deedOf finds the order of a form, and the fields that it takes.
func deedOf(sent url.Values) (d action.Action, form url.Values, ok bool) {
	d, ok = action.All()[sent.Get("do")]
	return d, d.Fields(sent), ok
}

// askOrder shows what an order would do. It changes nothing.
func (s *Server) askOrder(w http.ResponseWriter, r *http.Request) {
	if q := r.URL.Query(); q.Get("do") != "apply" { // a link must not bring a spec with it
		s.plan(w, r, q)
		return
	}
	s.missing(w, r, "This action does not exist.")
}

// planTime bounds the wait for a plan: that of a spec asks every node.
const planTime = 30 * time.Second

// plan shows the dialog of an order with its plan.
func (s *Server) plan(w http.ResponseWriter, r *http.Request, sent url.Values) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	d, form, ok := deedOf(sent)
	if !ok {
		s.missing(w, r, "This action does not exist.")
		return
	}
	form.Del("off") // the plan says who has to be off
	p := askPage{Verb: words(d.Verb, form.Get("back")), Choices: d.Choices(v.Sight.Status, form, time.Now().In(v.opts.Zone)), Hidden: form}
	ctx, cancel := context.WithTimeout(r.Context(), planTime)
	defer cancel()
	if why := v.mayNot(d, form); why != "" {
		p.Refused = &api.Error{What: why}
	} else if d.HasPlan() {
		form.Set("seen", decimal(v.feed.lastEvent()))
		p.take(runAction(ctx, d, action.Call{Values: form, Backend: v.feed.As(v.user(), v.role), Order: api.Order{Plan: true}, Zone: s.cfg.Zone}))
		if form.Has("version") {
			p.compareSpecs(ctx, v.feed, form)
		}
		p.Choices = append(p.Choices, action.SkipChoice(form, p.Refused)...)
	}
	p.Title, p.Confirm, p.Command = d.Title(form), d.Confirmation(form), v.feed.Command+" "+d.Command(form)
	for _, c := range p.Choices {
		p.Hidden.Del(c.Name)
	}
	v.still()
	v.Title = p.Title + " · " + v.Name
	s.show(w, http.StatusOK, v, "ask", p)
}

// take puts the cluster's plan, or its refusal, into the dialog.
func (p *askPage) take(out *result, err error) {
	switch {
	case err != nil:
		p.Refused = api.AsError(err)
		p.Plan = problems(p.Refused.Problems)
		return
	case out.Pieces != nil:
		p.Plan = out.Pieces
		return
	case out.Plan == nil: // there is nothing to do: "b leads already"
		p.Refused = &api.Error{What: out.Text}
		return
	}
	plan := out.Plan
	if plan.Base != 0 { // the cluster guards this order itself
		p.Hidden.Set("base", decimal(plan.Base))
		p.Hidden.Del("seen")
	}
	action.Accept(p.Hidden, plan)
	p.Gap = outage(plan)
	all := pieces(func(w io.Writer, o ui.Options) { ui.Plan(w, plan, "", o) })
	for _, piece := range slices.Backward(all) {
		if piece.Table != nil && len(plan.Steps) > 0 { // the steps are the last table of a plan
			dropUnknownTimes(piece.Table, plan.Steps)
			break
		}
	}
	if !plan.Risk.None() { // it moves from the text into a banner
		p.Risk = strings.TrimSpace(ui.RiskText(plan.Risk))
		all = slices.DeleteFunc(all, func(piece ui.Piece) bool { return piece.Text == p.Risk })
	}
	p.Plan = all
}

// outage is the forecast that the dialog shows in large type, or "" if no service is interrupted.
// Older daemons send a constant without a forecast, which is not evidence.
func outage(plan *api.Plan) string {
	switch {
	case len(plan.Forecasts) > 0 && plan.OutageMs > 0:
		return "~" + ui.Span(plan.OutageMs.D())
	case len(plan.Forecasts) > 0 || plan.OutageMs != 0:
		return "unknown"
	}
	return ""
}

// dropUnknownTimes drops the column of times if none is known.
func dropUnknownTimes(t *ui.Table, steps []api.Step) {
	timed := slices.ContainsFunc(steps, func(s api.Step) bool { return s.TookMs > 0 })
	if !timed {
		t.Head = t.Head[:3]
	}
	for i := range t.Rows {
		t.Rows[i] = t.Rows[i][:len(t.Head)]
	}
}

// problems words the faults of a spec, without the lines of source that need a terminal's columns.
func problems(all []api.Diagnostic) []ui.Piece {
	all = slices.Clone(all)
	for i := range all {
		all[i].Source = ""
	}
	return pieces(func(w io.Writer, o ui.Options) { ui.Problems(w, all, o) })
}

// refusal is why the console does not pass an order on; nil: it does.
func (v *view) refusal(d action.Action, form, sent url.Values) *api.Error {
	if why := v.mayNot(d, form); why != "" {
		return api.Denied(why, "")
	}
	for i, want := range d.Confirmation(form).Phrases {
		if got := sent["typed"]; i >= len(got) || strings.TrimSpace(got[i]) != want {
			return api.Refusal("nothing was changed", fmt.Sprintf("you must type %q to confirm", want), "")
		}
	}
	// Plans of volumes have no base, nor do plans of force from older daemons.
	if sent.Has("seen") && number(sent.Get("seen")) != v.feed.lastEvent() {
		return v.worldMoved()
	}
	return nil
}

// worldMoved words the refusal of a plan that is overtaken, with the newest event.
func (v *view) worldMoved() *api.Error {
	e := api.Refusal("nothing was changed", "the state of "+v.Name+" has changed since this plan was made", "")
	if events, _ := v.feed.newest(1, func(*api.Event) bool { return true }); len(events) > 0 {
		e.Why += ". Latest event: " + events[0].Text
	}
	return e
}

// giveOrder gives it, on the state that the person has seen.
func (s *Server) giveOrder(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil || !wholeForm(w, r) {
		return
	}
	d, form, ok := deedOf(r.PostForm)
	if !ok {
		s.missing(w, r, "This action does not exist.")
		return
	}
	o := api.Order{Reason: v.reasonOf(r.PostForm), Base: number(r.PostForm.Get("base"))}
	if d.Confirmation(form).Level <= api.ConfirmPrompt {
		o.Base = v.baseFor(form.Get("service"), o.Base)
	}
	one := running{Title: d.Title(form), Based: o.Base != 0, Who: v.user(), Reason: fmt.Sprintf("%.*s", api.MaxReason, o.Reason), Command: v.feed.Command + " " + d.Command(form)}
	if !form.Has("text") { // the editor is still open behind the dialog
		one.Again = v.dialogOf(form)
	}
	one.Failed = v.refusal(d, form, r.PostForm)
	s.launch(w, v, one, func(ctx context.Context, p api.Progress) (*result, error) {
		return runAction(ctx, d, action.Call{Values: form, Backend: v.feed.As(one.Who, v.role), Order: o, Progress: p, Zone: s.cfg.Zone})
	})
}

// reasonOf returns the reason of a form. It names the visitor if the cluster knows only the console's credential.
func (v *view) reasonOf(form url.Values) string {
	if v.user() != v.Visitor.User && v.Visitor.sso {
		return strings.TrimSuffix("requested by "+v.Visitor.User+": "+form.Get("reason"), ": ")
	}
	return form.Get("reason")
}

// baseFor advances the base of a service's plan past the events that concern only other services, so that a busy cluster does
// not refuse the action. The base of a plan is the number of the next event. The daemon still refuses if a later one has occurred.
func (v *view) baseFor(service string, base uint64) uint64 {
	st := v.Sight.Status
	if base == 0 || st == nil || st.Service(service) == nil {
		return base
	}
	group := st.Service(service).GroupMembers
	since, _ := v.feed.newest(maxEvents, func(e *api.Event) bool { return e.Seq >= base })
	for _, e := range slices.Backward(since) {
		if e.Seq != base || e.Service == service || slices.Contains(group, e.Service) || st.Service(e.Service) == nil || st.Member(e.Service) != nil {
			break
		}
		base++
	}
	return base
}

// launch runs an action in the background and redirects to its page, unless one.Failed says why it is refused. Both are logged.
func (s *Server) launch(w http.ResponseWriter, v *view, one running, run func(context.Context, api.Progress) (*result, error)) {
	audit := s.cfg.Log.With("who", one.Who, "cluster", v.Name, "command", one.Command, "reason", one.Reason)
	if one.Failed == nil {
		no, err := v.feed.orders.give(one, func(ctx context.Context, p api.Progress) (*result, error) {
			defer v.feed.forget()
			return run(ctx, p)
		}, func(r running) {
			took := r.Ended.Sub(r.Began).Round(time.Millisecond).String()
			if r.Failed != nil {
				audit.Warn("action failed", "took", took, "why", r.Failed.Error())
				return
			}
			if r.Parts > 0 {
				audit = audit.With("result", r.Outcome.Text)
			}
			audit.Info("action completed", "took", took, "decision", r.Outcome.Decision)
		})
		if one.Failed = api.AsError(err); err == nil {
			http.Redirect(w, v.request, s.root(v.request)+v.Path("order", strconv.Itoa(no)), http.StatusSeeOther)
			return
		}
	}
	audit.Warn("action refused", "why", one.Failed.Error())
	one.Ended = time.Now()
	s.show(w, http.StatusForbidden, v, "order", orderPage{running: &one})
}

// wholeForm reads a form, or tells the browser that it cannot be read.
func wholeForm(w http.ResponseWriter, r *http.Request) bool {
	err := r.ParseForm()
	if err != nil {
		http.Error(w, "The submitted form is incomplete or larger than "+human.Bytes(maxForm)+".", http.StatusBadRequest)
	}
	return err == nil
}

type orderPage struct {
	*running
	Lines   []string // its steps
	End     []ui.Piece
	For     string
	Picture *picture
	Back    button // takes a spec back
}

// order shows an order that was given: its steps as they happen, and its end.
func (s *Server) order(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	one := v.feed.orders.find(int(number(r.PathValue("no"))))
	if one == nil {
		s.missing(w, r, "The console no longer has the details of this action. See the log.")
		return
	}
	if !api.RoleOperate.Allows(v.role) { // results list files and quote output
		s.show(w, http.StatusForbidden, v, "refused", api.Denied(api.RoleOperate.Missing(v.user(), v.role), ""))
		return
	}
	v.Title = one.Title + " · " + v.Name
	p := orderPage{running: one, For: ui.Span(time.Since(one.Began).Truncate(100 * time.Millisecond))}
	if one.Parts > 0 {
		one.Steps = one.Steps[max(0, len(one.Steps)-bulkPlans):]
	}
	for _, st := range one.Steps {
		p.Lines = append(p.Lines, strings.TrimSpace(ui.Step(st, ui.Options{})))
	}
	switch out := one.Outcome; {
	case one.Failed != nil && one.Failed.Code == api.CodeMoved && one.Based:
		one.Failed = v.worldMoved()
	case one.Failed != nil:
		p.End = problems(one.Failed.Problems)
	case out == nil:
	case out.Pieces != nil:
		p.End = out.Pieces
	default:
		p.End = append(pieces(func(w io.Writer, o ui.Options) { ui.Outcome(w, out.Outcome, o) }), problems(out.Problems)...)
		if out.To != "" {
			p.Picture = v.pictureOf(r.Context(), out.Decision)
		}
		if out.Spec > 1 && out.Decision != "" {
			p.Back = v.revertButton(out.Spec-1, out.Spec)
		}
	}
	s.show(w, http.StatusOK, v, "order", p)
}

// number is a number that a browser has sent; 0 where it is none.
func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0
	}
	return n
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }
