package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

// replying starts a server that sends a reply to each client, and returns its address.
func replying(t *testing.T, reply []byte) string {
	l := listen(t)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			c.Write(reply)
		}
	}()
	return l.Addr().String()
}

// verdictUnlessStrict also expects a failure if the check is strict, or if only a standby runs it.
func verdictUnlessStrict(t *testing.T, k cluster.CheckSpec, want, says string) {
	t.Helper()
	verdict(t, k, Deps{}, want, says)
	k.Strict = true
	verdict(t, k, Deps{}, "failed", says)
	k.Strict, k.From = false, []string{"standby"}
	verdict(t, k, Deps{}, "failed", says)
}

func TestAServerThatRefusesIsAlive(t *testing.T) {
	for code, want := range map[string]string{"53300": "warning", "28000": "not run", "28P01": "not run", "3D000": "not run", "57P03": "failed", "58030": "failed"} {
		reply, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: code}).Encode(nil)
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "postgres", Target: "postgres://u@" + replying(t, reply) + "/?sslmode=disable"}, want, code)
	}
	for n, want := range map[int]string{1040: "warning", 1045: "not run", 1820: "not run", 4151: "not run", 1047: "failed", 1053: "failed"} {
		reply := append([]byte{10, 0, 0, 0, 0xff, byte(n), byte(n >> 8)}, "go away"...)
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "mysql", Target: "u@tcp(" + replying(t, reply) + ")/"}, want, strconv.Itoa(n))
	}
	for greeting, want := range map[string]string{"421 too busy": "not run", "554 denied": "not run", "+OK POP3": "failed"} {
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "smtp", Target: replying(t, []byte(greeting+"\r\n"))}, want, greeting[:3])
	}
	for status, want := range map[int]string{401: "not run", 403: "not run", 429: "warning", 404: "failed", 503: "failed"} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "http", Target: s.URL}, want, strconv.Itoa(status))
		s.Close()
	}
}

func TestARejectedHandshakeIsARefusal(t *testing.T) {
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	s.StartTLS()
	defer s.Close()
	verdictUnlessStrict(t, cluster.CheckSpec{Kind: "http", Target: s.URL}, "not run", "remote error")
	verified := strings.Replace(s.URL, "127.0.0.1", "0.0.0.0", 1) // the same socket
	verdictUnlessStrict(t, cluster.CheckSpec{Kind: "http", Target: verified}, "not run", "certificate")
}

func TestACheckThatCannotRunSaysNothing(t *testing.T) {
	missing := cluster.CheckSpec{Kind: "exec", Argv: []string{"/no/such/check"}}
	verdictUnlessStrict(t, missing, "not run", "/no/such/check")
	verdict(t, missing, Deps{Starting: func() bool { return true }}, "failed", "/no/such/check")
	for status, want := range map[int]string{1: "failed", 126: "not run", 127: "not run"} {
		verdictUnlessStrict(t, script(tier.Hang, fmt.Sprint("echo why; exit ", status)), want, fmt.Sprint(status, ": why"))
	}
	t.Setenv("OCF_ROOT", t.TempDir())
	verdictUnlessStrict(t, cluster.CheckSpec{Kind: "ocf", Target: "test:x"}, "not run", "not installed")
}

func TestAnUnreachableNameServerIsNoFaultOfTheService(t *testing.T) {
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	for kind, target := range map[string]string{"tcp": "app.invalid:80", "http": "http://app.invalid/"} {
		ctx, giveUp := context.WithCancel(t.Context())
		ended := t.Context().Done()
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			giveUp()
			<-ended
			return nil, net.ErrClosed
		}}
		if r := Once(ctx, cluster.CheckSpec{Kind: kind, Target: target, Every: time.Second, Timeout: tier.Hang, Failures: 1}, Deps{}); !r.NotRun {
			t.Errorf("%s: %+v", kind, r)
		}
		giveUp()
	}
}

