package ticket

import "testing"

func TestAConcessionCodeFitsOneServiceOneTermAndItsRuns(t *testing.T) {
	for _, want := range []Concession{{Term: 1, Released: true, For: 7}, {Term: 1, For: 7}} {
		code := want.Code("db", 5, 7)
		if got, ok := ParseConcession("db", code, 7); !ok || got != want {
			t.Errorf("%s is read as %+v, want %+v", code, got, want)
		}
		if _, ok := ParseConcession("web", code, 7); ok {
			t.Errorf("the code of db, %s, is accepted for web", code)
		}
		if _, ok := ParseConcession("db", code, 8); ok {
			t.Errorf("%s is accepted by another run", code)
		}
		for _, mistyped := range []string{"", "0", "1", "1-", "3" + code[1:], code[:len(code)-1]} {
			if _, ok := ParseConcession("db", mistyped, 7); ok {
				t.Errorf("%q is accepted instead of %s", mistyped, code)
			}
		}
	}
}

func TestTheCodeOfAnOlderVersionNeedsContactInThisRun(t *testing.T) {
	const code = "5-82be2b2e"
	c, ok := ParseConcession("db", code, 7)
	if !ok || c.Code("db", 0) != code {
		t.Fatalf("%s is read as %+v", code, c)
	}
	r := Record{Phase: Away, Term: 4}
	if r.MayUse(c, Claimant{Run: 7}) || !r.MayUse(c, Claimant{Run: 7, MetOlder: true}) {
		t.Error("the answer does not depend on the contact")
	}
}
