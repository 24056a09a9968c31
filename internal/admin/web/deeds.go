package web

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strings"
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
	Marks deedMarks
	Do    func(call) (*result, error)
}

type deedMarks uint8

const (
	loses     deedMarks = 1 << iota // something stops or is given up, and its button is red
	typed                           // what it is about has to be typed, soon after a login
	admin                           // the role operate does not suffice
	unplanned                       // daemons of an earlier version carry it out when asked for its plan

	grave = loses | typed | admin
)

func (d deed) is(m deedMarks) bool { return d.Marks&m != 0 }

// deeds are all of them, by the name that their addresses have.
var deeds = map[string]deed{
	"switchover": {"Switch over", "switchover {service} --to {to}", 0, send(api.Backend.Switchover, call.move)},
	"failback":   {"Fail back", "failback {service}", 0, send(api.Backend.Failback, call.move)},
	"failover":   {"Fail over", "failover {service} --to {to}", loses, send(api.Backend.Failover, call.move)},
	"force":      {"Force", "force {service} --to {to} --accept-loss --i-have-verified-off {off}", grave, send(api.Backend.Force, call.force)},
	"arrange":    {"Switch over later", "switchover {service} --at {at} --to {to}", 0, onService(api.ActionMoveAt)},
	"call-off":   {"Call the switchover off", "switchover {service} --cancel", 0, onService(api.ActionMoveCancel)},
	"avoid":      {"Avoid a node", "service avoid {service} --node {node} --for {for}", 0, onService(api.ActionAvoid)},
	"allow":      {"Allow all nodes", "service avoid {service} --clear", 0, onService(api.ActionAllow)},
	"start":      {"Start", "service start {service}", 0, onService(api.ActionStart)},
	"stop":       {"Stop", "service stop {service}", loses, onService(api.ActionStop)},
	"restart":    {"Restart", "service restart {service}", loses, onService(api.ActionRestart)},
	"clear":      {"Clear", "service clear {service}", 0, onService(api.ActionClear)},
	"pause":      {"Pause", "pause {service} --for {for}", 0, send(api.Backend.Pause, call.pause)},
	"resume":     {"Resume", "resume {service}", 0, send(api.Backend.Resume, call.pause)},
	"approve":    {"Approve", "approve {service}", 0, approval(true)},
	"decline":    {"Decline", "decline {service}", 0, approval(false)},

	"check-run":    {"Run", "check run {service}/{check}", 0, onCheck(api.CheckRun)},
	"check-pause":  {"Pause", "check pause {service}/{check} --for {for}", 0, onCheck(api.CheckPause)},
	"check-resume": {"Resume", "check resume {service}/{check}", 0, onCheck(api.CheckResume)},
	"ack":          {"Acknowledge", "alarm ack {code} --object {object}", unplanned, send(api.Backend.AckAlarm, call.ack)},
	"alert-test":   {"Try the alerts", "alert test", 0, send(api.Backend.AlertTest, call.alert)},

	"drain":          {"Drain", "member drain {member}", loses, send(api.Backend.Drain, call.member)},
	"undrain":        {"Undrain", "member undrain {member}", 0, send(api.Backend.Undrain, call.member)},
	"remove":         {"Remove", "member remove {member}", grave, send(api.Backend.MemberRemove, call.member)},
	"lead":           {"Make leader", "leader --to {member}", 0, send(api.Backend.TransferLeader, call.leader)},
	"cert-renew":     {"Renew the certificates", "cert renew", admin, send(api.Backend.CertRenew, call.cert)},
	"key-rotate":     {"Rotate the gossip key", "key rotate", admin, send(api.Backend.KeyRotate, call.key)},
	"upgrade-finish": {"Finish the upgrade", "upgrade finish", grave, send(api.Backend.UpgradeFinish, call.upgrade)},

	"verify":     {"Verify", "volume verify {service} --node {node}", 0, onVolume(api.VolumeVerify)},
	"resync":     {"Resync", "volume resync {service} --node {node}", 0, onVolume(api.VolumeResync)},
	"connect":    {"Connect", "volume connect {service} --node {node}", 0, onVolume(api.VolumeConnect)},
	"disconnect": {"Disconnect", "volume disconnect {service} --node {node}", loses, onVolume(api.VolumeDisconnect)},
	"replace":    {"Replace", "volume replace {service} --node {node}", loses | typed, onVolume(api.VolumeReplace)},
	"discard":    {"Discard", "volume divergent discard {service}/{volume} {set} --node {node}", loses | typed, onVolume(api.VolumeDiscard)},

	"apply":  {"Apply the spec", "apply FILE --base {version} --remove {remove}", 0, send(api.Backend.Apply, call.apply)},
	"revert": {"Go back to version", "spec revert {back} --base {version}", 0, revertSpec},

	"site-switchover": {"Switch sites", "site switchover {service}", 0, send(api.Backend.SiteSwitchover, call.siteMove)},
	"site-failback":   {"Bring home", "site failback {service}", 0, send(api.Backend.SiteFailback, call.siteMove)},
	"site-failover":   {"Take over", "site failover {service} --i-have-verified-off {off}", grave, send(api.Backend.SiteFailover, call.siteMove)},
	"site-claim":      {"Claim", "site claim {service} --i-have-verified-off {off}", grave, send(api.Backend.SiteClaim, call.siteMove)},
	"site-remove":     {"Remove site", "site remove {site}", grave, send(api.Backend.SiteRemove, call.site)},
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
			return nil, api.Errorf(api.CodeUsage, "for %.20q: want a duration, as 1h", c.Get("for"))
		}
		c.lasts = api.Ms(lasts)
	}
	if strings.Contains(d.Shell, "{at}") {
		at, err := time.ParseInLocation(formTime, c.Get("at"), zone)
		if err != nil || at.Before(time.Now()) {
			return nil, api.Errorf(api.CodeUsage, "at %.20q: choose a day and a time to come", c.Get("at"))
		}
		c.at = api.At(at)
	}
	return d.Do(c)
}

