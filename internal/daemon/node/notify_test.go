package node

import (
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestSystemdIsToldOfAnExitButNotOfARestartInPlace(t *testing.T) {
	fatal := errors.New("the store has failed")
	for name, c := range map[string]struct {
		end      func(*Node)
		err      error
		stopping bool
	}{
		"shutdown":    {func(n *Node) { n.stop() }, nil, true},
		"fatal error": {func(n *Node) { n.run.Go(func() error { return fatal }) }, fatal, true},
		"recover":     {func(n *Node) { n.again.Store(true); n.stop() }, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			needNamespace(t)
			r, dir := &rig{T: t}, t.TempDir()
			systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "@notify", Net: "unixgram"})
			r.must(err)
			defer systemd.Close()
			t.Setenv("NOTIFY_SOCKET", "@notify")
			r.must(systemd.SetDeadline(time.Now().Add(tier.Hang)))
			readUntil := func(last string) (all string) {
				for buf := make([]byte, 512); !strings.Contains(all, last); {
					n, err := systemd.Read(buf)
					r.must(err)
					all += string(buf[:n])
				}
				return all
			}
			_, err = Init(t.Context(), api.InitOptions{DataDir: dir + "/a", Name: "a", Advertise: "127.0.9.41"}, nil)
			r.must(err)
			n := onFreePort(t, New, Config{DataDir: dir + "/a", Socket: filepath.Join(dir, "a.sock"), Log: testLog("a")})
			done := make(chan error, 1)
			go func() { done <- n.Run(t.Context()) }()
			readUntil("READY=1")
			eventually(t, "the node has a quorum", func() bool {
				st, err := api.Dial(filepath.Join(dir, "a.sock")).Status(t.Context(), api.StatusQuery{})
				return err == nil && st.Cluster.Quorum
			})
			c.end(n)
			select {
			case err = <-done:
				r.equal("the result of Run", err, c.err)
			case <-time.After(tier.Hang):
				t.Fatal("the daemon does not exit")
			}
			_, err = systemd.WriteTo([]byte("the end"), systemd.LocalAddr())
			r.must(err)
			r.equal("systemd expects an exit", strings.Contains(readUntil("the end"), "STOPPING=1"), c.stopping)
		})
	}
}