func TestAStandbyAlsoRunsAPingThatCanMoveTheService(t *testing.T) {
	for then, want := range map[string]bool{"failover": true, "ignore": false} {
		synctest.Test(t, func(t *testing.T) {
			k, sv, ran := spec3(), &cluster.ServiceSpec{OnFailure: cluster.OnFailure{Then: then}}, false
			k.Kind, k.From = "ping", []string{"active"}
			d := Deps{Role: func() string { return "standby" }, Service: func() *cluster.ServiceSpec { return sv }}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			passes := func(context.Context, *cluster.CheckSpec, *Deps) Result { return Result{OK: true} }
			if err := run(ctx, []cluster.CheckSpec{k}, d.filled(), passes, func(Status) { ran = true }); err != nil || ran != want {
				t.Errorf("then = %s: ran %v, error %v", then, ran, err)
			}
		})
	}
}

func TestARecoveryGetsAsMuchTimeAsAStart(t *testing.T) {
	postgres := func(message string) string {
		reply, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: "57P03", Message: "the database system is " + message}).Encode(nil)
		return "postgres://u@" + replying(t, reply) + "/?sslmode=disable"
	}
	sv := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{StartTimeout: time.Minute}}}
	for _, c := range []struct {
		kind, target string
		want         State
	}{
		{"postgres", postgres("in recovery mode"), StateUnknown},
		{"postgres", postgres("shutting down"), StateFailed},
		{"postgres", "host=/no/such/dir user=root", StateUnknown},
		{"mysql", "root@unix(/no/such/socket)/", StateUnknown},
		{"redis", replying(t, []byte("-LOADING\r\n")), StateUnknown},
	} {
		k := cluster.CheckSpec{Kind: c.kind, Target: c.target, Every: time.Second, Timeout: tier.Hang, Failures: 1}
		failure, j := Once(t.Context(), k, Deps{Service: func() *cluster.ServiceSpec { return sv }}), NewJudge(k)
		step := func(at time.Duration, r Result, want State) {
			if j.Result(cluster.Instant(at), r); j.Status().State != want {
				t.Errorf("%s after %v: %+v, want %s", c.target, at, j.Status(), want)
			}
		}
		step(time.Second, failure, StateFailed) // so the service is not ready yet
		step(2*time.Second, Result{OK: true}, StateOK)
		step(61*time.Second, failure, c.want)
		step(62*time.Second, failure, StateFailed)
	}
}

func TestAFullConnectionTrackingTableIsNoFaultOfTheService(t *testing.T) {
	defer func(dir string) { conntrackDir = dir }(conntrackDir)
	conntrackDir = t.TempDir()
	writeFile(t, conntrackDir+"/nf_conntrack_max", "1000\n")
	for count, want := range map[string]string{"900\n": "failed", "998\n": "not run"} {
		writeFile(t, conntrackDir+"/nf_conntrack_count", count)
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "http", Target: "http://" + replying(t, nil), Timeout: 20 * time.Millisecond}, want, "no response")
	}
}

func TestOnlyAnOrdinaryCheckReportsAMissingPage(t *testing.T) {
	sv := &cluster.ServiceSpec{OnFailure: cluster.OnFailure{Then: "failover"}}
	for status, want := range map[int]bool{400: true, 404: true, 410: true, 408: false, 500: false} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		for i, k := range []cluster.CheckSpec{{}, {Strict: true}, {OnFailure: &cluster.OnFailure{Restarts: 1}}} {
			k.Kind, k.Target, k.Every, k.Timeout, k.Failures = "http", s.URL, time.Second, tier.Hang, 1
			j := NewJudge(k)
			if j.Result(1, Once(t.Context(), k, Deps{Service: func() *cluster.ServiceSpec { return sv }})); j.Status().State != StateFailed || j.Status().NotFound != (want && i == 0) {
				t.Errorf("status %d, check %d: %+v", status, i, j.Status())
			}
		}
		s.Close()
	}
}

