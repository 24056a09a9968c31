package claim

import "time"

// Success says whether an operation has left a service serving its clients.
type Success struct{ served bool }

// Holds reports whether the success is proven. Otherwise the result is unknown, or a failure.
func (s Success) Holds() bool { return s.served }

// SteadyFor is how long a service has to stay ready if one observation proves nothing. A program without a check is
// ready as soon as it has started, even if it exits a moment later.
const SteadyFor = time.Second

// Serving is the evidence about a service after an operation has started, moved or changed it.
type Serving struct {
	Ready    Fact          // the node that runs it reports it as ready and healthy
	Tested   Fact          // that report rests on a check or a notification that came after the operation
	ReadyFor time.Duration // without an interruption
}

// Success accepts only current facts.
func (e Serving) Success() Success {
	return Success{judge(0, e.Ready).Holds() && (judge(0, e.Tested).Holds() || e.ReadyFor >= SteadyFor)}
}
