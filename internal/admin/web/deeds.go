package web

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// deed is an order that the console can give.
type deed struct {
	Verb string // on its button
	// Shell is the same order as a command. {name} is a field of the form. A flag is repeated for
	// each value of its field, and left out without one.
	Shell string
	request
}

// request connects a deed to its entry in the table of operations, which has its role and confirmation level.
type request struct {
	op    *api.Operation
	build func(call) any
	run   func(call) (*result, error)
}

// confirmation returns how the request that a form describes is confirmed.
func (r request) confirmation(form url.Values) api.Confirmation {
	c := r.op.Confirmation(r.build(call{Values: form}))
	if c.Level == api.ConfirmTyped {
		c.Phrases = slices.Clone(c.Phrases)
		for _, name := range form["off"] {
			c.Phrases = append(c.Phrases, api.OffPhrase(name))
		}
	}
	return c
}

// deeds returns all deeds by the name in their URL: those in customDeeds, and every operation that has a Button.
var deeds = sync.OnceValue(func() map[string]deed {
	all := maps.Clone(customDeeds)
	for _, op := range api.Operations() {
		if op.Button != "" {
			build := func(c call) any { return op.NewRequest(c.order, c.Get) }
			all[strings.ReplaceAll(op.Name, " ", "-")] = deed{op.Button, words(op.Name, op.Args), outcomeOf(op, build)}
		}
	}
	return all
})

// customDeeds are those whose form fields are not simply the string fields of their request.
var customDeeds = map[string]deed{
	"force":    {"Force", "force {service} --to {to} --accept-loss --i-have-verified-off {off}", send(api.OpForce, call.force)},
	"arrange":  {"Schedule switchover", "switchover {service} --at {at} --to {to}", onService(api.ActionMoveAt)},
	"call-off": {"Cancel scheduled switchover", "switchover {service} --cancel", onService(api.ActionMoveCancel)},
	"avoid":    {"Avoid a node", "service avoid {service} --node {node} --for {for}", onService(api.ActionAvoid)},
	"allow":    {"Allow all nodes", "service avoid {service} --clear", onService(api.ActionAllow)},
	"start":    {"Start", "service start {service}", onService(api.ActionStart)},
	"stop":     {"Stop", "service stop {service}", onService(api.ActionStop)},
	"restart":  {"Restart", "service restart {service}", onService(api.ActionRestart)},
	"clear":    {"Clear", "service clear {service}", onService(api.ActionClear)},
	"pause":    {"Pause", "pause {service} --for {for}", send(api.OpPause, call.pause)},
	"approve":  {"Approve", "approve {service}", approval(true)},
	"decline":  {"Decline", "decline {service}", approval(false)},

	"check-run":    {"Run", "check run {service}/{check}", onCheck(api.CheckRun)},
	"check-pause":  {"Pause", "check pause {service}/{check} --for {for}", onCheck(api.CheckPause)},
	"check-resume": {"Resume", "check resume {service}/{check}", onCheck(api.CheckResume)},
	"ack":          {"Acknowledge", "alarm ack {code} --object {object}", send(api.OpAckAlarm, call.ack)},

	"drain":   {"Drain", "member drain {member}", send(api.OpDrain, call.member)},
	"undrain": {"Undrain", "member undrain {member}", send(api.OpUndrain, call.member)},
	"remove":  {"Remove", "member remove {member}", send(api.OpMemberRemove, call.member)},
	"lead":    {"Make leader", "leader --to {member}", send(api.OpTransferLeader, call.leader)},

	"verify":     {"Verify", "volume verify {service} --node {node}", onVolume(api.VolumeVerify)},
	"resync":     {"Resync", "volume resync {service} --node {node}", onVolume(api.VolumeResync)},
	"connect":    {"Connect", "volume connect {service} --node {node}", onVolume(api.VolumeConnect)},
	"disconnect": {"Disconnect", "volume disconnect {service} --node {node}", onVolume(api.VolumeDisconnect)},
	"replace":    {"Replace", "volume replace {service} --node {node}", onVolume(api.VolumeReplace)},
	"discard":    {"Discard", "volume divergent discard {service}/{volume} {set} --node {node}", onVolume(api.VolumeDiscard)},

	"drill":      {"Run a drill", "drill run {service} --at {when} --node {node}", send(api.OpDrillRun, call.drill)},
	"drill-stop": {"Stop the drill", "drill stop {service}", send(api.OpDrillStop, call.stopDrill)},
	"backup":     {"Back up", "volume backup {service} {name}", send(api.OpVolumeBackup, call.backup)},

	"apply":  {"Apply the spec", "apply FILE --base {version} --remove {remove}", send(api.OpApply, call.apply)},
	"revert": {"Revert to version", "spec revert {back} --base {version}", revertSpec()},

	"site-failover": {"Take over", "site failover {service} --i-have-verified-off {off}", send(api.OpSiteFailover, call.siteMove)},
	"site-claim":    {"Claim", "site claim {service} --i-have-verified-off {off}", send(api.OpSiteClaim, call.siteMove)},
}

