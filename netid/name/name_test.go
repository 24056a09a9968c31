package name

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/daemons"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// testZone is example.org at a real named, in a network namespace of its own.
type testZone struct {
	*testing.T
	ns  *nstest.NS
	dir string
}

func serveZone(t *testing.T, records ...string) testZone {
	if why := daemons.Missing(daemons.NamedProgram); why != "" {
		t.Skip(why)
	}
	t.Parallel()
	z := testZone{t, nstest.New(t), t.TempDir()}
	z.ns.Addr("lo", "10.53.0.2/32")
	z.start(daemons.Named(z.dir, "127.0.0.1", records...))
	for end := time.Now().Add(tier.Hang); ; time.Sleep(20 * time.Millisecond) {
		s, err := z.record(0).openPrimary(t.Context())
		if err == nil {
			_, _, err = s.readZone()
			s.close()
		}
		if err == nil || time.Now().After(end) {
			z.must(err)
			return z
		}
	}
}

func (z testZone) must(err error) {
	z.Helper()
	if err != nil {
		z.Fatal(err)
	}
}

func (z testZone) start(argv []string, err error) {
	z.must(err)
	var log bytes.Buffer
	cmd := z.ns.Command(argv[0], argv[1:]...)
	cmd.Stderr = &log
	z.must(cmd.Start())
	z.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if z.Failed() {
			z.Logf("named: %s", log.Bytes()[max(0, log.Len()-1500):])
		}
	})
}

func (z testZone) record(term uint64, addrs ...string) Record {
	r := Record{Term: term, DNSSpec: cluster.DNSSpec{Name: daemons.Name, Server: "127.0.0.1:53", Key: filepath.Join(z.dir, daemons.KeyFile), TTL: 30 * time.Second}}
	for _, a := range addrs {
		r.Addresses = append(r.Addresses, netip.MustParseAddr(a))
	}
	r.dial = func(_ context.Context, network, address string) (c net.Conn, err error) {
		err = z.ns.Do(func() (err error) { c, err = net.Dial(network, address); return err })
		return c, err
	}
	return r
}

func (z testZone) read(r Record) (*session, *dns.SOA, entry) {
	z.Helper()
	s, err := r.openPrimary(z.Context())
	z.must(err)
	z.Cleanup(s.close)
	zone, have, err := s.readZone()
	z.must(err)
	return s, zone, have
}

// holds compares the name and the zone's serial, which counts the changes.
func (z testZone) holds(want string, serial uint32) {
	z.Helper()
	if _, zone, have := z.read(z.record(0)); addressList(have.addresses) != want || zone.Serial != serial {
		z.Fatalf("the name is %v at serial %d, want %s at %d", have.addresses, zone.Serial, want, serial)
	}
}

func (z testZone) point(r Record, says string) State {
	z.Helper()
	state := (&keeper{Record: r}).attempt(z.Context())
	if got := state.Sentence(state.Since); !strings.Contains(got, says) {
		z.Fatalf("got %q, want %q", got, says)
	}
	return state
}

func TestTheNameFollowsTheLatestTerm(t *testing.T) {
	z := serveZone(t, `* TXT "v=spf1 -all"`)
	paris, lyon := z.record(0, "10.1.0.50", "fd01::50"), z.record(1, "10.2.0.50")
	z.must(paris.Check(t.Context()))
	z.holds("no address", 1)
	z.point(paris, "caches may return no address until")
	z.holds("10.1.0.50, fd01::50", 2)
	moved := z.point(lyon, "caches may return 10.1.0.50, fd01::50 until")
	if again := z.point(lyon, "caches may return 10.1.0.50"); !again.Since.Equal(moved.Since) {
		t.Errorf("the next node of the site says since %v, the first said %v", again.Since, moved.Since)
	}
	z.point(paris, "a site with a newer ticket")
	z.must(paris.Check(t.Context()))
	z.holds("10.2.0.50", 3)
	z.point(z.record(4, "10.1.0.50", "fd01::50"), "caches may return 10.2.0.50 until")
}

func TestTheServerRefusesAnUpdateThatWasOvertaken(t *testing.T) {
	z := serveZone(t)
	for i := range uint64(2) { // without a guard, then with one
		late, zone, have := z.read(z.record(4*i, "10.1.0.50"))
		z.point(z.record(4*i+1, "10.2.0.50"), "has resolved to 10.2.0.50 since")
		if _, err := late.set(zone, have); err == nil {
			t.Error("the late update was taken")
		}
		z.holds("10.2.0.50", uint32(2+i))
	}
}

