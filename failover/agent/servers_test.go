package agent

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/miekg/dns"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/remedy"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestPingSucceedsIfTheAddressAnswers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: an echo request is sent by a raw socket")
	}
	wantResult(t, once(t, "ping", "127.0.0.1", tier.Timeout(time.Second)), true, "reply from 127.0.0.1")
	wantResult(t, once(t, "ping", "::1", tier.Timeout(time.Second)), true, "reply from ::1")
	wantResult(t, once(t, "ping", "no..name", tier.Hang), false, "")
}

func TestDNSSucceedsIfTheServerAnswersForTheName(t *testing.T) {
	t.Parallel()
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &dns.Server{PacketConn: pc, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		a := new(dns.Msg).SetReply(q)
		switch q.Question[0].Name {
		case "broken.org.":
			a.Rcode = dns.RcodeServerFailure
		case "private.org.":
			a.Rcode = dns.RcodeRefused
		case "gone.org.":
			a.Rcode = dns.RcodeNameError
		case "slow.org.":
			time.Sleep(2200 * time.Millisecond)
		}
		w.WriteMsg(a)
	})}
	go srv.ActivateAndServe()
	defer srv.Shutdown()
	at := "@" + pc.LocalAddr().String()
	wantResult(t, once(t, "dns", "example.org"+at, tier.Timeout(time.Second)), true, "resolved example.org")
	wantResult(t, once(t, "dns", "broken.org"+at, tier.Timeout(time.Second)), false, "SERVFAIL")
	verdictUnlessStrict(t, cluster.CheckSpec{Kind: "dns", Target: "private.org" + at}, "not run", "REFUSED")
	_, err = askDNS(t.Context(), "gone.org"+at)
	if cause, _ := causeOf(err); cause != remedy.NotFound {
		t.Errorf("a missing name would restart the server: %v", err)
	}
	wantResult(t, once(t, "dns", "slow.org"+at, tier.Timeout(10*time.Second)), true, "resolved slow.org") // the library's own limit is 2 s
	wantResult(t, once(t, "dns", "example.org@127.0.0.1:1", 300*time.Millisecond), false, "")
}

func TestSMTPSucceedsIfTheServerGreets(t *testing.T) {
	l := listen(t)
	greeting := make(chan string, 2)
	quit := make(chan string, 2)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(c, "%s\r\n", <-greeting)
			line, _ := bufio.NewReader(c).ReadString('\n')
			quit <- strings.TrimSpace(line)
			fmt.Fprint(c, "221 bye\r\n")
			c.Close()
		}
	}()
	greeting <- "220 mx.example.org ESMTP"
	wantResult(t, once(t, "smtp", l.Addr().String(), tier.Timeout(time.Second)), true, "mx.example.org")
	if said := <-quit; said != "QUIT" {
		t.Errorf("it left with %q", said)
	}
	greeting <- "421 too busy"
	wantResult(t, once(t, "smtp", l.Addr().String(), tier.Timeout(time.Second)), false, "too busy")
}

// A real PostgreSQL with the rules for local connections that distributions install: only the user postgres of the machine is the user postgres there.
func TestPostgresSucceedsIfTheServerAnswersAQuery(t *testing.T) {
	bins, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	who, err := user.Lookup("postgres")
	if os.Getuid() != 0 || len(bins) == 0 || err != nil {
		t.Skip("needs root and an installed PostgreSQL")
	}
	dir, err := os.MkdirTemp("/tmp", "hanode-pg-") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	run := func(script string) {
		t.Helper()
		if out, err := exec.Command("su", "postgres", "-s", "/bin/sh", "-c", "cd / && PATH="+bins[len(bins)-1]+":$PATH && "+script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	if out, err := exec.Command("chown", who.Username, dir).CombinedOutput(); err != nil {
		t.Fatalf("%s", out)
	}
	run("initdb -D " + dir + "/data --auth-local=peer --auth-host=reject >/dev/null")
	run("sed -i '1i local template1 all scram-sha-256' " + dir + "/data/pg_hba.conf")
	target := "host=" + dir + " user=postgres"
	wantResult(t, once(t, "postgres", target, tier.Timeout(time.Second)), false, "")
	run("pg_ctl -w -D " + dir + "/data -o \"-k " + dir + " -c listen_addresses=''\" -l " + dir + "/log start >/dev/null")
	defer run("pg_ctl -w -m immediate -D " + dir + "/data stop >/dev/null")
	wantResult(t, once(t, "postgres", target, tier.Timeout(5*time.Second)), true, "is responding")
	wantResult(t, once(t, "postgres", target+" dbname=nothing", tier.Timeout(5*time.Second)), false, "does not exist")
	verdictUnlessStrict(t, cluster.CheckSpec{Kind: "postgres", Target: target + " dbname=template1"}, "not run", "password authentication failed")
	if os.Geteuid() != 0 {
		t.Error("this process is not root any more")
	}
}

func TestPostgresSaysWhyItCannotConnect(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			server := pgproto3.NewBackend(c, c)
			first, _ := server.ReceiveStartupMessage()
			if _, tls := first.(*pgproto3.SSLRequest); tls {
				fmt.Fprint(c, "N")
			} else {
				server.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: postgresTooManyConnections, Message: "sorry, too many clients already"})
				server.Flush()
			}
			c.Close()
		}
	}()
	target := fmt.Sprintf("host=127.0.0.1 port=%d user=postgres sslmode=prefer", l.Addr().(*net.TCPAddr).Port)
	wantResult(t, once(t, "postgres", target, tier.Hang), true, "too many clients")
	l.Close()
	if r, want := once(t, "postgres", target, tier.Hang), fmt.Sprintf("dial tcp %s: connect: connection refused", l.Addr()); r.OK || r.Output != want {
		t.Errorf("%+v, want a failure with only %q", r, want)
	}
}
