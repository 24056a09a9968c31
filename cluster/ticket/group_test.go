package ticket

import "testing"

func TestAnAgreementOnAMemberLastsWhileItStaysInTheGroup(t *testing.T) {
	var a Agreement
	two, three := []string{"db", "web"}, []string{"db", "app", "web"}
	want := func(when string, db, app bool) {
		t.Helper()
		if a.SharesDeadline("db") != db || a.SharesDeadline("app") != app {
			t.Errorf("%s: shares the deadline of db: %v, of app: %v", when, a.SharesDeadline("db"), a.SharesDeadline("app"))
		}
	}
	a.Follow(10, two)
	a.Hear(9, Answer{Members: MembershipOf(two)})
	want("after the answer to an earlier question", true, true)
	a.Hear(11, Answer{Members: MembershipOf([]string{"web", "db"})})
	a.Hear(12, Answer{})
	want("after an agreement and a stale answer", false, true)
	a.Follow(20, three)
	a.Hear(21, Answer{Members: MembershipOf(two)})
	want("after app has joined", false, true)
	a.Hear(22, Answer{Members: MembershipOf(three)})
	want("after the second agreement", false, false)
	a.Follow(30, two)
	a.Follow(31, three)
	want("after app has left and joined again", false, true)
}
