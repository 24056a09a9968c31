package script

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

// node is a driver whose script prints the file status, and records its other actions.
type node struct {
	*Driver
	*testing.T
	dir     string
	primary native.Peer
}

func newNode(t *testing.T) *node {
	n := &node{T: t, dir: t.TempDir(), primary: native.Peer{Identity: "db", Tenure: 1, Run: "first"}}
	me, err := user.Current()
	n.must(err)
	n.write("script", "#!/bin/sh\ncd "+n.dir+"\nif [ $1 = status ]; then cat status; else echo \"$@\" >>actions; fi\n")
	n.write("password", "it's\r\n")
	spec := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Standby: "hot", User: me.Username}},
		Replication: &cluster.ReplicationSpec{Engine: cluster.EngineScript, Script: n.dir + "/script", DataDirectory: n.dir + "/data", PasswordFile: n.dir + "/password"}}
	n.Driver = New(Config{Self: 2, Spec: func() *cluster.ServiceSpec { return spec }, Holder: func() cluster.MemberNo { return 1 },
		Hosts: func(cluster.MemberNo) []string { return []string{"192.0.2.1"} },
		Ask:   func(context.Context, cluster.MemberNo) (native.Peer, error) { return n.primary, nil },
		Run: func(ctx context.Context, _ string, argv, _ []string) ([]byte, int, error) {
			cmd := exec.CommandContext(ctx, "/bin/sh", argv...)
			out, _ := cmd.CombinedOutput()
			return out, cmd.ProcessState.ExitCode(), nil
		}})
	return n
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) write(name, text string) {
	n.must(errors.Join(os.MkdirAll(filepath.Dir(n.dir+"/"+name), 0o755), os.WriteFile(n.dir+"/"+name, []byte(text), 0o644)))
}

func (n *node) stored() native.Stored {
	n.Helper()
	s, err := n.Inspect(n.Context(), 0)
	n.must(err)
	return s
}

// reports changes the output of the action status, and takes a sample of it.
func (n *node) reports(text string) {
	n.Helper()
	n.write("status", text+"\n")
	_, err := n.status(n.Context(), 0)
	_, err2 := n.Observe(n.Context())
	n.must(errors.Join(err, err2))
}

func (n *node) wantActions(want string) {
	n.Helper()
	got, _ := os.ReadFile(n.dir + "/actions")
	if n.write("actions", ""); strings.TrimSpace(string(got)) != want {
		n.Fatalf("actions %q, want %q", got, want)
	}
}

func (n *node) startStandby() {
	n.must(errors.Join(n.compare(), n.Clone(n.Context(), []string{"a"}), n.Install(false)))
	n.wantActions("clone a " + n.dir + "/data.hanode/clone")
	n.stored()
	n.must(n.Prepare(false, native.Waits{}))
}

func (n *node) compare() error {
	_, err := n.Compare(n.Context(), nil, true)
	return err
}

func TestTheStatusOfAScriptIsReadOrRefused(t *testing.T) {
	for output, want := range map[string]status{
		"state=idle position=0":                                  {state: stateIdle, position: 1, applied: 1},
		"a warning\r\nstate=streaming  applied=3 position=5\r\n": {state: stateStreaming, position: 6, applied: 4},
		"state=broken position=5 waits=no new=1\nno\nlog\n":      {state: stateBroken, position: 6, applied: 6, waits: "no", why: "no; log"},

		"": {}, "state=idle": {}, "state=master position=1": {}, "state=idle position=-1": {}, "state=idle position=0/16B3748": {},
		"state=primary position=1 waits=ON": {}, "state=idle position=18446744073709551615": {},
	} {
		if got, err := parseStatus(output); got != want || (err != nil) != (want == status{}) {
			t.Errorf("%q: %+v, %v", output, got, err)
		}
	}
}

func TestAStandbyIsAttachedOncePerPromotion(t *testing.T) {
	n := newNode(t)
	n.startStandby()
	follow := func(status, actions string) error {
		t.Helper()
		n.reports(status)
		err := errors.Join(n.compare(), n.Follow(t.Context(), []string{"a"}, 1))
		n.wantActions(actions)
		return err
	}
	n.must(follow("state=idle position=0", "follow a"))
	if err := follow("state=connecting position=0\nit's or it''s is wrong", ""); err == nil || err.Error() != "*** or *** is wrong" {
		t.Errorf("the reason is missing or has the password: %v", err)
	}
	n.followedAt = time.Now().Add(-followAgain)
	_ = follow("state=connecting position=0\nno route", "follow a")
	n.followedAt = time.Now().Add(-followAgain)
	n.must(follow("state=connecting position=0", "")) // a long transfer
	n.must(follow("state=streaming position=9", ""))
	if p := n.Peer(t.Context()); p.Follows != "first" || p.Position != 10 || p.Restarted {
		t.Errorf("%+v", p)
	}
	n.primary.Run = "second"
	n.must(follow("state=streaming position=9", "follow a"))
	if n.reports("state=idle position=9"); !n.Peer(t.Context()).Restarted {
		t.Error("the primary does not learn of the restart")
	}
}