// verified lists the planned moves, whose target is verified unless the form has checks=skip.
var verified = []string{"switchover", "failback", "drain", "avoid", "site-switchover", "site-failback"}

func skipsVerify(form url.Values) bool {
	return form.Get("checks") == "skip" && slices.Contains(verified, form.Get("do"))
}

// call is one order on its way to a cluster, with the fields of its form.
type call struct {
	url.Values
	ctx      context.Context
	backend  api.Backend
	order    api.Order
	progress api.Progress
	lasts    api.Millis // the field "for"
	at       api.Time   // the field "at"
}

// result is a cluster's answer to an order, or to the question for its plan.
type result struct {
	*api.Outcome
	Pieces  []ui.Piece // of an order about volumes, which has words of its own
	Differs bool       // a verified copy is not what the active has
}

// formTime is how browsers write a point in time.
const formTime = "2006-01-02T15:04"

// carryOut reads the times of the form, and gives the order.
func (d deed) carryOut(c call, zone *time.Location) (*result, error) {
	if strings.Contains(d.Shell, "{for}") {
		lasts, err := time.ParseDuration(c.Get("for"))
		if err != nil || lasts <= 0 {
			return nil, api.Errorf(api.CodeUsage, "invalid duration %.20q: use a value such as 1h", c.Get("for"))
		}
		c.lasts = api.Ms(lasts)
	}
	if strings.Contains(d.Shell, "{at}") {
		at, err := time.ParseInLocation(formTime, c.Get("at"), zone)
		if err != nil || at.Before(time.Now()) {
			return nil, api.Errorf(api.CodeUsage, "invalid time %.20q: choose a date and time in the future", c.Get("at"))
		}
		c.at = api.At(at)
	}
	c.order.SkipVerify = skipsVerify(c.Values)
	return d.run(c)
}

// send joins an operation with the function that builds its request.
func send[R any](op api.Op[R, *api.Outcome], build func(call) R) request {
	return outcomeOf(op.Operation, func(c call) any { return build(c) })
}

// outcomeOf is the request for an operation that returns an *api.Outcome.
func outcomeOf(op *api.Operation, build func(call) any) request {
	return request{op, build, func(c call) (*result, error) {
		out, err := op.Invoke(c.ctx, c.backend, build(c), c.progress)
		if err != nil {
			return nil, err
		}
		return &result{Outcome: out.(*api.Outcome)}, nil
	}}
}

func (c call) force() api.ForceRequest {
	return api.ForceRequest{Order: c.order, Service: c.Get("service"), To: c.Get("to"), AcceptLoss: true, VerifiedOff: c.Values["off"], Loses: c.risk()}
}

func (c call) pause() api.PauseRequest {
	return api.PauseRequest{Order: c.order, Service: c.Get("service"), ForMs: c.lasts}
}

func (c call) ack() api.AckRequest {
	return api.AckRequest{Order: c.order, Code: c.Get("code"), Object: c.Get("object")}
}

func (c call) member() api.MemberRequest {
	return api.MemberRequest{Order: c.order, Name: c.Get("member")}
}

func (c call) leader() api.LeaderRequest {
	return api.LeaderRequest{Order: c.order, To: c.Get("member")}
}

func (c call) apply() api.ApplyRequest {
	return api.ApplyRequest{Order: c.order, File: specFile, Text: unixLines(c.Get("text")), SpecVersion: number(c.Get("version")), Remove: c.Values["remove"]}
}

