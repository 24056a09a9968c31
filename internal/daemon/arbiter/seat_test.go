package arbiter

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestAnArbiterIsAddedCompletelyOrNotAtAll(t *testing.T) {
	// The cleanup has to open the directories too.
	sysfault.Sweep{Skip: `^open .*/arbiters(/\w+)?$`}.Run(t, func(attempt sysfault.Attempt) {
		dir := nstest.MemoryDir(t)
		failed := attempt(func() error { return errOf(Add(dir, Seat{Name: "shop"}, "")) })
		if seats, err := List(dir); err != nil || (len(seats) == 1) != (failed == "") {
			t.Errorf("after a failure of %q: %v, %v", failed, seats, err)
		}
	})
}

func TestAnArbiterReportsAFailingDiskAndRecovers(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		a, ask := p.joined("shop")
		fault := func(call string, f func() error) {
			t.Helper()
			p.fails(sysfault.Fail(t, call, f), sysfault.Err.Error())
		}
		fault("^readdir", func() error { return errOf(Add(p.dataDir, Seat{Name: "mail"}, "")) })
		fault("^unlink", func() error { return Remove(p.dataDir, "shop") })
		p.fails(Remove(p.dataDir, "mail"), "not found")
		for _, call := range []string{"^open .*" + a.ID + "$", "^flock", "^read ", "^fsync"} {
			p.Close()
			fault(call, func() error { p.Look(); return p.List()[0].Err })
			p.fails(errOf(ask("db", 1)), "arbiter shop")
			p.Look()
			p.must(errOf(ask("db", 1)))
		}
	})
}

func TestTheTokenOfAMemberIsNotThatOfAnArbiter(t *testing.T) {
	p := thirdPlace{T: t}
	ca, err := pki.NewAuthority(pki.NewClusterID(), time.Now())
	p.must(err)
	token, err := ca.NewToken([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:1")}, cluster.RoleWitness, "", time.Now())
	p.must(err)
	p.fails(errOf(ParseToken(token.String())), "join token for a witness")
}