// send joins a method of the API with the function that makes its request.
func send[R any](method func(api.Backend, context.Context, R, api.Progress) (*api.Outcome, error), request func(call) R) func(call) (*result, error) {
	return func(c call) (*result, error) {
		out, err := method(c.backend, c.ctx, request(c), c.progress)
		if err != nil {
			return nil, err
		}
		return &result{Outcome: out}, nil
	}
}

func (c call) move() api.MoveRequest {
	return api.MoveRequest{Order: c.order, Service: c.Get("service"), To: c.Get("to")}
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

func (c call) site() api.SiteRequest {
	return api.SiteRequest{Order: c.order, Site: c.Get("site")}
}

func (c call) alert() api.AlertRequest { return api.AlertRequest{Order: c.order} }

func (c call) cert() api.CertRequest { return api.CertRequest{Order: c.order} }

func (c call) key() api.KeyRequest { return api.KeyRequest{Order: c.order} }

func (c call) upgrade() api.UpgradeRequest { return api.UpgradeRequest{Order: c.order} }

// risk is the loss that the person was shown.
func (c call) risk() (r api.Risk) {
	_ = json.Unmarshal([]byte(c.Get("risk")), &r) // without it no loss is accepted
	return r
}

func onService(action string) func(call) (*result, error) {
	return send(api.Backend.Service, func(c call) api.ServiceRequest {
		return api.ServiceRequest{Order: c.order, Service: c.Get("service"), Action: action, Node: cmp.Or(c.Get("node"), c.Get("to")), ForMs: c.lasts, At: c.at}
	})
}

func onCheck(action string) func(call) (*result, error) {
	return send(api.Backend.Check, func(c call) api.CheckRequest {
		return api.CheckRequest{Order: c.order, Service: c.Get("service"), Check: c.Get("check"), Action: action, ForMs: c.lasts}
	})
}

func approval(yes bool) func(call) (*result, error) {
	return send(api.Backend.Approve, func(c call) api.ApproveRequest {
		return api.ApproveRequest{Order: c.order, Service: c.Get("service"), Yes: yes}
	})
}

func onVolume(action string) func(call) (*result, error) {
	return func(c call) (*result, error) {
		a, err := c.backend.Volume(c.ctx, api.VolumeRequest{Order: c.order, Action: action, Service: c.Get("service"), Volume: c.Get("volume"), Node: c.Get("node"), Set: c.Get("set")}, c.progress)
		if err != nil {
			return nil, err
		}
		out := &result{Outcome: &api.Outcome{Decision: a.Decision, Next: a.Next}}
		out.Pieces = pieces(func(w io.Writer, o ui.Options) { ui.Volume(w, a, o) })
		out.Differs = slices.ContainsFunc(a.Verified, func(v api.VerifiedCopy) bool { return len(v.Differences)+v.More > 0 })
		return out, nil
	}
}

func revertSpec(c call) (*result, error) {
	old, err := c.backend.Spec(c.ctx, number(c.Get("back")))
	if err != nil {
		return nil, err
	}
	c.Values = url.Values{"text": {old.Text}, "version": {c.Get("version")}}
	return send(api.Backend.Apply, call.apply)(c)
}

func pieces(draw func(io.Writer, ui.Options)) []ui.Piece { return ui.On(ui.Options{}, draw).Pieces }

var shellField = regexp.MustCompile(`( --[a-z-]+ )?\{(\w+)\}`)

// command is the same order in a shell, after the program's name.
func (d deed) command(form url.Values) string {
	return shellField.ReplaceAllStringFunc(d.Shell, func(place string) (out string) {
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
		if !strings.Contains(d.Shell, "{"+name+"}") && !slices.Contains([]string{"do", "text", "risk"}, name) || len(values) == 0 {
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
	for _, d := range deeds {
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