func (c call) siteMove() api.SiteMoveRequest {
	return api.SiteMoveRequest{Order: c.order, Service: c.Get("service"), VerifiedOff: c.Values["off"]}
}

// risk is the loss that the person was shown.
func (c call) risk() (r api.Risk) {
	_ = json.Unmarshal([]byte(c.Get("risk")), &r) // without it no loss is accepted
	return r
}

func onService(action string) request {
	return send(api.OpService, func(c call) api.ServiceRequest {
		return api.ServiceRequest{Order: c.order, Service: c.Get("service"), Action: action, Node: cmp.Or(c.Get("node"), c.Get("to")), ForMs: c.lasts, At: c.at}
	})
}

func onCheck(action string) request {
	return send(api.OpCheck, func(c call) api.CheckRequest {
		return api.CheckRequest{Order: c.order, Service: c.Get("service"), Check: c.Get("check"), Action: action, ForMs: c.lasts}
	})
}

func approval(yes bool) request {
	return send(api.OpApprove, func(c call) api.ApproveRequest {
		return api.ApproveRequest{Order: c.order, Service: c.Get("service"), Yes: yes}
	})
}

func onVolume(action string) request {
	build := func(c call) api.VolumeRequest {
		return api.VolumeRequest{Order: c.order, Action: action, Service: c.Get("service"), Volume: c.Get("volume"), Node: c.Get("node"), Set: c.Get("set")}
	}
	return request{api.OpVolume.Operation, func(c call) any { return build(c) }, func(c call) (*result, error) {
		a, err := api.CallVolume(c.ctx, c.backend, build(c), c.progress)
		if err != nil {
			return nil, err
		}
		out := &result{Outcome: &api.Outcome{Decision: a.Decision, Next: a.Next}}
		out.Pieces = pieces(func(w io.Writer, o ui.Options) { ui.Volume(w, a, o) })
		out.Differs = slices.ContainsFunc(a.Verified, func(v api.VerifiedCopy) bool { return len(v.Differences)+v.More > 0 })
		return out, nil
	}}
}

// revertSpec applies the text of an earlier version.
func revertSpec() request {
	apply := send(api.OpApply, call.apply)
	return request{apply.op, apply.build, func(c call) (*result, error) {
		old, err := api.OpSpec.Get(c.ctx, c.backend, number(c.Get("back")))
		if err != nil {
			return nil, err
		}
		c.Values = url.Values{"text": {old.Text}, "version": {c.Get("version")}}
		return apply.run(c)
	}}
}

func pieces(draw func(io.Writer, ui.Options)) []ui.Piece { return ui.On(ui.Options{}, draw).Pieces }

var shellField = regexp.MustCompile(`( --[a-z-]+ )?\{(\w+)\}`)

// command is the same order in a shell, after the program's name.
func (d deed) command(form url.Values) string {
	shell := d.Shell
	if skipsVerify(form) {
		shell += " --skip-verify"
	}
	return shellField.ReplaceAllStringFunc(shell, func(place string) (out string) {
		m := shellField.FindStringSubmatch(place)
		for _, value := range form[m[2]] {
			if value != "" {
				out += m[1] + quoted(value)
			}
		}
		return out
	})
}

// fields keeps of a form what the order takes, so that title, command and request say the same.
func (d deed) fields(form url.Values) url.Values {
	out := url.Values{}
	for name, values := range form {
		if !strings.Contains(d.Shell, "{"+name+"}") && !slices.Contains([]string{"do", "text", "risk", "checks"}, name) || len(values) == 0 {
			continue
		}
		if out[name] = values; name != "off" && name != "remove" {
			out[name] = values[:1]
		}
	}
	return out
}

// Commands are the commands that the dialogs show, with a sample in each field.
func Commands() (out []string) {
	for _, d := range deeds() {
		form := url.Values{"for": {"1h"}}
		for _, m := range shellField.FindAllStringSubmatch(d.Shell, -1) {
			form.Add(m[2], "1")
		}
		out = append(out, "hanode "+d.command(d.fields(form)))
	}
	return out
}

func words(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), " ")
}

// quoted is a word as a shell takes it.
func quoted(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._-/:@%+,=", r))
	}) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
