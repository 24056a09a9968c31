package member

import "github.com/hanode/hanode/failover/decide"

// Ask answers one question about the state. The question is put on the loop, so that what it reads belongs together. When the member has ended, the answer is the zero value.
func Ask[T any](m *Member, question func(*decide.Core) T) T {
	var answer T
	_ = m.On(func(c *decide.Core) { answer = question(c) })
	return answer
}
