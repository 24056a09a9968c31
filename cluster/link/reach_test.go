package link_test

import "testing"

// Otherwise, every probe would fall back to a full handshake.
func TestAMemberAnswersReach(t *testing.T) {
	t.Parallel()
	a, b := patientPair(t)
	through(a, b)
	keyedBoth(t, a, b)
	if err := a.Reach(t.Context(), b.person.id); err != nil {
		t.Error(err)
	}
}