func TestAStandbyThatRestartsJustBeforeItsPromotionIsJudgedAgain(t *testing.T) {
	n := newNode(t)
	n.startStandby()
	n.reports("state=connecting position=9")
	if n.write("status", "state=idle position=2"); n.Promote(t.Context(), 0) == nil {
		t.Error("no error")
	}
	n.wantActions("")
}

func TestAPrimaryWaitsBeforeItsFirstCommitAndNeedsANewAnswerForABarrier(t *testing.T) {
	n := newNode(t)
	n.write("data/table", "rows")
	n.stored()
	n.must(n.Prepare(true, native.Waits{Members: cluster.SetOf(1)}))
	n.reports("state=idle position=4")
	n.must(n.Promote(t.Context(), 0))
	n.wantActions("wait 192.0.2.1\npromote idle yes")
	n.write("status", "state=primary position=4 waits=no")
	if s, _ := n.Observe(t.Context()); !s.Restarted || !s.Overridden {
		t.Errorf("%+v", s)
	}
	n.reports("state=primary position=4 waits=yes")
	n.answers[1] = answer{Peer: native.Peer{Follows: n.own.Run}, at: n.waitsAt.Add(-1)}
	before, _ := n.Barrier(t.Context())
	n.answers[1].at = n.waitsAt.Add(1)
	if after, _ := n.Barrier(t.Context()); before != 0 || after != 5 {
		t.Errorf("barriers %d and %d", before, after)
	}
	run := n.own.Run
	n.write("status", "state=primary position=1 waits=yes")
	n.lastAt = time.Time{}
	if s, _ := n.Observe(t.Context()); !s.Restarted || n.own.Run == run {
		t.Errorf("the standbys still count after the log was reset: %+v", s)
	}
}

func TestDataThatWasReplacedInPlaceHasAnotherIdentity(t *testing.T) {
	n := newNode(t)
	n.write("data/table", "rows")
	first := n.stored()
	n.must(n.Prepare(true, native.Waits{}))
	if n.write("data/other", "rows"); n.stored() != first || first.Standby {
		t.Errorf("%+v has become %+v", first, n.stored())
	}
	n.must(exec.Command("sh", "-c", "rm "+n.dir+"/data/*").Run())
	if !n.stored().Empty {
		t.Error("the directory is not empty")
	}
	n.write("data/table", "rows")
	if n.must(os.Chtimes(n.dir+"/data", time.Time{}, time.Now().Add(time.Second))); n.stored().Identity == first.Identity { // the clock of files is coarse
		t.Error("new data has the old identity")
	}
}

func TestASnapshotThatRedisWouldIgnoreIsRefused(t *testing.T) {
	n := newNode(t)
	n.Spec().Replication.Engine = cluster.EngineRedis
	n.write("data/dump.rdb", "keys")
	if _, err := n.Inspect(t.Context(), 0); err == nil || !strings.Contains(err.Error(), "cp -p") {
		t.Fatal(err)
	}
	n.write("data/appendonly.aof", "keys")
	n.stored()
}

func TestTheNumberOfSavedDirectoriesIsLimited(t *testing.T) {
	n := newNode(t)
	n.startStandby()
	n.reports("state=broken position=3\nduplicate key")
	if c, _ := n.Compare(t.Context(), nil, true); c.Relation != native.Behind {
		t.Error("an error from an earlier primary leads to a clone")
	}
	n.must(n.Follow(t.Context(), []string{"a"}, 1))
	for _, name := range []string{"1", "2", "3"} {
		if c, err := n.Compare(t.Context(), nil, true); err != nil || c.Relation != native.Unrelated {
			t.Fatal(c, err)
		}
		n.write("data.hanode/divergent/data-"+name+"/table", "rows")
	}
	if err := n.compare(); err == nil || !strings.Contains(err.Error(), "duplicate key") {
		t.Error(err)
	}
}
