package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// Remedy is a Command that hanode recommends, in the form in which it is sent. Command.On and Error.Offer build it.
type Remedy struct {
	Command     List[string] `json:"command"`       // the argument list, beginning with "hanode"; a script adds --yes
	Node        string       `json:"node"`          // where to run it; "" in an error: where the refused command ran
	Site        string       `json:"site"`          // the site of that node; "" for a service with one site
	Text        string       `json:"text"`          // what the command does, and what it can lose
	CanLoseData bool         `json:"can_lose_data"` // acknowledged writes may be missing afterwards
	VerifyOff   List[string] `json:"verify_off"`    // members, sites or "arbiter" that must be powered off before the command is run
}

// On returns the command as a remedy that is run on a node.
func (c Command) On(node, site, text string) *Remedy {
	return &Remedy{Command: c.Args(), Node: node, Site: site, Text: text, CanLoseData: c.Harm() >= HarmLoses, VerifyOff: c.VerifiedOff()}
}

// Operation returns the operation and its request. It fails for a remedy that only a newer version knows.
func (r *Remedy) Operation() (Command, error) { return ParseCommand(r.Command) }

// Is reports whether there is a remedy, and it runs one of these operations.
func (r *Remedy) Is(ops ...*Operation) bool {
	if r == nil {
		return false
	}
	c, _ := r.Operation()
	return slices.Contains(ops, c.Op)
}

// Harm returns the worst that the remedy can do.
func (r *Remedy) Harm() Harm {
	if c, err := r.Operation(); err == nil {
		return c.Harm()
	}
	return HarmPermanent
}

// Line is the command as it is typed in a shell. No argument needs quoting.
func (r *Remedy) Line() string { return strings.Join(r.Command, " ") }

// Where is the node on which to run the command, with its site.
func (r *Remedy) Where() string {
	if r.Site == "" {
		return r.Node
	}
	return r.Node + " (" + r.Site + ")"
}

// Sentence is the whole remedy in one line.
func (r *Remedy) Sentence() string { return r.Text + " Run on " + r.Where() + ": " + r.Line() }

// Refusal refuses another command, and recommends this remedy of the status instead.
func (r *Remedy) Refusal(what, why string) *Error {
	return &Error{Code: CodeRefused, What: what, Why: why, Do: r.Sentence(), Remedies: []Remedy{*r}}
}

// Offer adds a remedy to an error. purpose precedes "run COMMAND", as in "to move it now,".
// Do lists the error's own advice first, and then the remedies from the least to the most harmful.
func (e *Error) Offer(purpose string, c Command) *Error {
	if e.advice == nil {
		advice := e.Do
		e.advice = &advice
	}
	e.Remedies = append(e.Remedies, *c.On("", "", purpose))
	slices.SortStableFunc(e.Remedies, func(a, b Remedy) int { return cmp.Compare(a.Harm(), b.Harm()) })
	e.describeRemedies()
	return e
}

// Withdraw removes the offers that would be refused. It leaves those of another member's error alone.
func (e *Error) Withdraw(refused func(Command) bool) {
	if e.advice == nil {
		return
	}
	e.Remedies = slices.DeleteFunc(e.Remedies, func(r Remedy) bool {
		c, err := r.Operation()
		return err != nil || refused(c)
	})
	e.describeRemedies()
}

func (e *Error) describeRemedies() {
	e.Do = *e.advice
	for _, r := range e.Remedies {
		sentence := strings.TrimSpace(r.Text + " run " + r.Line())
		if e.Do != "" {
			sentence = ". " + strings.ToUpper(sentence[:1]) + sentence[1:]
		}
		e.Do += sentence
	}
	e.Do = cmp.Or(e.Do, "see hanode status")
}

// RefusalUntilFenced refuses a command because a node may still use shared resources.
func RefusalUntilFenced(what, why, node string) *Error {
	return Refusal(what, why, "see hanode fence status").
		Offer("if "+node+" cannot be brought back, power it off, and only then", OpFenceConfirm.Command(FenceRequest{Node: node}))
}

// HowToRelink lists the commands that restore the link between two sites, of which own has lost it.
func HowToRelink(own, other string) string {
	return fmt.Sprintf("run %s at %s, then hanode site invite %[2]s at %s, and then the printed hanode site join command at %[2]s",
		OpSiteRemove.Command(SiteRequest{Site: own}), other, own)
}

// Admission returns the refusal that a command would get now, or nil if none is known. A nil Admission knows of none.
type Admission func(context.Context, Command) *Error

// Advise recommends a command in the text of a plan, or says why it would be refused.
func (a Admission) Advise(ctx context.Context, c Command) string {
	if a != nil {
		if refusal := a(ctx, c); refusal != nil {
			return fmt.Sprintf("see hanode status (%s is not possible now: %s)", c.Op.Name, cmp.Or(refusal.Why, refusal.What))
		}
	}
	return "run " + c.String()
}
