package ticket

import "testing"

func TestAConcessionCodeFitsOneServiceAndOneTerm(t *testing.T) {
	for _, want := range []Concession{{Term: 1, Released: true}, {Term: 1}} {
		code := want.Code("db")
		if got, ok := ParseConcession("db", code); !ok || got != want {
			t.Errorf("%s is read as %+v, want %+v", code, got, want)
		}
		if _, ok := ParseConcession("web", code); ok {
			t.Errorf("the code of db, %s, is accepted for web", code)
		}
		for _, mistyped := range []string{"", "0", "1", "1-", "3" + code[1:], code[:len(code)-1]} {
			if _, ok := ParseConcession("db", mistyped); ok {
				t.Errorf("%q is accepted instead of %s", mistyped, code)
			}
		}
	}
}
