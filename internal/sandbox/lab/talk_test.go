package lab

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

const (
	talkVIP  = "10.77.0.103"
	talkPort = 9090
)

// chatCommand is the client: it says a line and waits for it to come back, on one connection, until it is told to stop, and reports the longest wait.
const chatCommand = "chat"

func chatMain(stop string) int {
	c, err := net.DialTimeout("tcp", fmt.Sprintf("%s:%d", talkVIP, talkPort), 5*time.Second)
	var longest time.Duration
	n := 0
	for ; err == nil; n++ {
		if _, gone := os.Stat(stop); gone == nil {
			break
		}
		began := time.Now()
		_ = c.SetDeadline(began.Add(20 * time.Second))
		want := fmt.Sprintf("line %d\n", n)
		got := make([]byte, len(want))
		if _, err = io.WriteString(c, want); err == nil {
			_, err = io.ReadFull(c, got)
		}
		if err == nil && string(got) != want {
			err = fmt.Errorf("said %q and heard %q", want, got)
		}
		if d := time.Since(began); d > longest {
			longest = d
			fmt.Fprintln(os.Stderr, time.Now().Format(time.StampMicro), "waited", d)
		}
		time.Sleep(time.Millisecond)
	}
	fmt.Fprintln(os.Stderr, "chat:", n, "lines, longest wait", longest, "error", err)
	return 0
}

func talkSpec(program string) string {
	return fmt.Sprintf(`
service "talk" {
  nodes = ["a", "b"]

  vip "%s/24" {}

  memory "connections" {
    size = "1MiB"
  }

  process "talk" {
    start   = [%q, ":%d"]
    standby = "hot"
    ready   = "notify"
  }

  hook "move" {
    at   = "before-stop"
    exec = [%q, "move"]
  }

  hook "stay" {
    at   = "after-start"
    exec = [%q, "stay"]
  }
}
`, talkVIP, program, talkPort, program, program)
}

// Clients of the example echo, which hands its connections over, do not notice planned moves: no reset, no line missing, and a wait that is reported.
func TestConnectionsMoveAlive(t *testing.T) {
	tier.Cluster(t)
	echo := filepath.Join(t.TempDir(), "echo")
	if out, err := exec.Command("go", "build", "-o", echo, "../../../replication/memory/examples/echo").CombinedOutput(); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	p := openCluster(t, 5*time.Minute, func(p *product) { p.more = talkSpec(echo) })
	ctx := p.ctx
	p.must(p.await(ctx, "talk", "protected", 60*time.Second))
	stop := filepath.Join(p.host(client).Dir(), "stop-chat")
	p.must(p.bed.startSelf(ctx, client, chatCommand, chatCommand, stop))
	p.wait(500 * time.Millisecond) // of chat
	for range 4 {
		st, err := p.status(ctx)
		p.must(err)
		from := st.service("talk").Active
		began := time.Now()
		p.must(p.switchover(ctx, "talk", from, otherNode(from)))
		t.Logf("from %s to %s in %v", from, otherNode(from), time.Since(began))
		p.must(p.await(ctx, "talk", "protected", 60*time.Second))
	}
	p.wait(500 * time.Millisecond) // of chat
	p.must(os.WriteFile(stop, nil, 0o644))
	said := func() string { return p.host(client).Tail(chatCommand, 1<<16) }
	p.until("the client says how it was", 30*time.Second, func() bool { return strings.Contains(said(), "chat:") })
	t.Log(said())
	p.check(strings.HasSuffix(strings.TrimSpace(said()), "error <nil>"), "the client has noticed")
}
