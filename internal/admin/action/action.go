// Package action lists what an operator can do from the web console and the terminal console.
//
// An action joins an entry of the table of operations, which has its role and confirmation level, with a form:
// a set of named strings such as "service" or "to". The field "do" holds the name of the action. From one form,
// the package derives the request, the title of the dialog and the equivalent shell command, so the three agree.
// It never decides whether an action is safe. The daemon does that.
package action

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/hanode/hanode/internal/api"
)

// Action is an operation as a console offers it.
type Action struct {
	Verb string // the label of its button
	// Shell is the equivalent command. {name} is a field of the form. A flag is repeated for each
	// value of its field, and omitted if the field is empty.
	Shell string
	request
}

// All returns the actions by name: those in custom, and every operation that has a Button. Callers must not modify the map.
var All = sync.OnceValue(func() map[string]Action {
	all := custom()
	for _, op := range api.Operations() {
		if op.Button != "" {
			build := func(c Call) any { return op.NewRequest(c.Order, c.Get) }
			all[strings.ReplaceAll(op.Name, " ", "-")] = Action{op.Button, strings.TrimSpace(op.Name + " " + op.Args), outcomeOf(op, build)}
		}
	}
	return all
})

// custom returns the actions whose form fields are not simply the string fields of their request.
func custom() map[string]Action {
	return map[string]Action{
		"force":    {"Force", "force {service} --to {to} --accept-loss --i-have-verified-off {off}", send(api.OpForce, Call.force)},
		"arrange":  {"Schedule switchover", "switchover {service} --at {at} --to {to}", onService(api.ActionMoveAt)},
		"call-off": {"Cancel scheduled switchover", "switchover {service} --cancel", onService(api.ActionMoveCancel)},
		"avoid":    {"Avoid a node", "service avoid {service} --node {node} --for {for}", onService(api.ActionAvoid)},
		"allow":    {"Allow all nodes", "service avoid {service} --clear", onService(api.ActionAllow)},
		"start":    {"Start", "service start {service}", onService(api.ActionStart)},
		"stop":     {"Stop", "service stop {service}", onService(api.ActionStop)},
		"restart":  {"Restart", "service restart {service}", onService(api.ActionRestart)},
		"clear":    {"Clear", "service clear {service}", onService(api.ActionClear)},
		"pause":    {"Pause", "pause {service} --for {for}", send(api.OpPause, Call.pause)},
		"approve":  {"Approve", "approve {service}", approval(true)},
		"decline":  {"Decline", "decline {service}", approval(false)},

		"check-run":    {"Run", "check run {service}/{check}", onCheck(api.CheckRun)},
		"check-pause":  {"Pause", "check pause {service}/{check} --for {for}", onCheck(api.CheckPause)},
		"check-resume": {"Resume", "check resume {service}/{check}", onCheck(api.CheckResume)},
		"ack":          {"Acknowledge", "alarm ack {code} --object {object}", send(api.OpAckAlarm, Call.ack)},
		"incident-ack": {"Acknowledge", "incident ack {incident}", send(api.OpAckIncident, Call.ackIncident)},

		"drain":   {"Drain", "member drain {member}", send(api.OpDrain, Call.member)},
		"undrain": {"Undrain", "member undrain {member}", send(api.OpUndrain, Call.member)},
		"remove":  {"Remove", "member remove {member} --i-have-verified-off {off}", send(api.OpMemberRemove, Call.member)},
		"lead":    {"Make leader", "leader --to {member}", send(api.OpTransferLeader, Call.leader)},

		"verify":     {"Verify", "volume verify {service} --node {node}", onVolume(api.VolumeVerify)},
		"resync":     {"Resync", "volume resync {service} --node {node}", onVolume(api.VolumeResync)},
		"connect":    {"Connect", "volume connect {service} --node {node}", onVolume(api.VolumeConnect)},
		"disconnect": {"Disconnect", "volume disconnect {service} --node {node}", onVolume(api.VolumeDisconnect)},
		"replace":    {"Replace", "volume replace {service} --node {node}", onVolume(api.VolumeReplace)},
		"discard":    {"Discard", "volume divergent discard {service} {set} --node {node}", onVolume(api.VolumeDiscard)},

		"drill":      {"Run a drill", "drill run {service} --at {when} --node {node}", send(api.OpDrillRun, Call.drill)},
		"drill-stop": {"Stop the drill", "drill stop {service}", send(api.OpDrillStop, Call.stopDrill)},
		"backup":     {"Back up", "volume backup {service} {name}", send(api.OpVolumeBackup, Call.backup)},

		"apply":  {"Apply the spec", "apply FILE --base {version} --remove {remove}", send(api.OpApply, Call.apply)},
		"revert": {"Revert to version", "spec revert {back} --base {version}", revertSpec()},

		"site-failover": {"Take over", "site failover {service} --i-have-verified-off {off}", send(api.OpSiteFailover, Call.siteMove)},
		"site-claim":    {"Claim", "site claim {service} --i-have-verified-off {off}", send(api.OpSiteClaim, Call.siteMove)},
	}
}

