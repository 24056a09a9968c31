package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

func (m machine) listen() (*Witness, error) {
	w, err := listen("state", "test", slog.New(slog.DiscardHandler), rt.Report{})
	if err == nil {
		m.Cleanup(w.ep.Close)
	}
	return w, err
}

// simulate runs a witness in simulated time. Its join socket is obstructed, because a real socket would stop the clock.
func (m machine) simulate() (w *Witness, stop func()) {
	m.must(os.MkdirAll("state/"+door+"/obstacle", 0o700))
	w, err := m.listen()
	m.must(err)
	ctx, cancel := context.WithCancel(m.Context())
	done := make(chan error, 1)
	go func() { done <- runWithSocket(ctx, w, api.RunOptions{}) }()
	stop = sync.OnceFunc(func() { cancel(); m.must(<-done) })
	m.Cleanup(stop)
	synctest.Wait()
	return w, stop
}

// reports waits until the summary of the status begins with a text.
func (m machine) reports(w *Witness, want string) {
	m.Helper()
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		s, got := live(w, api.RunOptions{}), ""
		for _, c := range s.Clusters {
			got += fmt.Sprintf("%s %s (%s) ", cmp.Or(c.Name, c.ID), c.State, c.Note)
		}
		for _, a := range s.Arbiters {
			got += a.Name + " " + a.State + " "
		}
		if strings.HasPrefix(got, want) {
			return
		}
		if time.Since(began) > tier.Hang {
			m.Fatalf("the status is %q, want %q", got, want)
		}
	}
}

func TestARemovedWitnessSaysSoAndLeavesWithoutFurtherAdvice(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		a, token := m.found("shop", 1)
		m.wantFault("^mkdir state$", joinLine(token, 0))
		m.want(joinLine(token, 0), 0, "cluster shop")
		w, stop := m.simulate()
		m.reports(w, "shop up ()")
		if running := w.members(); len(running) != 1 {
			t.Errorf("systemd's watchdog covers %v", running)
		}
		o, err := a.Commit(t.Context(), &state.Command{MemberRemove: &state.MemberRemove{Name: "w"}})
		m.must(errors.Join(err, o.Err()))
		m.reports(w, "shop failed (w was removed")
		stop()
		w, stop = m.simulate()
		m.reports(w, "shop failed (w was removed")
		stop()
		if status, out := m.call("leave shop --yes"); status != 0 || !strings.Contains(out, "already removed") || strings.Contains(out, "member remove") {
			t.Errorf("leave: exit status %d: %s", status, out)
		}
	})
}

func TestDamagedClustersDoNotStopTheOthers(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		m.stateOf("a", 0)
		names := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}
		for _, name := range names[1:] {
			m.must(errors.Join(os.Mkdir("state/"+name, 0o700), os.WriteFile("state/"+name+"/identity.json", nil, 0o600)))
		}
		w, _ := m.simulate()
		if got := w.List(); !slices.EqualFunc(got, names, func(s Served, name string) bool { return s.Dir == "state/"+name }) {
			t.Errorf("the clusters at the start are %+v", got)
		}
		m.reports(w, "a joining () b failed (state/b is not a state directory")
		m.reports(w, "a up () b failed")
	})
}

func TestTheStatusFollowsTheLifeOfAnArbiter(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		token, err := addArbiter("east", arbiterOptions{advertise: address(0), dataDir: "state", ttl: time.Hour})
		m.must(err)
		w, stop := m.simulate()
		m.want("arbiter add west --ttl 3s --advertise "+address(0), 0, "token")
		m.reports(w, "east invited west invited")
		invited, err := arbiter.ParseToken(token.Token)
		m.must(err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = arbiter.Join(ctx, invited, []string{"lyon", "paris"})
		m.must(err)
		m.reports(w, "east up west expired")
		if got := live(w, api.RunOptions{}).Listen; got != address(0) {
			t.Errorf("the witness listens on %q", got)
		}
		stop()
		w, _ = m.simulate()
		m.reports(w, "east up west expired")
	})
}

func TestAWitnessThatCannotServeItsPortExitsWithAnError(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		m.want("arbiter add east --advertise "+address(0), 0, "token")
		open := func() error { _, err := m.listen(); return err }
		for _, call := range []string{"^open state$", "^open .*arbiters$"} {
			m.fails(sysfault.Fail(t, call, open), sysfault.Err.Error())
		}
		w, err := m.listen()
		m.must(err)
		m.fails(open(), "in use")
		w.ep.Close()
		m.fails(runWithSocket(t.Context(), w, api.RunOptions{}), "the endpoint")

		w, err = m.listen()
		m.must(err)
		m.fails(runWithSocket(t.Context(), w, api.RunOptions{Socket: os.DevNull + "/socket"}), "cannot create the socket directory")
	})
}

