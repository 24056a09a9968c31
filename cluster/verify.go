package cluster

import "time"

const (
	// DefaultVerifyEvery is the interval of scheduled verifications if the spec names none.
	DefaultVerifyEvery = 7 * 24 * time.Hour
	// MaxVerifyTimeout bounds a user-defined check, so that a whole verification takes less than 10 s.
	MaxVerifyTimeout = 5 * time.Second
	// MaxVerifies bounds the verify blocks of a service.
	MaxVerifies = 32
)

// VerifySpec is a verify block: a user-defined check of `hanode verify`.
type VerifySpec struct {
	Name       string        `json:"name"`
	Exec       []string      `json:"exec"`
	Timeout    time.Duration `json:"timeout"`
	Severity   string        `json:"severity"`     // fail, warn
	On         string        `json:"on,omitempty"` // all, active, standby; only in a service
	Remedy     string        `json:"remedy,omitempty"`
	BeforeMove bool          `json:"before_move,omitempty"`
	Account
}

// RunsOn reports whether the check runs on a node with the given role.
func (v *VerifySpec) RunsOn(active bool) bool {
	return v.On != "active" && v.On != "standby" || active == (v.On == "active")
}
