package web

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// A bulk action is the same action for several services, one after the other. The daemon judges each one separately.
var bulkActions = []string{"switchover", "failback", "pause", "resume", "start", "clear", "restart", "stop"}

const (
	// bulkPlans is for how many services the dialog requests a plan. The plan of a move runs checks on its target.
	bulkPlans    = 10
	bulkPlanTime = 10 * time.Second
)

// bulkButtons returns the actions that fit at least one of the services, and a button that fails all of them back if several are away from their preferred node.
func (v *view) bulkButtons(st *api.Status, services []*api.Service) (buttons []button, failBack *button) {
	fits := map[string]int64{}
	for _, sv := range services {
		for _, name := range ui.ServiceActions(st, sv) {
			fits[name]++
		}
	}
	for _, name := range bulkActions {
		if fits[name] > 0 {
			buttons = append(buttons, v.button(name))
		}
	}
	if n := fits["failback"]; n > 1 {
		query := v.request.URL.Query()
		form := url.Values{"do": {"failback"}, "all": {"yes"}, "q": query["q"], "show": query["show"]}
		failBack = &button{Verb: "Fail back " + api.Counted(n, "service"), Href: v.Path("bulk", "plan") + "?" + form.Encode()}
	}
	return buttons, failBack
}

// bulkItem is one service of a bulk action, as it was when the dialog was shown.
type bulkItem struct {
	Service  string
	Epoch    uint64
	From, To string
	Outage   string // from its plan
	Skipped  string // why it is left out
}

// Field is the item as a value of the dialog's form.
func (i bulkItem) Field() string { return fmt.Sprintf("%d %s %s", i.Epoch, i.Service, i.To) }

func parseItem(field string) bulkItem {
	parts := append(strings.Split(field, " "), "", "")
	return bulkItem{Epoch: number(parts[0]), Service: parts[1], To: parts[2]}
}

func (i bulkItem) form(a action.Action, sent url.Values) url.Values {
	return a.Fields(url.Values{"do": sent["do"], "for": sent["for"], "service": {i.Service}, "to": {i.To}})
}

type bulkPage struct {
	Title, Do string
	Loses     bool
	Items     []bulkItem // the first ones, which have a plan
	Unplanned []bulkItem
	Skipped   []bulkItem
	Choices   []action.Choice
	Command   string
	Refused   *api.Error
}

// bulkOf returns the action that a form names. If ok is false, the request has been answered.
func (s *Server) bulkOf(w http.ResponseWriter, r *http.Request) (v *view, a action.Action, ok bool) {
	if v = s.view(w, r, "now"); v == nil || !wholeForm(w, r) {
		return nil, a, false
	}
	v.still()
	if !slices.Contains(bulkActions, r.Form.Get("do")) {
		s.missing(w, r, "This action does not exist for several services.")
		return nil, a, false
	}
	return v, action.All()[r.Form.Get("do")], true
}

// planBulk shows what an action would do to the selected services. It changes nothing.
func (s *Server) planBulk(w http.ResponseWriter, r *http.Request) {
	v, a, ok := s.bulkOf(w, r)
	if !ok {
		return
	}
	do, st := r.Form.Get("do"), v.Sight.Status
	form := url.Values{"do": {do}, "service": {"SERVICE"}}
	p := bulkPage{Title: a.Verb, Do: do, Loses: v.button(do).Loses, Choices: a.Choices(nil, form, time.Now())}
	p.Command = v.feed.Command + " " + a.Command(url.Values{"service": {"SERVICE"}, "for": {"DURATION"}})
	if why := v.MayNot(); why != "" {
		p.Refused = &api.Error{What: why}
		s.show(w, http.StatusOK, v, "bulk", p)
		return
	}
	var items []bulkItem
	selected := matching(st, r.Form)
	if !r.Form.Has("all") {
		selected = slices.DeleteFunc(matching(st, nil), func(sv *api.Service) bool { return !slices.Contains(r.Form["service"], sv.Name) })
	}
	for _, sv := range selected {
		items = append(items, itemOf(st, sv, do))
	}
	slices.SortFunc(items, func(a, b bulkItem) int { return health.CompareNames(a.Service, b.Service) })
	planned := v.planItems(r.Context(), a, form, items)
	for i, item := range items {
		switch {
		case item.Skipped != "":
			p.Skipped = append(p.Skipped, item)
		case i < planned:
			p.Items = append(p.Items, item)
		default:
			p.Unplanned = append(p.Unplanned, item)
		}
	}
	n := int64(len(p.Items) + len(p.Unplanned))
	p.Title = a.Verb + " " + api.Counted(n, "service")
	if v.Title = p.Title + " · " + v.Name; n == 0 {
		p.Title, p.Refused = a.Verb, &api.Error{What: "this action applies to none of the selected services"}
	}
	s.show(w, http.StatusOK, v, "bulk", p)
}

