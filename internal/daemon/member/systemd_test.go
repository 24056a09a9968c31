package member

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/internal/test/tier"
)

// The other voter of a's group does not exist: whoever starts a has to get an answer, or could never start the other one.
func TestSystemdHearsThatAMemberIsReadyBeforeThereIsAQuorum(t *testing.T) {
	dir := t.TempDir()
	addr := &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"}
	l, err := net.ListenUnixgram("unixgram", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv("NOTIFY_SOCKET", addr.Name)
	h := &host{t: t, name: "a", dir: filepath.Join(dir, "a")}
	t.Cleanup(h.stop)
	ident, err := Init(InitOptions{Dir: h.dir, Name: "a", Cluster: "test", Site: "default", Advertise: "127.0.7.9:" + strconv.Itoa(freePort(t))})
	if err != nil {
		t.Fatal(err)
	}
	id, _ := ident.ID()
	log := filepath.Join(h.dir, "raft")
	if err := os.RemoveAll(log); err != nil {
		t.Fatal(err)
	}
	if err := raft.Bootstrap(log, ident.ClusterID, cluster.ServerID("a", id), "b-00000000"); err != nil {
		t.Fatal(err)
	}
	h.start()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	socket := filepath.Join(dir, "api")
	go func() { done <- Notify(ctx, socket, h.m) }()
	heard := func(what, before string) {
		t.Helper()
		b := make([]byte, 4096)
		for {
			if err := l.SetReadDeadline(time.Now().Add(tier.Timeout(20 * time.Second))); err != nil {
				t.Fatal(err)
			}
			n, err := l.Read(b)
			if err != nil {
				t.Fatalf("%s was not heard: %v", what, err)
			}
			said := string(b[:n])
			if strings.Contains(said, what) {
				return
			}
			if before != "" && strings.Contains(said, before) {
				t.Fatalf("%s came before %s", before, what)
			}
		}
	}
	heard("STATUS=Waiting for a quorum", "READY=1")
	heard("WATCHDOG=1", "READY=1")
	api, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	heard("READY=1", "")
	heard("WATCHDOG=1", "")
	cancel()
	heard("STOPPING=1", "")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}
