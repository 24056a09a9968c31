package action

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// SpecFile is the file name that diagnostics use for a spec that was written in a console.
const SpecFile = "spec.hcl"

// FormTime is the layout of the field "at".
const FormTime = "2006-01-02T15:04"

// request connects an action to its entry in the table of operations.
type request struct {
	Op    *api.Operation
	build func(Call) any
	run   func(context.Context, Call) (*Result, error)
}

// Call is a form together with the cluster to send it to.
type Call struct {
	url.Values
	Backend  api.Backend
	Order    api.Order
	Progress api.Progress   // may be nil
	Zone     *time.Location // of the field "at"

	lasts api.Millis // the field "for"
	at    api.Time   // the field "at"
}

// Result is the response to an action, or to the request for its plan.
type Result struct {
	*api.Outcome
	Volume *api.VolumeAnswer // of an action on a volume; Outcome then has only Decision and Next
}

// Differs reports whether a verified replica differs from the active node.
func (r *Result) Differs() bool {
	return r.Volume != nil && slices.ContainsFunc(r.Volume.Verified, func(v api.VerifiedCopy) bool { return len(v.Differences)+v.More > 0 })
}

// Unverified reports whether a verification could not compare a volume at all.
func (r *Result) Unverified() bool {
	return r.Volume != nil && slices.ContainsFunc(r.Volume.Verified, api.VerifiedCopy.Unverified)
}

// Run sends the request. With Order.Plan it only returns the plan.
func (a Action) Run(ctx context.Context, c Call) (*Result, error) {
	if a.Takes("for") {
		lasts, err := time.ParseDuration(c.Get("for"))
		if err != nil || lasts <= 0 {
			return nil, api.Errorf(api.CodeUsage, "invalid duration %.20q: use a value such as 1h", c.Get("for"))
		}
		c.lasts = api.Ms(lasts)
	}
	if a.Takes("at") {
		at, err := time.ParseInLocation(FormTime, c.Get("at"), cmp.Or(c.Zone, time.UTC))
		if err != nil || at.Before(time.Now()) {
			return nil, api.Errorf(api.CodeUsage, "invalid time %.20q: choose a date and time in the future", c.Get("at"))
		}
		c.at = api.At(at)
	}
	c.Order.SkipVerify = skipsVerify(c.Values)
	return a.run(ctx, c)
}

// Accept records in a form what the operator agrees to with a plan: who must be powered off, and how much may be lost.
func Accept(form url.Values, plan *api.Plan) {
	form["off"] = plan.VerifiedOff
	if risk, err := json.Marshal(plan.Risk); err == nil {
		form.Set("risk", string(risk))
	}
}

// send joins an operation with the function that builds its request.
func send[R any](op api.Op[R, *api.Outcome], build func(Call) R) request {
	return outcomeOf(op.Operation, func(c Call) any { return build(c) })
}

// outcomeOf is the request for an operation that returns an *api.Outcome.
func outcomeOf(op *api.Operation, build func(Call) any) request {
	return request{op, build, func(ctx context.Context, c Call) (*Result, error) {
		out, err := op.Invoke(ctx, c.Backend, build(c), c.Progress)
		if err != nil {
			return nil, err
		}
		return &Result{Outcome: out.(*api.Outcome)}, nil
	}}
}

func (c Call) force() api.ForceRequest {
	return api.ForceRequest{Order: c.Order, Service: c.Get("service"), To: c.Get("to"), AcceptLoss: true, VerifiedOff: c.Values["off"], Loses: c.risk()}
}

func (c Call) pause() api.PauseRequest {
	return api.PauseRequest{Order: c.Order, Service: c.Get("service"), ForMs: c.lasts}
}

func (c Call) ack() api.AckRequest {
	return api.AckRequest{Order: c.Order, Code: c.Get("code"), Object: c.Get("object")}
}

