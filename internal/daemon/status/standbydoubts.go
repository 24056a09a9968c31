package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

// addStandbyDoubts degrades a running service if the log contradicts the readiness of its standby, for the service itself or for
// one that it requires. A failover is still attempted, because the cause may have been fixed since.
func addStandbyDoubts(out *api.Service, st *state.State, now time.Time) {
	if out.State != api.StateActive || out.Protection == api.Down || out.Standby == "" {
		return
	}
	degrade := func(reason, risk, note string) {
		doubtFailover(out, risk)
		if !slices.Contains(out.ProtectionReasons, reason) {
			out.ProtectionReasons = append(slices.Clip(out.ProtectionReasons), reason)
		}
		out.Protection, out.Note = api.Degraded, cmp.Or(out.Note, note)
	}
	for names, i := []string{out.Name}, 0; i < len(names); i++ {
		s, spec := st.ServiceByName(names[i]), st.Compiled().Service(names[i])
		if s == nil || spec == nil || spec.Run == "everywhere" {
			continue
		}
		if d := st.FailedStart(spec, out.Standby); d != nil {
			reset := api.OpService.Command(api.ServiceRequest{Action: api.ActionClear, Service: s.Name})
			degrade(api.ReasonStartFailed, "fail", fmt.Sprintf("Fix the cause on %s, then test it with a switchover or a drill, or run %s. %s", d.To, reset, d.Sentence))
		}
		if check := pausedStandbyCheck(s, spec, now); check != "" {
			risk := "fail"
			if plan.KeepsOwnState(spec) {
				risk = "lose data"
			}
			degrade(api.ReasonCheckPaused, risk, fmt.Sprintf("To test %s again, run hanode check resume %s/%s", out.Standby, s.Name, check))
		}
		for _, name := range spec.Requires {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
}

// inheritDoubts degrades each service that requires or starts after another one, if both would fail over to the same standby
// and the other one may not start there.
func inheritDoubts(st *api.Status, spec *cluster.Spec) {
	for _, reason := range []string{api.ReasonVerifyFailed, api.ReasonStartFailed} {
		var doubted []*api.Service
		for i := range st.Services {
			if v := &st.Services[i]; slices.Contains(v.ProtectionReasons, reason) {
				doubted = append(doubted, v)
			}
		}
		for ; len(doubted) > 0; doubted = doubted[1:] {
			first := doubted[0]
			for i := range spec.Services {
				s := &spec.Services[i]
				if !slices.Contains(s.Requires, first.Name) && !slices.Contains(s.After, first.Name) {
					continue
				}
				v := st.Service(s.Name)
				if v == nil || v.Protection == api.Down || v.Active != first.Active || v.Standby != first.Standby || slices.Contains(v.ProtectionReasons, reason) {
					continue
				}
				doubtFailover(v, "fail")
				v.Protection, v.ProtectionReasons = api.Degraded, append(slices.Clip(v.ProtectionReasons), reason)
				v.Note = cmp.Or(v.Note, "the service depends on "+first.Name+", which may not start on "+v.Standby)
				doubted = append(doubted, v)
			}
		}
	}
}

// doubtFailover adds a risk to a forecast that names the standby without any qualification.
func doubtFailover(v *api.Service, risk string) {
	switch failover := "failover to " + v.Standby; v.IfActiveFails {
	case api.TakesOver(v.Standby):
		v.IfActiveFails = failover + " may " + risk
	case "manual " + failover, failover + " after approval":
		v.IfActiveFails += " may " + risk
	}
}

// pausedStandbyCheck names a paused check on which the readiness of a standby depends, or returns "".
func pausedStandbyCheck(s *state.Service, spec *cluster.ServiceSpec, now time.Time) string {
	for _, p := range s.Paused {
		testsStandby := func(k cluster.CheckSpec) bool { return k.Name == p.Check && plan.TestsStandby(&k, spec.VIPs) }
		if p.Until > now.UnixMilli() && slices.ContainsFunc(spec.Checks, testsStandby) {
			return p.Check
		}
	}
	return ""
}
