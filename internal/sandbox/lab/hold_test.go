package lab

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

// holdCommand is a client that holds one connection with the service and says when it ends: "idle" waits for an answer that it has not asked for,
// "blocked" writes to a server that does not read any more, because nobody reads its answers.
const holdCommand = "hold"

func holdMain(how string) int {
	c, err := net.DialTimeout("tcp", fmt.Sprintf("%s:%d", VIP, Port), 5*time.Second)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if how == "blocked" {
		go func() {
			for backoff(c) < 5 { // then it asks only every 6 s whether there is room
				time.Sleep(50 * time.Millisecond)
			}
			fmt.Fprintln(os.Stderr, "holds")
		}()
		for line := []byte(strings.Repeat("x", 1000) + "\n"); err == nil; {
			_, err = c.Write(line)
		}
	} else {
		fmt.Fprintln(c, "hello")
		r := bufio.NewReader(c)
		if _, err = r.ReadString('\n'); err == nil {
			fmt.Fprintln(os.Stderr, "holds")
			_, err = r.ReadString('\n')
		}
	}
	fmt.Fprintln(os.Stderr, "ended", int64(probe.Now()), err)
	return 0
}

func backoff(c net.Conn) uint8 {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return 0
	}
	var i *unix.TCPInfo
	if e := raw.Control(func(fd uintptr) { i, err = unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO) }); e != nil || err != nil {
		return 0
	}
	return i.Backoff
}

// hold starts such a client and waits until it holds its connection.
func (p *play) hold(how string) {
	p.Helper()
	p.must(p.bed.startSelf(p.ctx, client, how, holdCommand, how))
	p.until("a client holds a connection, "+how, 30*time.Second, func() bool { return strings.Contains(p.host(client).Tail(how, 1<<16), "holds") })
}

// heard is when the client's connection ended, and how.
func (p *play) heard(how string, within time.Duration) (at cluster.Instant, why string) {
	p.Helper()
	p.until("a client hears that its connection is gone, "+how, within, func() bool {
		text := p.host(client).Tail(how, 1<<16)
		i := strings.LastIndex(text, "ended ")
		if i < 0 || !strings.HasSuffix(text, "\n") {
			return false
		}
		_, err := fmt.Sscanf(text[i:], "ended %d", &at)
		why = strings.TrimSpace(text[i:])
		return err == nil
	})
	return at, why
}

// connections is the situation of clients that hold connections while the active dies.
func connections() []situation {
	return []situation{{name: "a: the active dies, and clients that hold a connection hear of it", moves: true, play: func(p *play) {
		p.hold("idle")
		p.hold("blocked") // takes so long that the standby knows of both
		p.now()
		died := probe.Now()
		p.must(p.host(p.active).Die(p.ctx))
		p.takenOver(died)
		f := p.view(died, probe.Now())
		for _, how := range []string{"idle", "blocked"} {
			at, why := p.heard(how, 30*time.Second)
			p.Logf("%s: %v after the death, %v after the service answered again: %s", how, at.Sub(died), at.Sub(died.Add(f.Outage)), why)
			p.check(strings.Contains(why, "reset"), "the client hears %q, want a reset", why)
			p.check(at.Sub(died) > f.Outage/2, "the %s client heard %v after the death: from the dead, not from who took over after %v", how, at.Sub(died), f.Outage)
			tier.AtMost(p, "the reset of the "+how+" client", at.Sub(died), f.Outage+2*time.Second)
		}
		p.until("the time line says so", 30*time.Second, func() bool {
			out, err := p.command(p.ctx, p.standby, "explain", serviceName)
			return err == nil && strings.Contains(string(out), "client connections reset")
		})
	}}}
}
