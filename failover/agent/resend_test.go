package agent

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/hanode/hanode/cluster"
)

func TestADroppedDNSQueryIsSentAgain(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	go func() {
		buf := make([]byte, 512)
		_, _, _ = server.ReadFrom(buf) // dropped
		var q dns.Msg
		if n, from, err := server.ReadFrom(buf); err == nil && q.Unpack(buf[:n]) == nil {
			answer, _ := new(dns.Msg).SetReply(&q).Pack()
			_, _ = server.WriteTo(answer, from)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := askDNS(ctx, "example.org@"+server.LocalAddr().String()); err != nil {
		t.Error(err)
	}
}

func TestAWakeBeginsTheChecksOfANewRoleAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, wake := newBench(), make(chan struct{}, 1)
		b.role = "standby"
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		time.AfterFunc(10*ms, func() { b.set("active", 1); wake <- struct{}{} })
		deps := Deps{Now: b.now, Wake: wake, Role: func() string { b.mu.Lock(); defer b.mu.Unlock(); return b.role }}
		if err := run(ctx, []cluster.CheckSpec{spec3()}, deps.filled(), b.probe, func(Status) {}); err != nil {
			t.Fatal(err)
		}
		b.wantRuns(t, 10*ms)
	})
}
