package api

import "reflect"

// Level says how the CLI and the console confirm an operation. The daemon never asks for confirmation.
type Level int

const (
	ConfirmNone     Level = iota // harmless, or easily undone
	ConfirmPrompt                // a user reviews the plan and confirms; a script is not asked
	ConfirmRequired              // something stops or is lost, so a script must pass --yes
	ConfirmTyped                 // irreversible: like ConfirmRequired, but a user types what is affected
)

func (l Level) String() string { return [...]string{"none", "prompt", "required", "typed"}[l] }

// Confirmation is what a user must do before a request is sent.
type Confirmation struct {
	Level   Level
	Phrases []string // what to type, at ConfirmTyped
}

// Confirmation returns how a request of type o.Request is confirmed.
func (o *Operation) Confirmation(request any) Confirmation {
	f := fields(reflect.ValueOf(request))
	c := Confirmation{Level: max(o.Confirm, o.actionOf(f).Confirm)}
	for key, level := range o.Raise {
		if isSet(f[key]) {
			c.Level = max(c.Level, level)
		}
	}
	if isSet(f["discard"]) {
		c.Level = max(c.Level, ConfirmRequired)
	}
	if c.Level == ConfirmTyped {
		c.Phrases = []string{o.Name}
		if o.phrases != nil {
			c.Phrases = o.phrases(request)
		}
	}
	return c
}

// OffPhrase is what a user types to confirm that a member or a site is powered off.
func OffPhrase(name string) string { return name + " is off" }
