// Package claim builds the reassurances that hanode gives: that a service is protected, that a command or a promotion loses no data,
// and that no client relies on the writes in a divergent set.
//
// The zero value of each claim is unknown, and its fields are private. A good value therefore comes only from a function of this package,
// which takes the evidence by name. Evidence that the caller omits counts against the claim. The package is pure.
package claim

import "time"

// Fact is the result of an observation, with its age. The zero value was never observed.
type Fact struct {
	observed, holds bool
	age             time.Duration
}

// Observed returns a fact that was established age ago.
func Observed(holds bool, age time.Duration) Fact { return Fact{true, holds, age} }

// Current returns a fact that this member has just computed from its own state.
func Current(holds bool) Fact { return Observed(holds, 0) }

func (f Fact) proven() bool { return f == Current(true) }