func TestAWitnessNotifiesSystemdAndClosesItsSockets(t *testing.T) {
	m := newMachine(t)
	m.want("arbiter add east --advertise "+address(6), 0, "token")
	w, err := m.listen()
	m.must(err)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	o := api.RunOptions{Socket: "status.sock"}
	for _, call := range []string{"^bind", "^chmod"} {
		m.fails(sysfault.Fail(t, call, func() error { return serve(ctx, w, o) }), sysfault.Err.Error())
		_, err := os.Stat(o.Socket)
		m.fails(err, "no such file")
	}
	m.must(errors.Join(os.WriteFile(o.Socket, nil, 0o600), os.WriteFile("state/"+door, nil, 0o600))) // left by a crash
	dir, err := os.Getwd()
	m.must(err)
	systemd, err := net.ListenPacket("unixgram", "n")
	m.must(err)
	t.Setenv("NOTIFY_SOCKET", "n")
	done := make(chan error, 1)
	go func() { done <- runWithSocket(ctx, w, o) }()
	m.must(systemd.SetDeadline(time.Now().Add(tier.Hang)))
	_, _, err = systemd.ReadFrom(make([]byte, 64))
	m.must(errors.Join(err, systemd.Close()))
	for _, socket := range []string{o.Socket, "state/" + door} {
		var c net.Conn
		m.await(socket+" accepts", func(*api.WitnessStatus) bool { c, err = net.Dial("unix", socket); return err == nil })
		m.must(errors.Join(c.SetDeadline(time.Now().Add(tier.Hang)), c.(*net.UnixConn).CloseWrite()))
		_, err := io.ReadAll(c)
		m.must(errors.Join(err, c.Close()))
		if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is not private: %v, %v", socket, info, err)
		}
	}
	m.must(os.Remove(o.Socket))
	m.await("the deleted socket is recreated", func(*api.WitnessStatus) bool { _, err := os.Stat(o.Socket); return err == nil })
	cancel()
	m.must(<-done)
	if open := sysfault.OpenFiles(dir + "/state"); len(open) > 0 {
		t.Errorf("still open: %v", open)
	}
}

func TestAJoinThroughARunningWitnessReportsWhyItFailed(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		ask := func(witness func(net.Conn)) error {
			near, far := linktest.Pipe()
			go witness(far)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			_, err := askToJoin(ctx, near, member.JoinOptions{Name: "w", Advertise: "db03"})
			if took := time.Since(began); took > time.Second {
				t.Errorf("the join took %v", took)
			}
			return err
		}
		m.fails(ask(func(net.Conn) {}), "context deadline exceeded")
		m.fails(ask(func(c net.Conn) { c.Close() }), "did not respond")
		m.fails(ask(func(c net.Conn) { new(Witness).answer(t.Context(), c) }), "invalid --advertise")
	})
}

func TestNeitherEndOfTheJoinSocketWaitsForever(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		m := newMachine(t)
		near, _ := net.Pipe()
		_, err := askToJoin(t.Context(), near, member.JoinOptions{})
		m.fails(err, "did not respond")
		for _, request := range []string{"{", "{}"} { // the client reads no answer
			near, far := net.Pipe()
			go io.WriteString(near, request)
			began := time.Now()
			if new(Witness).answer(t.Context(), far); time.Since(began) != 5*time.Second {
				t.Errorf("after %q, the witness waited %v", request, time.Since(began))
			}
		}
	})
}

func TestCommandsCloseTheirConnectionToTheWitness(t *testing.T) {
	m := newMachine(t)
	m.must(os.Mkdir("state", 0o700))
	for socket, line := range map[string]string{"status.sock": "list", "state/" + door: joinLine("t", 0)} {
		l, err := net.Listen("unix", socket)
		m.must(err)
		defer l.Close()
		accepted := make(chan net.Conn, 1)
		go func() {
			if c, err := l.Accept(); err == nil {
				accepted <- c
				io.WriteString(c, `{"identity":{"cluster":"shop","advertise":["x"]},"clusters":[{"name":"shop"}]}`)
			}
		}()
		m.want(line, 0, "shop")
		c := <-accepted
		_, err = io.WriteString(c, "\n")
		if c.Close(); err == nil {
			t.Errorf("the connection to %s is still open", socket)
		}
	}
}
