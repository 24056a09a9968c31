package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// withFakeJoin returns a machine on which a join succeeds, and names the cluster after the token.
func withFakeJoin(t *testing.T) machine {
	m := newMachine(t)
	m.funcs.Join = func(_ context.Context, o api.JoinOptions, _ api.Progress) (*api.JoinResult, error) {
		return &api.JoinResult{Name: o.Name, Cluster: o.Token}, nil
	}
	return m
}

func TestFlagsReachTheFunctions(t *testing.T) {
	m := newMachine(t)
	limit := func(ctx context.Context) time.Duration {
		at, _ := ctx.Deadline()
		return time.Until(at).Round(time.Hour)
	}
	m.funcs = Funcs{
		Join: func(ctx context.Context, o api.JoinOptions, _ api.Progress) (*api.JoinResult, error) {
			return nil, errors.New(fmt.Sprintln(o.Links, o.ReachedAt, o.Site, limit(ctx)))
		},
		Leave: func(ctx context.Context, o api.WitnessLeave, _ api.Progress) (*api.Outcome, error) {
			return &api.Outcome{Text: fmt.Sprintln(o.Cluster, o.Reason, limit(ctx))}, nil
		},
		Status: func(_ context.Context, socket, _ string) (*api.WitnessStatus, error) { return nil, errors.New(socket) },
		Run: func(ctx context.Context, o api.RunOptions) error {
			return errors.New(fmt.Sprintln(o.Group, o.Socket, o.DataDir, o.Log.Enabled(ctx, slog.LevelDebug)))
		},
	}
	m.want(joinLine("t", 0)+" --link l --reached-at r --site s --timeout 5h", api.ExitFailed, "[l] [r] s 5h")
	m.want("leave shop --yes --reason moved --timeout 3h", 0, "shop moved 3h", "next: hanode-witness list")
	m.want("leave shop", api.ExitUsage, "--yes")
	m.want("run --log loud", api.ExitUsage, "invalid --log loud")
	m.want("status --socket other.sock", api.ExitFailed, "other.sock")
	m.want("join", api.ExitUsage, "required flag")
	m.want("version", 0, Program)
	m.want("run --group ops --log debug", api.ExitFailed, "ops status.sock state true")
}

func TestJoinReadsTheTokenFromStdin(t *testing.T) {
	m := withFakeJoin(t)
	m.want(joinLine("-", 0), api.ExitUsage, "no token on stdin")
	m.stdin = iotest.ErrReader(syscall.EIO)
	m.want(joinLine("-", 0), api.ExitFailed, "cannot read the token")
	m.stdin = strings.NewReader("secret\n")
	m.want(joinLine("-", 0), 0, "cluster secret", "next: hanode-witness run --data state")
}

func TestAUnitThatCannotBeInstalledFailsTheCommand(t *testing.T) {
	const outside = `^(open|mkdir) /(proc/self/exe|etc|usr)` // this also keeps the host unchanged
	m := withFakeJoin(t)
	m.wantFault(outside, joinLine("t", 0)+" --unit")
	m.wantFault(outside, joinLine("t", 0)+" --start")
	m.wantFault(outside, "arbiter add east --start --advertise "+address(0))
}

func TestTheExitStatusSaysWhetherEverythingIsServed(t *testing.T) {
	m := newMachine(t)
	shop := []api.WitnessCluster{{Name: "shop", Quorum: true}}
	for _, c := range []struct {
		status api.WitnessStatus
		exit   int
		text   string
	}{
		{api.WitnessStatus{}, api.ExitUnreachable, "hanode token create"},
		{api.WitnessStatus{Clusters: shop}, api.ExitUnreachable, "systemctl start"},
		{api.WitnessStatus{Running: true, Clusters: []api.WitnessCluster{{}}}, api.ExitUnreachable, "none 0/0"},
		{api.WitnessStatus{Running: true, Arbiters: []api.WitnessArbiter{{State: "failed"}}}, api.ExitUnreachable, "failed"},
		{api.WitnessStatus{Running: true, Clusters: shop}, 0, "hanode status"},
	} {
		m.funcs.Status = func(context.Context, string, string) (*api.WitnessStatus, error) { return &c.status, nil }
		m.want("status", c.exit, c.text)
	}
	m.want("list", 0, "shop")
}

func TestOutputThatCannotBeWrittenFailsTheCommand(t *testing.T) {
	m := withFakeJoin(t)
	m.stateOf("shop", 0)
	reader, writer := io.Pipe()
	reader.Close()
	m.stdout = writer
	for _, line := range []string{"version", "status", "list", joinLine("t", 0), "readdress w=" + address(1),
		"arbiter add east --advertise " + address(0), "arbiter remove east --yes", "leave shop --yes"} {
		if status, _ := m.call(line + " --json"); status != api.ExitFailed {
			t.Errorf("%s: exit status %d", line, status)
		}
	}
}

func TestCommandsReportADamagedStateDirectory(t *testing.T) {
	m := newMachine(t)
	dir := m.stateOf("shop", 0)
	m.want("arbiter add east --advertise "+address(0), 0, pki.ArbiterTokenPrefix)
	m.want("readdress w=127.0.0.2 --reached-at w=127.0.0.3", 0, "public address 127.0.0.3")
	m.must((&member.Dir{Path: dir}).SaveAddrs(membership.Location{Addrs: []string{address(0)}, ReachedAt: []string{address(1)}}))
	m.want("readdress w=127.0.0.2", 0, "w no longer has a public address")
	m.wantFault("^rename", "readdress w=127.0.0.2")
	m.wantFault("^rename .*shop$", "leave shop --yes")
	m.wantFault("^open .*arbiters$", "status")
	m.must(os.WriteFile(dir+"/identity.json", nil, 0o600))
	m.want("status", api.ExitUnreachable, "identity.json is corrupt")
	m.want("readdress w=127.0.0.2", api.ExitFailed, "identity.json is corrupt")
}
