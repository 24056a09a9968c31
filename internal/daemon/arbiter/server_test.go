package arbiter

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestArbitersAreListedByNameWithTheirLastRequest(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		for _, name := range strings.Split("gfedcb", "") {
			p.invite(name, time.Hour)
		}
		_, ask := p.joined("a")
		p.must(errOf(ask("db", 1)))
		time.Sleep(time.Second)
		seats := p.List()
		if !slices.IsSortedFunc(seats, func(a, b Seat) int { return strings.Compare(a.Name, b.Name) }) ||
			seats[0].Heard != time.Second || seats[1].Heard >= 0 {
			t.Errorf("the list is %+v", seats)
		}
	})
}

func TestAnArbiterRefusesCallersBeyondItsLimits(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		a, ask := p.joined("shop")
		p.fails(errOf(ask(strings.Repeat("x", maxServiceName+1), 1)), "can track at most")
		synctest.Wait()
		callers := p.seats[a.ID].callers
		if len(callers) != 0 {
			t.Fatalf("%d closed connections are still counted", len(callers))
		}
		for range maxConnections {
			callers <- struct{}{}
		}
		p.fails(Probe(t.Context(), a), "limit of 256 connections")
	})
}

func TestAJoinThatCannotBeStoredIsRefused(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		token := p.invite("shop", time.Hour)
		p.must(os.RemoveAll(seatDir(p.dataDir, token.ID)))
		p.fails(errOf(Join(t.Context(), token, testSites)), "cannot store")
	})
}

func TestARemovedArbiterRefusesItsOpenConnections(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		p := openThirdPlace(t)
		a, _ := p.joined("shop")
		conn, err := dial(t.Context(), a)
		p.must(err)
		synctest.Wait()
		p.must(Remove(p.dataDir, "shop"))
		p.Look()
		p.fails(errOf(new(Client).exchange(t.Context(), a.ID, conn, request{})), "stopped or removed")
	})
}