func (c Call) ackIncident() api.IncidentAckRequest {
	return api.IncidentAckRequest{Order: c.Order, ID: c.Get("incident")}
}

func (c Call) member() api.MemberRequest {
	return api.MemberRequest{Order: c.Order, Name: c.Get("member"), VerifiedOff: c.Values["off"]}
}

func (c Call) leader() api.LeaderRequest {
	return api.LeaderRequest{Order: c.Order, To: c.Get("member")}
}

func (c Call) apply() api.ApplyRequest {
	return api.ApplyRequest{Order: c.Order, File: SpecFile, Text: strings.ReplaceAll(c.Get("text"), "\r\n", "\n"), SpecVersion: number(c.Get("version")), Remove: c.Values["remove"]}
}

func (c Call) siteMove() api.SiteMoveRequest {
	return api.SiteMoveRequest{Order: c.Order, Service: c.Get("service"), VerifiedOff: c.Values["off"]}
}

// risk is the loss that the operator was shown. A form without a valid one accepts no loss.
// The result is never the zero Risk, with which the daemon accepts any loss.
func (c Call) risk() (r api.Risk) {
	if err := json.Unmarshal([]byte(c.Get("risk")), &r); err != nil || r == (api.Risk{}) {
		return api.NoReplicaAffected
	}
	return r
}

func onService(action string) request {
	return send(api.OpService, func(c Call) api.ServiceRequest {
		return api.ServiceRequest{Order: c.Order, Service: c.Get("service"), Action: action, Node: cmp.Or(c.Get("node"), c.Get("to")), ForMs: c.lasts, At: c.at}
	})
}

func onCheck(action string) request {
	return send(api.OpCheck, func(c Call) api.CheckRequest {
		return api.CheckRequest{Order: c.Order, Service: c.Get("service"), Check: c.Get("check"), Action: action, ForMs: c.lasts}
	})
}

func approval(yes bool) request {
	return send(api.OpApprove, func(c Call) api.ApproveRequest {
		return api.ApproveRequest{Order: c.Order, Service: c.Get("service"), Yes: yes}
	})
}

func (c Call) job() api.JobRequest {
	return api.JobRequest{Order: c.Order, Service: c.Get("service"), Node: c.Get("node"), When: c.Get("when")}
}

func (c Call) drill() api.DrillRequest { return api.DrillRequest{JobRequest: c.job()} }

func (c Call) backup() api.VolumeBackupRequest {
	return api.VolumeBackupRequest{JobRequest: c.job(), Name: c.Get("name")}
}

func (c Call) stopDrill() api.JobStopRequest {
	return api.JobStopRequest{Order: c.Order, Service: c.Get("service")}
}
func onVolume(action string) request {
	build := func(c Call) api.VolumeRequest {
		return api.VolumeRequest{Order: c.Order, Action: action, Service: c.Get("service"), Volume: c.Get("volume"), Node: c.Get("node"), Set: c.Get("set")}
	}
	return request{api.OpVolume.Operation, func(c Call) any { return build(c) }, func(ctx context.Context, c Call) (*Result, error) {
		a, err := api.CallVolume(ctx, c.Backend, build(c), c.Progress)
		if err != nil {
			return nil, err
		}
		return &Result{&api.Outcome{Decision: a.Decision, Next: a.Next}, a}, nil
	}}
}

// revertSpec applies the text of an earlier version.
func revertSpec() request {
	apply := send(api.OpApply, Call.apply)
	return request{apply.Op, apply.build, func(ctx context.Context, c Call) (*Result, error) {
		old, err := api.OpSpec.Get(ctx, c.Backend, number(c.Get("back")))
		if err != nil {
			return nil, err
		}
		c.Values = url.Values{"text": {old.Text}, "version": {c.Get("version")}}
		return apply.run(ctx, c)
	}}
}

// number parses a field. It returns 0 if the field is not a number.
func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 63)
	if err != nil {
		return 0
	}
	return n
}
