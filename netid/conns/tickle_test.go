package conns

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/stall"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/netid/gate"
)

func boottime() cluster.Instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err)
	}
	return cluster.Instant(ts.Nano())
}

// An idle client would hang for ever, one whose server did not read for up to two minutes.
func TestClientsHearOfATakeoverAtOnceThroughEachFormOfTheGate(t *testing.T) {
	t.Parallel()
	for _, form := range []gate.Form{gate.TCX, gate.Clsact, gate.NFT} {
		t.Run(string(form), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			var g *gate.Gate
			w.b.MustDo(func() (err error) {
				if g, err = gate.Open(gate.Config{Form: form, Name: "conns-" + string(form)}); err == nil {
					err = g.SetVIPs(1, vips)
				}
				return err
			})
			t.Cleanup(func() { _ = g.Remove() })
			idle4, _ := w.connect(vip4)
			idle6, _ := w.connect(vip6)
			blocked, _ := w.connect(vip4)
			heard := make(chan error, 3)
			go func() { heard <- reads(idle4) }()
			go func() { heard <- reads(idle6) }()
			go func() { heard <- writes(blocked) }()
			for deadline := time.Now().Add(tier.Timeout(20 * time.Second)); info(t, blocked).Backoff < 5; time.Sleep(20 * time.Millisecond) { // then it asks only every 6 s
				if time.Now().After(deadline) {
					t.Fatal("the writing client is not blocked")
				}
			}
			known := w.known()
			w.takeover()
			if err := g.Refresh(1, boottime().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			select {
			case err := <-heard:
				t.Fatalf("a client heard of it by itself: %v", err)
			case <-time.After(300 * time.Millisecond):
			}
			machine := stall.Start(t, stall.Options{})
			began := time.Now()
			told := -1
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() {
				done <- w.b.Do(func() error { return Tickle(ctx, known, func(n int) { told = n }) })
			}()
			late := time.After(tier.Timeout(3 * time.Second)) // well after the last round, and well before the blocked one asks by itself
			for range 3 {
				select {
				case err := <-heard:
					if !errors.Is(err, unix.ECONNRESET) {
						t.Errorf("a client hears %v, want a reset", err)
					}
				case <-late:
					t.Fatal("a client has heard nothing")
				}
			}
			limit := rounds[len(rounds)-1] + 100*time.Millisecond // a short stall can cost a round
			tier.AtMost(t, "resetting all clients, without stalls of the machine", machine.Since(began), limit)
			t.Logf("all have heard after %v", time.Since(began))
			cancel()
			if err := <-done; err != nil || told != 3 {
				t.Errorf("%d clients told, want 3: %v", told, err)
			}
		})
	}
}

func reads(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

func writes(c net.Conn) error {
	for {
		if _, err := c.Write(make([]byte, 1<<16)); err != nil {
			return err
		}
	}
}

func TestAConnectionThatLivesIsNotHarmed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, vip := range vips {
		client, server := w.connect(vip)
		known := w.known().On([]netip.Addr{vip})
		w.a.MustDo(func() error { return Tickle(t.Context(), known, func(int) {}) })
		go func() { _, _ = io.Copy(server, server) }()
		_ = client.SetDeadline(time.Now().Add(tier.Timeout(5 * time.Second)))
		if _, err := client.Write([]byte("still there?")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(client, make([]byte, 12)); err != nil {
			t.Errorf("%v: the connection was alive when its client was told otherwise, and now: %v", vip, err)
		}
	}
}

func TestTicklingEndsWithItsContext(t *testing.T) {
	tier.Timing(t)
	w := newWorld(t)
	w.connect(vip4)
	known := w.known()
	best := time.Hour
	for range 5 { // a busy machine only adds time
		ctx, cancel := context.WithCancel(t.Context())
		began := time.Now()
		w.a.MustDo(func() error { return Tickle(ctx, known, func(int) { cancel() }) })
		best = min(best, time.Since(began))
	}
	tier.AtMost(t, "the quickest return", best, rounds[3])
}

// The segments as they go out, byte by byte; the sums were checked with tcpdump -vv.
func TestSegmentsHaveRightSums(t *testing.T) {
	for _, c := range []Conn{conn("10.0.0.50:80", "10.0.0.9:1024"), conn("[fd00::50]:80", "[fd00::9]:1024")} {
		for round := range 2 {
			b := segment(c, round)
			head := len(b) - tcpSize
			if sum := checksum(c.VIP.Addr().AsSlice(), c.Client.Addr().AsSlice(), b[head:]); sum != 0 {
				t.Errorf("%v, round %d: the checksum does not agree: %#x", c, round, sum)
			}
		}
	}
}

func BenchmarkList(b *testing.B) {
	if os.Geteuid() != 0 {
		b.Skip("needs root")
	}
	for b.Loop() {
		if _, err := List(vips); err != nil {
			b.Fatal(err)
		}
	}
}

func TestEightThousandClientsHear(t *testing.T) {
	tier.Cluster(t)
	const n = 8_000 // twice as many descriptors: 20,000 are a usual limit
	w := newWorld(t)
	kept := make(chan []net.Conn, 1)
	go func() { // the server says nothing
		var all []net.Conn
		for range n {
			all = append(all, <-w.accepted)
		}
		kept <- all
	}()
	heard := make(chan error, n)
	w.client.MustDo(func() error {
		for i := range n {
			c, err := net.DialTimeout("tcp", netip.AddrPortFrom(vips[i%2], uint16(w.port)).String(), tier.Timeout(5*time.Second))
			if err != nil {
				return err
			}
			t.Cleanup(func() { c.Close() })
			go func() { heard <- reads(c) }()
		}
		return nil
	})
	all := <-kept
	defer func() {
		for _, c := range all {
			c.Close()
		}
	}()
	var known Set
	w.a.MustDo(func() (err error) {
		var from, to unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from)
		known, err = List(vips)
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &to)
		t.Logf("%d connections listed in %v of a processor", len(known), time.Duration(to.Nano()-from.Nano()))
		return err
	})
	if len(known) != n {
		t.Errorf("%d connections are known, want %d", len(known), n)
	}
	w.takeover()
	began := time.Now()
	done := make(chan error, 1)
	go func() {
		done <- w.b.Do(func() error {
			return Tickle(t.Context(), known, func(int) { t.Logf("all told after %v", time.Since(began)) })
		})
	}()
	for i := range n {
		select {
		case err := <-heard:
			if !errors.Is(err, unix.ECONNRESET) {
				t.Fatalf("a client hears %v, want a reset", err)
			}
		case <-time.After(tier.Hang):
			t.Fatalf("%d of %d clients have heard within %v", i, n, time.Since(began))
		}
	}
	t.Logf("all have heard after %v", time.Since(began))
	if err := <-done; err != nil {
		t.Error(err)
	}
}
