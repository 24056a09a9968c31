package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/internal/test/tier"
)

// The daemon runs in a child, because it changes the scheduling of its whole process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "run" {
		ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		e := cli.System("test")
		os.Exit(cli.Execute(ctx, e, Whole(e, Here()), os.Args[1:]))
	}
	os.Exit(m.Run())
}

// machine is a witness's machine, used through the command line. Its files are in the working directory.
type machine struct {
	*testing.T
	funcs  Funcs
	stdin  io.Reader
	stdout io.Writer // nil: it is returned together with stderr
}

func newMachine(t *testing.T) machine {
	t.Chdir(nstest.MemoryDir(t))
	return machine{T: t, funcs: Here(), stdin: strings.NewReader("")}
}

// address is on the loopback interface, and differs from those of other test processes.
func address(n int) string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d:%d", 128+pid>>16, pid>>8&255, pid&255, 17400+n)
}

func (m machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m machine) call(line string) (int, string) {
	var out strings.Builder
	e := &cli.Env{Stdin: m.stdin, Stdout: cmp.Or[io.Writer](m.stdout, &out), Stderr: &out, Now: time.Now, Zone: time.UTC,
		Getenv: func(name string) string { return map[string]string{"HANODE_SOCKET": "status.sock"}[name] }}
	if !strings.HasPrefix(line, "version") {
		line += " --data state"
	}
	status := cli.Execute(m.Context(), e, Whole(e, m.funcs), strings.Fields(line))
	return status, strings.Join(strings.Fields(out.String()), " ")
}

func (m machine) want(line string, status int, texts ...string) {
	m.Helper()
	got, out := m.call(line)
	for _, text := range texts {
		if got != status || !strings.Contains(out, text) {
			m.Fatalf("%s: exit status %d, want %d with %q:\n%s", line, got, status, text, out)
		}
	}
}

func (m machine) await(what string, ok func(*api.WitnessStatus) bool) {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), tier.Hang)
	defer cancel()
	for poll := time.Tick(20 * time.Millisecond); ; <-poll {
		s, err := status(ctx, "status.sock", "state")
		if err == nil && s.Running && ok(s) {
			return
		}
		if ctx.Err() != nil {
			m.Fatalf("timed out waiting until %s: %+v, %v", what, s, err)
		}
	}
}

func (m machine) daemon() *exec.Cmd {
	return exec.CommandContext(m.Context(), "/proc/self/exe", "run", "--data", "state", "--socket", "status.sock")
}

// invite runs a cluster of one member, and returns a token for a witness.
func (m machine) invite(name string, n int) string {
	_, token := m.found(name, n)
	return token
}

func (m machine) found(name string, n int) (*member.Member, string) {
	dir := nstest.MemoryDir(m) + "/a"
	_, err := member.Init(member.InitOptions{Dir: dir, Name: "a", Cluster: name, Site: "default", Advertise: address(n)})
	m.must(err)
	d, err := member.OpenDir(dir)
	m.must(err)
	a, err := member.New(member.Config{Dir: d, Local: member.Nothing{}, Version: "test", Log: slog.New(slog.DiscardHandler), Ballast: -1})
	m.must(err)
	var running sync.WaitGroup
	running.Go(func() { a.Run(m.Context()); d.Close() })
	m.Cleanup(running.Wait)
	token, _, err := a.MakeToken(m.Context(), membership.Invitation{Role: cluster.RoleWitness, TTL: time.Hour, Who: "test"})
	m.must(err)
	return a, token.String()
}

func joinLine(token string, n int) string {
	return "join --name w --token " + token + " --advertise " + address(n)
}

