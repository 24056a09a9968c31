package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// orderFlags are the flags of every command that changes something.
type orderFlags struct {
	yes        bool
	plan       bool
	base       uint64
	timeout    time.Duration
	reason     string
	discard    []string
	skipVerify bool
	cmd        *cobra.Command
}

func (f *orderFlags) register(cmd *cobra.Command, timeout time.Duration) {
	f.cmd = cmd
	fl := cmd.Flags()
	fl.BoolVar(&f.yes, "yes", false, "do not prompt for confirmation")
	fl.BoolVar(&f.plan, "plan", false, "show the steps, the expected duration and the risk without changing anything")
	fl.DurationVar(&f.timeout, "timeout", timeout, "stop waiting after this time; the operation may still complete")
	fl.StringVar(&f.reason, "reason", "", "reason to record in the event log")
}

// registerBase is for orders whose plan names the state that it rests on.
func (f *orderFlags) registerBase(cmd *cobra.Command) {
	cmd.Flags().Uint64Var(&f.base, "base", 0, "refuse if the cluster state has changed since --plan printed this number")
}

// registerDiscard is for commands that can give up data that exists nowhere else.
func (f *orderFlags) registerDiscard(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&f.discard, "discard", nil, "accept the loss of data of this `SERVICE` that no remaining replica is known to have")
}

// given repeats those of the named flags that the user set, for the command that a plan suggests.
func (f *orderFlags) given(names ...string) string {
	out := ""
	for _, name := range names {
		flag := f.cmd.Flags().Lookup(name)
		if flag == nil || !flag.Changed {
			continue
		}
		switch v := flag.Value.(type) {
		case pflag.SliceValue:
			values := v.GetSlice()
			if len(values) == 0 {
				values = []string{""}
			}
			for _, value := range values {
				out += " --" + name + " " + shellWord(value)
			}
		default:
			if flag.Value.Type() != "bool" {
				out += " --" + name + " " + shellWord(flag.Value.String())
			} else if flag.Value.String() == "true" {
				out += " --" + name
			}
		}
	}
	return out
}

// takesBase reports whether a suggested command accepts --base.
func (f *orderFlags) takesBase(command string) bool {
	if f.cmd == nil || command == "" {
		return true
	}
	cmd, _, err := f.cmd.Root().Find(strings.Fields(command)[1:])
	return err != nil || cmd.Flags().Lookup("base") != nil
}

func (f *orderFlags) order() api.Order {
	return api.Order{Reason: f.reason, Base: f.base, Discard: f.discard, SkipVerify: f.skipVerify}
}

// order is one changing request.
type order struct {
	flags   orderFlags
	what    string                   // completes "Really ...?"
	command string                   // that carries the plan out; without --base
	words   func(*api.Plan) []string // what the user types in addition to the operation's phrases
	do      request
	accept  func(*api.Plan) // told which plan was agreed to
	next    []string        // where the daemon says nothing

	explicitBase bool // only --base sets the base; confirming the plan at the prompt does not
}

// request is an operation with its arguments.
type request struct {
	confirmation func(api.Order) api.Confirmation
	call         func(context.Context, api.Order, api.Progress) (*api.Outcome, error)
}

// withOrder is a pointer to a request that embeds api.Order.
type withOrder[R any] interface {
	*R
	Set(api.Order)
}

// send makes a request that goes to the daemon as it is.
func send[R any, P withOrder[R]](e *env, op api.Op[R, *api.Outcome], req P) request {
	return sendWith(op, req, func(ctx context.Context, o api.Order, p api.Progress) (*api.Outcome, error) {
		b, hangUp := e.daemon()
		defer hangUp()
		req.Set(o)
		return op.Call(ctx, b, *req, p)
	})
}

// sendWith makes a request for a command that calls the operation itself.
func sendWith[R any, P withOrder[R]](op api.Op[R, *api.Outcome], req P, call func(context.Context, api.Order, api.Progress) (*api.Outcome, error)) request {
	return request{call: call, confirmation: func(o api.Order) api.Confirmation {
		req.Set(o)
		return op.Confirmation(*req)
	}}
}

// readTimeout is for commands that change nothing.
const readTimeout = 10 * time.Second

// ask runs a read-only operation without parameters.
func ask[R, A any](ctx context.Context, e *env, op api.Op[R, A]) (A, error) {
	var none R
	return askWith(ctx, e, func(b api.Backend, ctx context.Context) (A, error) { return op.Get(ctx, b, none) })
}

// askWith connects to the daemon for a read-only request.
func askWith[A any](ctx context.Context, e *env, what func(api.Backend, context.Context) (A, error)) (A, error) {
	b, hangUp := e.daemon()
	defer hangUp()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return what(b, ctx)
}

// carryOut plans, asks, carries out, and prints.
func (e *env) carryOut(ctx context.Context, o order) error {
	ctx, cancel := context.WithTimeout(ctx, o.flags.timeout)
	defer cancel()
	if o.flags.plan {
		return e.showPlan(ctx, o)
	}
	req := o.flags.order()
	if c := o.do.confirmation(req); e.mustConfirm(c, o.flags.yes) {
		base, err := e.agree(ctx, o, c)
		if err != nil {
			return err
		}
		if req.Base == 0 && !o.explicitBase {
			req.Base = base
		}
	}
	last, tell := "", e.Progress()
	out, err := o.do.call(ctx, req, func(s api.Step) {
		last = s.Text
		tell(s)
	})
	if err != nil {
		return timedOut(err, o, last)
	}
	if len(out.Next) == 0 {
		out.Next = o.next
		if out.Token != nil {
			out.Next = []string{joinLine(out.Token)}
		}
	}
	return e.Print(out, func(w io.Writer) {
		ui.Outcome(w, out, e.Screen())
		if out.Token != nil {
			fmt.Fprintln(w, out.Token.Token)
		}
		ui.Problems(e.Stderr, out.Problems, e.Side())
		e.Next(out.Next...)
	})
}

