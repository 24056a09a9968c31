package arbiter

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

var testSites = []string{"lyon", "paris"}

// thirdPlace is a server on a port of the loopback.
type thirdPlace struct {
	*testing.T
	*Server
	at netip.AddrPort
}

func openThirdPlace(t *testing.T) thirdPlace {
	p := thirdPlace{T: t, Server: NewServer(nstest.MemoryDir(t), slog.New(slog.DiscardHandler))}
	at := netip.MustParseAddrPort("127.0.0.1:0")
	if sockets.Simulated() != nil {
		at = netip.MustParseAddrPort("127.0.0.1:7400")
	}
	port, err := link.Listen(link.Config{Listen: []netip.AddrPort{at}, Other: p.Accept,
		Limits: link.Limits{HandshakeTimeout: time.Minute, HandshakesPerIP: 100}})
	p.must(err)
	p.at = port.Addrs()[0]
	var running sync.WaitGroup
	running.Go(func() { _ = port.Run(t.Context()) })
	t.Cleanup(func() { running.Wait(); p.Close() })
	return p
}

func (p thirdPlace) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p thirdPlace) fails(err error, says string) {
	p.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		p.Errorf("got %v, want %q", err, says)
	}
}

func (p thirdPlace) invite(name string, life time.Duration) *state.Arbiter {
	token, err := Add(p.dataDir, Seat{Name: name, Listen: p.at, Expires: time.Now().Add(life)}, p.at.String())
	p.must(err)
	p.Look()
	_, err = ParseToken(token[:len(token)-3])
	p.fails(err, "damaged")
	a, err := ParseToken(" " + token + "\r\n")
	p.must(err)
	return a
}

// joined returns a function that tells the arbiter a term, and returns the latest one that it knows.
func (p thirdPlace) joined(name string) (*state.Arbiter, func(service string, term uint64) (ticket.Answer, error)) {
	a, err := Join(p.Context(), p.invite(name, time.Hour), testSites)
	p.must(err)
	c := NewClient(func() *state.Arbiter { return a })
	p.Cleanup(c.Close)
	return a, func(service string, term uint64) (ticket.Answer, error) {
		answers, err := c.Ask(p.Context(), a.ID, []ticket.Question{{Service: service, Word: ticket.Word{Term: term}}})
		if err != nil {
			return ticket.Answer{}, err
		}
		return answers[0], nil
	}
}

func TestRegistersOutliveARunAndBelongToOneSeat(t *testing.T) {
	p := openThirdPlace(t)
	_, shop := p.joined("shop")
	_, mail := p.joined("mail")
	before, err := shop("db", 5)
	p.must(err)
	second := NewServer(p.dataDir, p.log)
	second.Look()
	p.fails(second.List()[0].Err, "another process")
	second.Close()
	p.Close()
	p.Look()
	if after, err := shop("db", 0); err != nil || after.Word.Term != 5 || after.Nonce == before.Nonce {
		t.Errorf("before the restart %+v, after it %+v, %v", before, after, err)
	}
	if other, err := mail("db", 0); err != nil || other.Word.Term != 0 {
		t.Errorf("another pair of sites is told %+v, %v", other, err)
	}
}

func TestNoAnswerLeavesThatIsNotOnTheDisk(t *testing.T) {
	p := openThirdPlace(t)
	a, ask := p.joined("shop")
	dir := seatDir(p.dataDir, a.ID)
	p.must(os.Rename(dir, dir+".away"))
	for range 2 { // the second question changes nothing in memory
		_, err := ask("db", 5)
		p.fails(err, "store the arbiter's votes")
	}
	p.must(os.Rename(dir+".away", dir))
	p.Look()
	if got, err := ask("db", 3); err != nil || got.Word.Term != 3 {
		t.Fatalf("with its disk back: %+v, %v", got, err)
	}
	p.Close()
	file, err := os.ReadFile(seatPath(p.dataDir, a.ID))
	p.must(err)
	p.must(os.WriteFile(seatPath(p.dataDir, a.ID), bytes.Replace(file, []byte(`"term":3`), []byte(`"term":1`), 1), 0o600))
	p.Look()
	p.fails(p.List()[0].Err, "is damaged")
	p.fails(Probe(t.Context(), a), "did not authenticate as this arbiter")
}

func TestATokenWorksOnceAndOnlyAtItsArbiter(t *testing.T) {
	p := openThirdPlace(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	token := p.invite("shop", time.Hour)
	p.fails(Probe(ctx, token), "no sites have joined")
	a, err := Join(ctx, token, testSites)
	p.must(err)
	_, err = Join(ctx, token, testSites)
	p.fails(err, "already been used")
	_, err = Join(ctx, p.invite("late", -time.Second), testSites)
	p.fails(err, "expired")
	_, err = Add(p.dataDir, Seat{Name: "shop"}, "")
	p.fails(err, "already")
	mistaken := *a
	mistaken.Access = slices.Concat(publicKey(newSeed()), a.Access[32:])
	p.fails(Probe(ctx, &mistaken), "key does not match")
	p.must(Remove(p.dataDir, "shop"))
	p.invite("shop", time.Hour)
	p.fails(Probe(ctx, a), "did not authenticate as this arbiter")
}

func TestOverlappingCallsGetTheirOwnAnswers(t *testing.T) {
	p := openThirdPlace(t)
	_, ask := p.joined("shop")
	var asking sync.WaitGroup
	for term := range uint64(6) {
		asking.Go(func() {
			for range 20 {
				if got, err := ask(strconv.FormatUint(term, 10), term); err != nil || got.Word.Term != term {
					t.Errorf("asked about term %d: %+v, %v", term, got, err)
				}
			}
		})
	}
	asking.Wait()
}

func errOf[T any](_ T, err error) error { return err }