func TestCachesKeepTheOldAddressForItsOwnTTL(t *testing.T) {
	z := serveZone(t, "db 3600 A 10.1.0.50")
	begin := time.Now()
	if state := z.point(z.record(0, "10.1.0.50"), "has resolved to 10.1.0.50"); !state.CachedUntil.IsZero() {
		t.Errorf("only the TTL has changed: %+v", state)
	}
	if state := z.point(z.record(1, "10.2.0.50"), "caches may return 10.1.0.50"); state.CachedUntil.Before(begin.Add(time.Hour)) {
		t.Errorf("a cache that asked at %v keeps the answer for an hour: %+v", begin, state)
	}
}

func TestANameIsNotDoneUntilEveryServerGivesIt(t *testing.T) {
	z := serveZone(t, "@ NS ns2", "ns2 A 10.53.0.2", "db A 10.1.0.50")
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	var last State
	var started time.Time
	z.record(1, "10.2.0.50").Keep(ctx, func(s State) {
		if last = s; s.Problem == nil {
			cancel()
		} else if started.IsZero() && strings.Contains(s.Problem.What, "10.53.0.2:53 is not responding") {
			started = time.Now()
			z.start(daemons.Secondary(t.TempDir(), "10.53.0.2", "127.0.0.1"))
		}
	})
	if started.IsZero() || last.Problem != nil || last.CachedUntil.Before(started.Add(61*time.Second)) {
		t.Errorf("the secondary started at %v: %+v", started, last)
	}
	z.ns.Addr("lo", "10.53.0.3/32")
	z.start(daemons.Named(t.TempDir(), "10.53.0.3", "db A 10.1.0.50")) // it never transfers
	stale := z.record(1, "10.2.0.50")
	stale.ReadBack = []string{"10.53.0.3:53"}
	ctx, cancel = context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	stale.Keep(ctx, func(s State) {
		if last = s; s.Problem == nil || strings.Contains(s.Problem.What, "still returns") {
			cancel()
		}
	})
	if last.Problem == nil || last.Problem.What != "10.53.0.3:53 still returns 10.1.0.50" {
		t.Errorf("%+v", last)
	}
}

func TestCheckSaysWhyTheServerWouldRefuse(t *testing.T) {
	z := serveZone(t, "db CNAME ns")
	keyWith := func(old, new string) func(*Record) {
		return func(r *Record) {
			r.Key = filepath.Join(t.TempDir(), "key")
			z.must(os.WriteFile(r.Key, []byte(strings.Replace(daemons.Key, old, new, 1)), 0o600))
		}
	}
	for says, change := range map[string]func(*Record){
		"is a CNAME": func(*Record) {},
		"is not allowed to update www.example.org": func(r *Record) { r.Name = "www.example.org" },
		"is not authoritative for the zone":        func(r *Record) { r.Name = "db.example.net" },
		" apart; TSIG allows at most 5 min":        func(r *Record) { r.skew = -10 * time.Minute },
		"connection refused":                       func(r *Record) { r.Server = "127.0.0.1:54" },
		"no such file":                             func(r *Record) { r.Key += ".gone" },
		"is not a key file":                        func(r *Record) { r.Key = z.dir },
		"does not recognize the key other":         keyWith("db-key", "other"),
		"does not match the one in":                keyWith("b25s", "AAAA"),
		"algorithm must be one of":                 keyWith("sha256", "md5"),
		"not valid base64":                         keyWith("b25s", "?"),
		"exactly one key":                          keyWith("};", "};"+daemons.Key),
		"expected the format":                      keyWith(daemons.Key, daemons.Secret),
	} {
		r := z.record(0, "10.1.0.50")
		change(&r)
		p := AsProblem(r.Check(t.Context()))
		if p == nil || !strings.Contains(p.What, says) || p.Remedy == "" || strings.Contains(p.Error(), daemons.Secret[4:]) {
			t.Errorf("want %q, got %v", says, p)
		}
	}
	z.holds("no address", 1)
}

func TestKeyFilesAreReadAsPeopleSaveThem(t *testing.T) {
	want := tsigKey{"db-key.", dns.HmacSHA256, "//8vLw=="}
	for _, text := range []string{
		"\ufeffkey \"db-key\" {\r\n\u00a0algorithm hmac-sha256;\r\n\tsecret \"//8vLw==\";\r\n};",
		`# "old"` + "\nkey DB-Key. { /* a;\n b */ secret \"//8v\n Lw==\"; algorithm \"HMAC-SHA256\"; }; // end",
	} {
		if got, err := parseKey(text); got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestTheManualsKeyAndPolicyAreTheTestedOnes(t *testing.T) {
	if page, err := os.ReadFile("../../docs/guides/dns-and-routing.md"); !strings.Contains(string(page), daemons.Policy) {
		t.Error("the manual has another update-policy", err)
	}
	if why := daemons.Missing("/usr/sbin/tsig-keygen"); why != "" {
		t.Skip(why)
	}
	text, err := exec.Command("/usr/sbin/tsig-keygen", "db-key").Output()
	if key, unread := parseKey(string(text)); key.name != "db-key." {
		t.Error(err, unread)
	}
}