func TestAWitnessServesSeveralClustersAndAnArbiter(t *testing.T) {
	m := newMachine(t)
	shop, mail := m.invite("shop", 1), m.invite("mail", 2)
	m.want(joinLine("nonsense", 0), api.ExitUsage, "token")
	m.want(joinLine(shop, 0), 0, "w is now a witness of cluster shop")
	m.want("arbiter add east --advertise "+address(3), 0, "token for one pair of sites", "unless it is already running")
	m.want("status --json", api.ExitUnreachable, `"name":"shop"`, `"name":"east"`, `"state":"stopped"`)

	daemon := m.daemon()
	m.must(daemon.Start())
	m.await("it is a member of shop", func(s *api.WitnessStatus) bool {
		_, err := os.Stat("state/" + door)
		return err == nil && len(s.Clusters) == 1 && s.Clusters[0].State == "up" && s.Listen == address(0)
	})
	m.want(joinLine(mail, 4), api.ExitUsage, "the running witness listens on")
	m.want(joinLine(shop, 0), api.ExitRefused, "already")
	m.want(joinLine(mail, 0), 0, "cluster mail")
	m.want("arbiter add west --advertise "+address(4), 0, "token")
	m.await("it serves all that it listens for", func(s *api.WitnessStatus) bool {
		states := map[string]string{}
		for _, c := range s.Clusters {
			if c.Quorum && c.Leader == "a" && len(c.Members) == 2 && c.Members[0].State == api.MemberUp {
				states[c.Name] = c.State + c.Note
			}
		}
		for _, a := range s.Arbiters {
			states[a.Name] = a.State
		}
		return fmt.Sprint(states) == "map[east:invited mail:up shop:up west:failed]"
	})
	m.want("leave shop --yes", api.ExitRefused, "stop the witness")
	m.want("readdress w="+address(5), api.ExitUsage, "choose one cluster")
	m.want("readdress --cluster shop w="+address(5), api.ExitRefused, "the daemon is running")
	m.must(daemon.Process.Signal(syscall.SIGTERM))
	m.must(daemon.Wait())

	m.want("readdress --cluster shop w=192.0.2.9 a="+address(1), 0, "a stays at", "w moves from", "192.0.2.9 is not assigned to this machine", "systemctl start")
	m.want("readdress --cluster shop nobody=192.0.2.8", api.ExitUsage, "nobody")
	m.want("arbiter add east --advertise "+address(3), api.ExitRefused, "east")
	m.want("arbiter remove east", api.ExitUsage, "--yes")
	m.want("arbiter remove east --yes", 0, "was deleted")
	m.want("arbiter remove east --yes", api.ExitRefused, "east")
}

func TestAWitnessDoesNotServeAClusterThatItHasLeft(t *testing.T) {
	m := newMachine(t)
	m.stateOf("shop", 0)
	m.want("leave shop --yes", 0, "w no longer votes in shop", "next: hanode member remove w")
	if dir, err := filepath.Abs("state"); err != nil || len(sysfault.OpenFiles(dir)) > 0 {
		t.Errorf("leave keeps %v open (%v)", sysfault.OpenFiles(dir), err)
	}
	m.want("list --json", 0, `"clusters":[]`)
	if out, err := m.daemon().CombinedOutput(); err == nil || !strings.Contains(string(out), "no cluster found") {
		t.Errorf("the daemon exits with %v: %s", err, out)
	}
	m.want("leave shop --yes --wipe", 0, "w no longer votes in shop")
	if left, err := os.ReadDir("state"); err != nil || len(left) > 0 {
		t.Errorf("--wipe has left %v (%v)", left, err)
	}
}

func TestMistakesAreUsageErrors(t *testing.T) {
	m := newMachine(t)
	for line, text := range map[string]string{
		"readdress":                                            "specify the members",
		"readdress a":                                          "expected NAME=IP",
		"readdress a=192.0.2.1 a=192.0.2.2":                    "listed twice",
		"readdress a=192.0.2.1:x":                              "a: ",
		"readdress a=192.0.2.1 --reached-at b":                 `--reached-at "b"`,
		"readdress a=192.0.2.1 --reached-at b=192.0.2.2":       "private address is missing",
		"readdress a=192.0.2.1":                                "no cluster found",
		"leave shop --yes":                                     "not a member",
		"arbiter add x":                                        "required flag",
		"arbiter add x --advertise 127.0.0.1:x":                "--advertise",
		"arbiter add x --advertise 127.0.0.1 --ttl 25h":        "invalid --ttl",
		"arbiter add x --advertise 127.0.0.1 --reached-at nat": "invalid --reached-at",
	} {
		m.want(line, api.ExitUsage, text)
	}
	m.must(os.WriteFile("state", nil, 0o600))
	for _, line := range []string{"status", "list", "leave shop --yes", "readdress a=192.0.2.1"} {
		m.want(line, api.ExitFailed, "cannot read the witness's state directory")
	}
}

// stateOf creates the state directory of a member w without joining a cluster.
func (m machine) stateOf(name string, n int) (dir string) {
	_, err := member.Init(member.InitOptions{Dir: "state/" + name, Name: "w", Cluster: name, Advertise: address(n)})
	m.must(err)
	return "state/" + name
}

func (m machine) fails(err error, text string) {
	m.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		m.Errorf("got %v, want an error with %q", err, text)
	}
}

// wantFault runs a command while system calls fail.
func (m machine) wantFault(calls, line string) {
	m.Helper()
	m.fails(sysfault.Fail(m, calls, func() error {
		if status, out := m.call(line); status != 0 {
			return errors.New(out)
		}
		return nil
	}), sysfault.Err.Error())
}

func TestADaemonThatFailsKeepsItsExitStatusWithoutAReaderOfItsLog(t *testing.T) {
	m := newMachine(t)
	m.want("arbiter add east --advertise "+address(7), 0, "token")
	m.must(os.MkdirAll("status.sock/obstacle", 0o700))
	reader, writer, err := os.Pipe()
	m.must(errors.Join(err, reader.Close()))
	defer writer.Close()
	daemon := m.daemon()
	daemon.Stderr = writer
	m.fails(daemon.Run(), fmt.Sprint("exit status ", api.ExitFailed))
}