// Confirmation returns how the request that a form describes is confirmed.
func (a Action) Confirmation(form url.Values) api.Confirmation {
	c := a.Op.Confirmation(a.build(Call{Values: form}))
	if c.Level == api.ConfirmTyped {
		c.Phrases = slices.Clone(c.Phrases)
		for _, name := range form["off"] {
			c.Phrases = append(c.Phrases, api.OffPhrase(name))
		}
	}
	return c
}

// VerifiesTarget reports whether the form is for a planned move. Its target is verified unless the form has checks=skip.
func VerifiesTarget(form url.Values) bool {
	return slices.Contains([]string{"switchover", "failback", "drain", "avoid", "site-switchover", "site-failback"}, form.Get("do"))
}

func skipsVerify(form url.Values) bool { return form.Get("checks") == "skip" && VerifiesTarget(form) }

// HasPlan reports whether it is safe to ask for the plan. Older daemons acknowledge an alarm when they are asked for the plan.
func (a Action) HasPlan() bool { return a.Op != api.OpAckAlarm.Operation }

// Takes reports whether the action has a field.
func (a Action) Takes(field string) bool { return strings.Contains(a.Shell, "{"+field+"}") }

var shellField = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`( --[a-z-]+ )?\{(\w+)\}`) })

// Command returns the equivalent shell command, without the name of the program.
func (a Action) Command(form url.Values) string {
	shell := a.Shell
	if skipsVerify(form) {
		shell += " --skip-verify"
	}
	return shellField().ReplaceAllStringFunc(shell, func(place string) (out string) {
		m := shellField().FindStringSubmatch(place)
		for _, value := range form[m[2]] {
			if value != "" {
				out += m[1] + Quote(value)
			}
		}
		return out
	})
}

// Fields returns the part of a form that the action uses.
func (a Action) Fields(form url.Values) url.Values {
	out := url.Values{}
	for name, values := range form {
		if !a.Takes(name) && !slices.Contains([]string{"do", "text", "risk", "checks"}, name) || len(values) == 0 {
			continue
		}
		if out[name] = values; name != "off" && name != "remove" {
			out[name] = values[:1]
		}
	}
	return out
}

// About names what a form refers to: "db", "db/sql" or "db on b".
func About(form url.Values) string {
	text := cmp.Or(form.Get("service"), form.Get("member"), form.Get("site"), form.Get("code"), form.Get("incident"), form.Get("back"))
	if part := cmp.Or(form.Get("check"), form.Get("set")); part != "" {
		text += "/" + part
	}
	if node := form.Get("node"); node != "" {
		text += " on " + node
	}
	return text
}

// Title names the action with its subject: "Drain b" or "Avoid a node: db on b".
func (a Action) Title(form url.Values) string {
	command, _, _ := strings.Cut(a.Shell, " ")
	if what := About(form); (strings.Count(a.Verb, " ") > 1 || command == "site") && what != "" && !form.Has("back") {
		return a.Verb + ": " + what
	}
	return strings.TrimSpace(a.Verb + " " + About(form))
}

// Commands returns the command of each action, with a sample value in each field.
func Commands() (out []string) {
	for _, name := range slices.Sorted(maps.Keys(All())) {
		a, form := All()[name], url.Values{"for": {"1h"}}
		for _, m := range shellField().FindAllStringSubmatch(a.Shell, -1) {
			form.Add(m[2], "1")
		}
		out = append(out, "hanode "+a.Command(a.Fields(form)))
	}
	return out
}

// Quote returns s as one word of a shell command.
func Quote(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._-/:@%+,=", r))
	}) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