func itemOf(st *api.Status, sv *api.Service, do string) bulkItem {
	item := bulkItem{Service: sv.Name, Epoch: sv.Epoch, From: sv.Active}
	switch {
	case !slices.Contains(ui.ServiceActions(st, sv), do):
		item.Skipped = "the action does not apply in its current state"
	case do == "switchover" && sv.Standby == "":
		item.Skipped = "it has no standby"
	case do == "switchover":
		item.To = sv.Standby // named, so that a service that has moved with its group is not moved back
	case do == "failback":
		item.To = sv.Nodes[0]
	}
	return item
}

// planItems requests the plans of the first items that are not skipped, and returns the index after the last of them.
func (v *view) planItems(ctx context.Context, a action.Action, form url.Values, items []bulkItem) (end int) {
	ctx, cancel := context.WithTimeout(ctx, bulkPlanTime)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	for asked := 0; end < len(items) && asked < bulkPlans; end++ {
		item := &items[end]
		if item.Skipped != "" {
			continue
		}
		asked++
		asking.Go(func() {
			out, err := a.Run(ctx, action.Call{Values: item.form(a, form), Backend: v.feed.As(v.user(), v.role), Order: api.Order{Plan: true}})
			switch {
			case err != nil && ctx.Err() != nil:
				item.Outage = "unknown"
			case err != nil:
				item.Skipped = ui.Clean(strings.TrimSuffix(api.AsError(err).What+": "+api.AsError(err).Why, ": "))
			case out.Plan == nil:
				item.Skipped = ui.Clean(out.Text)
			case !out.Plan.Risk.None():
				item.Skipped = "data may be at risk, so run the action for this service alone"
			default:
				item.Outage = outage(out.Plan)
			}
		})
	}
	return end
}

// runBulk starts the action for the services that the dialog has listed.
func (s *Server) runBulk(w http.ResponseWriter, r *http.Request) {
	v, a, ok := s.bulkOf(w, r)
	if !ok {
		return
	}
	b := &batch{action: a, form: r.Form, feed: v.feed, backend: v.feed.As(v.user(), v.role), order: api.Order{Reason: v.reasonOf(r.Form)}}
	var names []string
	for _, field := range r.PostForm["item"] {
		b.items = append(b.items, parseItem(field))
		names = append(names, b.items[len(b.items)-1].Service)
	}
	one := running{Title: a.Verb + " " + api.Counted(int64(len(names)), "service"), Who: v.user(), Reason: fmt.Sprintf("%.*s", api.MaxReason, b.order.Reason),
		Command: v.feed.Command + " " + a.Command(url.Values{"service": {"SERVICE"}, "for": r.Form["for"]}) + " for " + strings.Join(names, ", "),
		Parts:   len(names), halt: &b.halted}
	if why := v.MayNot(); why != "" {
		one.Failed = api.Denied(why, "")
	} else if len(names) == 0 || len(names) > len(v.Sight.Status.Services) {
		one.Failed = api.Refusal("nothing was changed", "the selection does not match the services of "+v.Name, "reload the page and select the services again")
	}
	s.launch(w, v, one, b.run)
}

