package site

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

// guestOfParis has heard entry 40 of the log of a site that holds db.
func guestOfParis(t *testing.T, dir string) (*Sites, *Guest) {
	g := &Guest{cfg: Config{Dir: dir, changed: func() {}}, log: slog.New(slog.DiscardHandler), id: ident{Site: "paris"}, told: new(Told), lines: map[string]*hostLine{}}
	if err := g.loadRollback(); err != nil {
		t.Fatal(err)
	}
	g.hear("a", nil, toldAt(40, 1000))
	return &Sites{Host: NewHost(nil, g.log), guests: map[string]*visit{"paris": {Guest: g}}}, g
}

func toldAt(index uint64, time int64) *Told {
	return &Told{Index: index, LogTime: time, Copies: []Copy{{Service: "db"}}, Blocks: []Block{{Service: "db", Held: true}}}
}

func TestALaggingOrOlderNodeIsNoRollback(t *testing.T) {
	s, g := guestOfParis(t, t.TempDir())
	for _, told := range []*Told{toldAt(30, 900), toldAt(39, 1000), toldAt(40, 1000), toldAt(20, 0), toldAt(41, 1000), toldAt(50, 2000)} {
		if g.hear("b", nil, told); s.RolledBack("db") != "" {
			t.Fatalf("entry %d at %d counts as a rollback", told.Index, told.LogTime)
		}
	}
}

func TestARollbackIsRememberedUntilItIsAccepted(t *testing.T) {
	for what, reveal := range map[string]func(*Sites, *Guest){
		"a lower index":               func(_ *Sites, g *Guest) { g.hear("a", nil, toldAt(31, 2000)) },
		"the same index":              func(_ *Sites, g *Guest) { g.hear("a", nil, toldAt(40, 2000)) },
		"the clock was restored, too": func(_ *Sites, g *Guest) { g.hear("a", nil, toldAt(45, 500)) },
		"a call comes first":          func(s *Sites, _ *Guest) { s.protectedFrom("paris", logMark{31, 2000}) },
	} {
		dir := nstest.MemoryDir(t)
		s, g := guestOfParis(t, dir)
		reveal(s, g)
		grown := toldAt(90, 3000)
		grown.Unshared = []string{"db"}
		g.hear("a", nil, grown)
		told := s.Visit("paris").Told
		if _, follows := s.Source("db"); follows || told.Block("db").Held || len(told.Unshared) > 0 || !slices.Contains(s.protectedFrom("paris", grown.mark()), "db") {
			t.Errorf("%s: db is not protected after the log has grown: %+v", what, told)
		}
		if s, _ = guestOfParis(t, dir); s.RolledBack("db") != "paris" {
			t.Errorf("%s: a restart forgets the rollback", what)
		}
		accept := func() error { return s.AcceptRollback("db") }
		wantText(t, sysfault.Fail(t, "^rename", accept), sysfault.Err.Error())
		must(t, accept())
		s, _ = guestOfParis(t, dir)
		if _, follows := s.Source("db"); !follows {
			t.Errorf("%s: db stays protected after the release", what)
		}
	}
}

func TestASecondRollbackListsEachServiceOnce(t *testing.T) {
	s, g := guestOfParis(t, nstest.MemoryDir(t))
	g.rollback.Services = []string{"db", "web"}
	want(t, "protected services", s.protectedFrom("paris", logMark{31, 2000}), "[db web]")
}