func TestAMissingPageDoesNotCountTowardAnotherFailure(t *testing.T) {
	j, missing, hung := NewJudge(spec3()), Result{NotFound: true}, Result{Hung: true}
	for i, c := range []struct {
		result Result
		want   State
	}{{Result{OK: true}, StateOK}, {missing, StateFailing}, {missing, StateFailing}, {missing, StateFailed}, {Result{NotRun: true}, StateFailed},
		{hung, StateFailed}, {hung, StateFailed}, {hung, StateFailed}} {
		if j.Result(cluster.Instant(i+1), c.result); j.Status().State != c.want || j.Status().NotFound != (i >= 1 && i <= 6) || j.Status().Hung != (i == 7) {
			t.Errorf("result %d: %+v, want %s", i, j.Status(), c.want)
		}
	}
}

func TestAlternatingKindsOfFailureFailACheck(t *testing.T) {
	byTime := spec3()
	byTime.For = 2 * time.Second
	for _, spec := range []cluster.CheckSpec{spec3(), byTime} {
		j := NewJudge(spec)
		j.Result(1, Result{OK: true})
		for i := 1; i <= 8; i++ {
			if j.Result(cluster.Instant(i)*cluster.Instant(time.Second), Result{NotFound: i%2 == 1}); (j.Status().State == StateFailed) != (i >= 3) {
				t.Errorf("for = %s, failure %d: %+v", spec.For, i, j.Status())
			}
		}
	}
}

func TestACertificateWarnsBeforeItExpires(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Date(2030, 1, 2, 3, 4, 0, 0, time.UTC)
	for _, c := range []struct {
		lifetime, left time.Duration
		warns          bool
	}{{90 * day, 15 * day, false}, {90 * day, 13 * day, true}, {day, 7 * time.Hour, false}, {day, 4 * time.Hour, true}} {
		err := expiresSoon(&x509.Certificate{NotBefore: end.Add(-c.lifetime), NotAfter: end}, end.Add(-c.left))
		if has[warning](err) != c.warns || c.warns && !strings.Contains(err.Error(), "2030-01-02 at 03:04 UTC") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestATimeoutWhileTheMachineThrashesIsNoFaultOfTheService(t *testing.T) {
	defer func(pressure, info string) { memoryPressureFile, memoryInfoFile = pressure, info }(memoryPressureFile, memoryInfoFile)
	memoryPressureFile, memoryInfoFile = t.TempDir()+"/memory", t.TempDir()+"/meminfo"
	setStall := func(d time.Duration) {
		writeFile(t, memoryPressureFile, fmt.Sprintf("some avg10=0.00 avg60=0.00 avg300=0.00 total=%d\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=5\n", d.Microseconds()))
	}
	for _, c := range []struct {
		stall  time.Duration
		free   int // percent
		strict bool
		runs   int // until the check has failed
	}{{time.Microsecond, 2, false, 1}, {time.Hour, 2, false, maxStarved + 1}, {time.Hour, 30, false, 1}, {time.Hour, 2, true, 1}} {
		writeFile(t, memoryInfoFile, fmt.Sprintf("MemTotal:  100 kB\nMemFree:  1 kB\nMemAvailable:  %d kB\n", c.free))
		setStall(time.Second)
		k := cluster.CheckSpec{Kind: "http", Target: "http://" + replying(t, nil), Every: time.Second, Timeout: 20 * time.Millisecond, Failures: 1, Strict: c.strict}
		readings := 0 // the clock is read before and after the run
		result := Once(t.Context(), k, Deps{Now: func() cluster.Instant {
			if readings++; readings == 2 {
				setStall(time.Second + c.stall)
			}
			return cluster.Instant(readings) * cluster.Instant(time.Second)
		}})
		j, runs := NewJudge(k), 0
		for ; j.Status().State != StateFailed && runs < 100; runs++ {
			j.Result(result.At, result)
		}
		if runs != c.runs || !j.Status().Hung || strings.Contains(result.Output, "short of memory") != (c.runs > 1) {
			t.Errorf("%+v: %+v after %d runs", c, j.Status(), runs)
		}
	}
}