func (e *env) showPlan(ctx context.Context, o order) error {
	p, err := e.plan(ctx, o)
	if err != nil {
		return err
	}
	if o.command != "" && o.words != nil {
		// At a terminal, the prompt asks about the parties that the user has not named.
		off := o.flags.given("i-have-verified-off")
		if !e.Interactive && len(p.VerifiedOff) > 0 {
			off = " --i-have-verified-off=" + strings.Join(p.VerifiedOff, ",")
		}
		o.command += off
	}
	for _, service := range p.Discard {
		if !slices.Contains(o.flags.discard, service) {
			o.command = "" // it would be refused; the plan's note says what to do
			break
		}
		o.command += " --discard " + service
	}
	shown := *p
	if !o.flags.takesBase(o.command) {
		shown.Base = 0
	}
	if p.Base == 0 && len(p.Steps)+len(p.Changes) == 0 && p.Risk == api.NoReplicaAffected { // nothing to do
		o.command = ""
	}
	return e.Print(p, func(w io.Writer) { ui.Plan(w, &shown, o.command, e.Screen()) })
}

func (e *env) plan(ctx context.Context, o order) (*api.Plan, error) {
	req := o.flags.order()
	req.Plan = true
	last := ""
	out, err := o.do.call(ctx, req, func(s api.Step) { last = " (last step: " + s.Text + ")" })
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, &api.Error{Code: api.CodeTimeout, What: "timed out after " + o.flags.timeout.String(),
			Why: "the plan was not ready, and nothing was changed" + last, Do: "check hanode status, or repeat the command with a longer --timeout"}
	}
	if err != nil {
		return nil, err
	}
	if out.Plan == nil && out.Text != "" && out.Decision == "" { // "b is already the leader"
		p := &api.Plan{Order: "nothing to do: " + out.Text, Risk: api.NoReplicaAffected}
		p.MarkUnknownTimes()
		return p, nil
	}
	if out.Plan == nil {
		return nil, api.Errorf(api.CodeFailed, "the daemon did not return a plan; compare the client and daemon versions with hanode version")
	}
	return out.Plan, nil
}

// agree lets a person see the plan and agree to it, and returns the state that it rests on.
func (e *env) agree(ctx context.Context, o order, c api.Confirmation) (uint64, error) {
	p, err := e.plan(ctx, o)
	if !e.Interactive {
		var wrong *api.Error
		if errors.As(err, &wrong) && (wrong.Code == api.CodeInvalid || wrong.Code == api.CodeNotFound) {
			return 0, err // a wrong file or name is told first: to agree to it would be in vain
		}
		return 0, e.MustAgree(false, o.what)
	}
	if err != nil {
		return 0, err
	}
	ui.Plan(e.Stderr, p, "", e.Side())
	for _, service := range p.Discard {
		if !slices.Contains(o.flags.discard, service) {
			return 0, api.Refusal("nothing was changed", service+" could lose data", "follow the note above, or repeat the command with --discard "+service)
		}
	}
	if o.accept != nil {
		o.accept(p)
	}
	if o.words != nil {
		c.Phrases = append(slices.Clone(c.Phrases), o.words(p)...)
	}
	return p.Base, e.confirm(c, o.what)
}

// mustConfirm reports whether a request needs a confirmation that --yes has not given.
func (e *env) mustConfirm(c api.Confirmation, yes bool) bool {
	return !yes && (c.Level >= api.ConfirmRequired || c.Level == api.ConfirmPrompt && e.Interactive)
}

// confirm asks the user to confirm what. Without a terminal it fails and asks for --yes.
func (e *env) confirm(c api.Confirmation, what string) error {
	if c.Level != api.ConfirmTyped || !e.Interactive {
		return e.MustAgree(false, what)
	}
	for _, phrase := range c.Phrases {
		ok, err := e.AskToType(phrase)
		if err != nil {
			return err
		}
		if !ok {
			return cli.NotDone()
		}
	}
	return nil
}

// declareOff adds to the parties that a request names as off those that its plan needs beside them.
// It returns what the person types for these.
func declareOff(p *api.Plan, named *api.List[string]) (words []string) {
	for _, party := range p.VerifiedOff {
		if !slices.Contains(*named, party) {
			words, *named = append(words, api.OffPhrase(party)), append(*named, party)
		}
	}
	return words
}

// timedOut adds to a time-out that the order may go on, and how far it was: last is the last step that was told.
func timedOut(err error, o order, last string) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	why := "the operation was submitted and may still complete"
	if last != "" {
		why += " (last step: " + last + ")"
	}
	return &api.Error{Code: api.CodeTimeout, What: "timed out after " + o.flags.timeout.String(), Why: why, Do: "follow its progress with hanode events -f or hanode status"}
}