// batch is a bulk action that is being run.
type batch struct {
	action  action.Action
	form    url.Values
	items   []bulkItem
	feed    *feed
	backend api.Backend
	order   api.Order
	halted  atomic.Bool // an operator has canceled the rest
}

// run stops at the first failure, because the remaining services would probably fail in the same way.
func (b *batch) run(ctx context.Context, progress api.Progress) (*result, error) {
	var done, skipped int64
	tally := func() string {
		text := fmt.Sprintf("Done for %d of %s.", done, api.Counted(int64(len(b.items)), "service"))
		if skipped > 0 {
			text += fmt.Sprintf(" Skipped %d that had changed since the plan was made.", skipped)
		}
		return text
	}
	for i, item := range b.items {
		if b.halted.Load() {
			return &result{Outcome: &api.Outcome{Text: tally() + " The rest was canceled."}, Incomplete: true}, nil
		}
		text, err := b.runOne(ctx, item)
		if err != nil {
			e := *api.AsError(err)
			e.What = fmt.Sprintf("%s Stopped at %s: %s", tally(), item.Service, e.What)
			return nil, &e
		}
		if text == "" {
			skipped, text = skipped+1, "skipped "+item.Service+", which has changed since the plan was made"
		} else {
			done++
		}
		progress(api.Step{N: i + 1, Of: len(b.items), Text: text})
	}
	return &result{Outcome: &api.Outcome{Text: tally()}, Incomplete: skipped > 0}, nil
}

// runOne returns what was done, or "" if the service has changed since the plan was made.
func (b *batch) runOne(ctx context.Context, item bulkItem) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTime)
	defer cancel()
	changed := func(st *api.Status) bool {
		sv := st.Service(item.Service)
		return sv == nil || sv.Epoch != item.Epoch
	}
	if changed(b.feed.look().Status) {
		return "", nil
	}
	err := b.checkRisk(ctx, item)
	if err == nil {
		var out *action.Result
		if out, err = b.action.Run(ctx, action.Call{Values: item.form(b.action, b.form), Backend: b.backend, Order: b.order}); err == nil {
			return words(item.Service+":", out.Text), nil
		}
	}
	if api.AsError(err).Code == api.CodeRefused { // it may have just moved with the previous service
		if st, statusErr := b.backend.Status(ctx, api.StatusQuery{}); statusErr == nil && changed(st) {
			return "", nil
		}
	}
	return "", err
}

// checkRisk refuses an item whose plan puts data at risk. The dialog has checked only the first items, and that may be long ago.
func (b *batch) checkRisk(ctx context.Context, item bulkItem) error {
	form := item.form(b.action, b.form)
	form.Set("checks", "skip") // the action itself verifies the target
	out, err := b.action.Run(ctx, action.Call{Values: form, Backend: b.backend, Order: api.Order{Plan: true}})
	if err == nil && out.Plan != nil && !out.Plan.Risk.None() {
		return api.Refusal("data may be at risk", out.Plan.Risk.Text, "run the action for "+item.Service+" alone, and review its plan")
	}
	return err
}

// haltBulk cancels the services of a bulk action whose turn has not come yet.
func (s *Server) haltBulk(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "now")
	if v == nil {
		return
	}
	one := v.feed.orders.find(int(number(r.PathValue("no"))))
	switch {
	case one == nil || one.halt == nil:
		s.missing(w, r, "This is not a running action for several services.")
	case !api.RoleOperate.Allows(v.role):
		s.show(w, http.StatusForbidden, v, "refused", api.Denied(api.RoleOperate.Missing(v.user(), v.role), ""))
	default:
		one.halt.Store(true)
		s.cfg.Log.Info("action canceled", "who", v.user(), "cluster", v.Name, "action", one.Title)
		http.Redirect(w, r, s.root(r)+v.Path("order", r.PathValue("no")), http.StatusSeeOther)
	}
}
