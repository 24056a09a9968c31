package agent

import (
	"net"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestRedisReplies(t *testing.T) {
	for reply, want := range map[string]string{"-ERR max number of clients reached": "warning", "-BUSY": "not run", "-OOM": "not run",
		"-MISCONF": "not run", "-NOAUTH": "not run", "-LOADING": "failed", "SSH-2.0": "failed", "": "failed"} {
		verdictUnlessStrict(t, cluster.CheckSpec{Kind: "redis", Target: replying(t, []byte(reply+"\r\n"))}, want, "")
	}
}

func TestRedisCheckAgainstRedis(t *testing.T) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip("needs redis-server")
	}
	l, dir := listen(t), t.TempDir()
	k := cluster.CheckSpec{Kind: "redis", Target: l.Addr().String(), PasswordFile: dir + "/password", Every: time.Second, Failures: 1}
	host, port, _ := net.SplitHostPort(k.Target)
	l.Close()
	server := exec.Command("redis-server", "--bind", host, "--port", port, "--dir", dir, "--requirepass", "a b")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer server.Wait()
	defer server.Process.Kill()
	for end := time.Now().Add(tier.Hang); !once(t, "redis", k.Target, tier.Hang).NotRun && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	verdict(t, k, Deps{}, "not run", "password_file")
	for text, want := range map[string]string{"a b\n": "ok", "requirepass old\nrequirepass \"a b\"\n# requirepass x\n": "ok", "requirepass 'a b'": "ok", "wrong": "not run"} {
		writeFile(t, k.PasswordFile, text)
		verdict(t, k, Deps{}, want, "")
	}
	server.Process.Signal(syscall.SIGSTOP)
	syscall.Wait4(server.Process.Pid, nil, syscall.WUNTRACED, nil)
	if r := once(t, "redis", k.Target, 50*time.Millisecond); !r.Hung {
		t.Errorf("a stopped server: %+v", r)
	}
}
