package api

import (
	"encoding/json"
	"strings"
)

// Verification.
var (
	OpVerify = Define[VerifyRequest, *VerifyReport](Operation{Name: "verify", Route: "POST /v1/verify", Role: RoleOperate, Strict: true,
		Summary: "Runs the read-only readiness checks on all members, and returns the report."})
	OpLastVerify = Define[StatusQuery, *VerifyReport](Operation{Name: "verify last", Route: "GET /v1/verify", Role: RoleRead, Query: []string{"local"},
		Summary: "Returns the latest report that covers the whole cluster. `at` is null if there is none."})
	OpVerifyFacts = Define[VerifyFactsRequest, json.RawMessage](Operation{Name: "verify facts", Route: "POST /v1/members/verify-facts", Role: RoleMember,
		Summary: "Collects the facts of this node. Nodes call it on each other during `verify` and before a planned move."})
	OpVerifySchedule = Define[VerifySchedule, *VerifySchedule](Operation{Name: "verify schedule", Route: "POST /v1/members/verify-schedule", Role: RoleMember,
		Summary: "Exchanges the state of scheduled verifications between two nodes. Both keep the later revision."})
)

// States of a check and of its findings.
const (
	VerifyOK      = "ok"
	VerifyWarn    = "warn"
	VerifyFail    = "fail"
	VerifySkipped = "skipped" // it could not be run, or there is nothing that it applies to
)

// VerifyRequest selects what is verified.
type VerifyRequest struct {
	Service string `json:"service" doc:"Verify only this service, its nodes and the cluster's quorum. If empty, everything."`
}

// VerifyFactsRequest asks a node for its facts.
type VerifyFactsRequest struct {
	Services   List[string] `json:"services" doc:"Services whose facts are wanted."`
	BeforeMove bool         `json:"before_move" doc:"Collect only what the checks before a planned move need."`
}

// VerifySchedule is what the nodes remember of scheduled verifications.
type VerifySchedule struct {
	Revision uint64              `json:"revision" doc:"Increases with each change."`
	LastRun  Time                `json:"last_run" doc:"Time of the last scheduled verification."`
	Open     List[VerifyFinding] `json:"open" doc:"Failures that have an alarm."`
}

// VerifyReport is the result of one verification.
type VerifyReport struct {
	At        Time              `json:"at"`
	Cluster   string            `json:"cluster"`
	Node      string            `json:"node"`    // that ran it
	Service   string            `json:"service"` // "": the whole cluster
	Scheduled bool              `json:"scheduled"`
	TookMs    Millis            `json:"took_ms"`
	Counts    VerifyCounts      `json:"counts"`
	Checks    List[VerifyCheck] `json:"checks"`
}

// VerifyCounts counts checks by state. Skipped does not include the checks that are not applicable.
type VerifyCounts struct {
	Fail          int `json:"fail"`
	Warn          int `json:"warn"`
	Skipped       int `json:"skipped"`
	OK            int `json:"ok"`
	NotApplicable int `json:"not_applicable"`
}

// VerifyCheck is the result of one check for all members and services that it applies to.
type VerifyCheck struct {
	ID            string              `json:"id"`
	Summary       string              `json:"summary" role:"read"`
	State         string              `json:"state"`                    // the worst of its findings; ok only if there are none
	Passed        int                 `json:"passed"`                   // number of members or services for which it is ok
	NotApplicable string              `json:"not_applicable,omitempty"` // why there is nothing to check; the state is skipped
	Findings      List[VerifyFinding] `json:"findings"`
}

// VerifyFinding is a result other than ok, for one member, one service, or one service on one node.
type VerifyFinding struct {
	Check      string `json:"check"`
	State      string `json:"state"`
	Member     string `json:"member"`
	Service    string `json:"service"`
	Text       string `json:"text"` // what was found, or why the check was skipped
	Remedy     string `json:"remedy"`
	BlocksMove bool   `json:"blocks_move,omitempty"` // a planned move to Member would be refused
}

// Subject names what the finding is about: "db on b", "b", "db" or "cluster".
func (f *VerifyFinding) Subject() string {
	switch {
	case f.Service != "" && f.Member != "":
		return f.Service + " on " + f.Member
	case f.Service == "" && f.Member == "":
		return "cluster"
	}
	return f.Service + f.Member
}

// Key identifies a finding across reports. It is the object of its alarm, such as "program.libraries/db/b".
func (f *VerifyFinding) Key() string {
	return strings.Join(strings.Fields(f.Check+" "+f.Service+" "+f.Member), "/")
}

// Findings returns the findings with one state, in the order of the checks.
func (r *VerifyReport) Findings(state string) (out []VerifyFinding) {
	for _, c := range r.Checks {
		for _, f := range c.Findings {
			if f.State == state {
				out = append(out, f)
			}
		}
	}
	return out
}

// ReasonVerifyFailed is the reason for which a service is not protected if its standby has failed a check that refuses moves.
const ReasonVerifyFailed = "verify-failed"

// ReasonVerifyPending is the reason for which a service is not protected until the verification of its standby has finished.
const ReasonVerifyPending = "verify-pending"

// ReasonQuorumAtRisk is the reason for which a service is not protected if a reachable member could not take part in a failover.
const ReasonQuorumAtRisk = "quorum-at-risk"
