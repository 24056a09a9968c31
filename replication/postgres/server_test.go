package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	segmentSize = 1 << 20
	port        = 5432 // it only names the socket
	settings    = "listen_addresses = ''\nfsync = off\nautovacuum = off\nshared_buffers = 2MB\nwal_log_hints = on\n"

	fast, immediate = syscall.SIGINT, syscall.SIGQUIT // shutdown modes
)

// server is a real PostgreSQL that listens only on a Unix socket in dir.
type server struct {
	t         *testing.T
	bin       string
	user      *user.User
	dir, data string
	process   *exec.Cmd // nil: it is stopped
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newServer(t *testing.T) *server {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(found) == 0 {
		t.Skip("needs Debian's package postgresql")
	}
	u, err := user.Current()
	if os.Geteuid() == 0 {
		u, err = user.Lookup("postgres")
	}
	must(t, err)
	dir, err := os.MkdirTemp("/tmp", "hanode-postgres-") // the path of a socket must be short, and the user must be able to reach it
	must(t, err)
	s := &server{t: t, bin: filepath.Dir(found[len(found)-1]), user: u, dir: dir, data: filepath.Join(dir, "data")}
	t.Cleanup(func() {
		if s.process != nil {
			s.stop(immediate)
		}
		must(t, os.RemoveAll(dir))
	})
	if c := s.credential(); c != nil {
		must(t, os.Chown(dir, int(c.Uid), int(c.Gid)))
	}
	must(t, os.WriteFile(filepath.Join(dir, "password"), []byte("secret"), 0o600))
	return s
}

func newPrimary(t *testing.T) *server {
	t.Helper()
	s := newServer(t)
	s.run(s.bin+"/initdb", "--no-sync", "--auth=trust", "--wal-segsize=1", "--username="+Role, "-D", s.data)
	s.write("postgresql.auto.conf", settings)
	s.start()
	return s
}

// newStandby returns a running standby that has caught up.
func (s *server) newStandby() *server {
	standby := newServer(s.t)
	standby.run(s.bin+"/pg_basebackup", "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "--create-slot", "--slot=standby",
		"-h", s.dir, "-U", Role, "-D", standby.data)
	standby.start()
	standby.awaitReplay(s)
	return standby
}

// copy returns a copy of a stopped server.
func (s *server) copy() *server {
	other := newServer(s.t)
	other.run("cp", "-a", s.data, other.data)
	return other
}

func (s *server) credential() *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	uid, _ := strconv.Atoi(s.user.Uid)
	gid, _ := strconv.Atoi(s.user.Gid)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *server) command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = s.dir, []string{"LC_ALL=C"}, &syscall.SysProcAttr{Credential: s.credential(), Pdeathsig: immediate}
	return cmd
}

func (s *server) try(ctx context.Context, argv []string) ([]byte, int, error) {
	out, err := s.command(ctx, argv...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, exit.ExitCode(), nil
	}
	return out, 0, err
}

// run returns the last line of a program's output.
func (s *server) run(argv ...string) string {
	s.t.Helper()
	out, status, err := s.try(context.Background(), argv)
	if err != nil || status != 0 {
		s.t.Fatalf("%s: status %d, %v\n%s\n%s", strings.Join(argv, " "), status, err, out, s.log())
	}
	out = bytes.TrimSpace(out)
	return string(out[bytes.LastIndexByte(out, '\n')+1:])
}

// start runs the server as a child process, so that it ends even if the test is killed.
func (s *server) start() {
	s.t.Helper()
	log, err := os.Create(filepath.Join(s.dir, "log"))
	must(s.t, err)
	defer log.Close()
	cmd := s.command(context.Background(), s.bin+"/postgres", "-D", s.data, "-k", s.dir)
	cmd.Stderr = log
	must(s.t, cmd.Start())
	s.process = cmd
	s.await("the server accepts connections", func() bool {
		return s.command(context.Background(), s.bin+"/pg_isready", "-h", s.dir, "-U", Role, "-d", "postgres").Run() == nil
	})
}

func (s *server) stop(mode syscall.Signal) {
	s.t.Helper()
	cmd := s.process
	s.process = nil
	must(s.t, errors.Join(cmd.Process.Signal(mode), cmd.Wait()))
}

func (s *server) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); must(s.t, pause(s.t.Context(), 20*time.Millisecond)) {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting until %s\n%s", what, s.log())
		}
	}
}

func (s *server) log() []byte {
	text, _ := os.ReadFile(filepath.Join(s.dir, "log")) // it may never have been started
	return text
}

func (s *server) sql(sql string) string {
	s.t.Helper()
	argv := []string{s.bin + "/psql", "-XAt", "-v", "ON_ERROR_STOP=1", "-h", s.dir, "-U", Role, "postgres"}
	for statement := range strings.SplitSeq(sql, ";") {
		argv = append(argv, "-c", statement)
	}
	return s.run(argv...)
}

func (s *server) write(name, content string) {
	s.t.Helper()
	must(s.t, s.driver().writeFile(filepath.Join(s.data, name), content))
}

func (s *server) awaitReplay(primary *server) {
	s.t.Helper()
	done := fmt.Sprintf("select pg_last_wal_replay_lsn() >= '%s'", primary.sql("select pg_current_wal_flush_lsn()"))
	s.await("the standby has caught up", func() bool { return s.sql(done) == "t" })
}

func (s *server) control() control {
	s.t.Helper()
	c, err := s.driver().readControl(s.t.Context())
	must(s.t, err)
	return c
}

func (s *server) driver() *Driver {
	spec := &cluster.ServiceSpec{
		Replication: &cluster.ReplicationSpec{DataDirectory: s.data, PasswordFile: filepath.Join(s.dir, "password"), Port: port},
		Processes:   []cluster.ProcessSpec{{Start: []string{s.bin + "/postgres"}, User: s.user.Username, Standby: "hot"}}}
	dial := func(ctx context.Context, _, path string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return New(Config{Self: 1, Spec: func() *cluster.ServiceSpec { return spec }, Run: s.try, Dial: dial})
}
