package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestSetupRestoresABackupOnlyIntoANewDirectory(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		dir := nstest.MemoryDir(r)
		o := api.RestoreOptions{File: dir + "/backup", InitOptions: api.InitOptions{DataDir: dir + "/new", Name: "a", Advertise: "127.1.2.1"}}
		restore := func() error { _, err := Restore(n.ctx, o, nil); return err }
		r.contains(restore(), o.File)
		var backup bytes.Buffer
		r.must(api.OpBackup.Call(n.ctx, n.operator, &backup))
		r.write(o.File, backup.String())
		o.Plan = true
		r.must(restore())
		r.equal("the plan created the directory", exists(o.DataDir), false)
		o.Plan = false
		result, err := Restore(n.ctx, o, nil)
		r.must(err)
		r.equal("the directory", result.DataDir, o.DataDir)
		wantRefusal(r.T, restore(), api.CodeRefused, o.DataDir)
		_, err = made(&n.dir.Identity, dir)
		wantRefusal(r.T, err, api.CodeFailed, dir)
	})
}

func TestSetupRestoreUnlocksTheMountPointOfAMissingVolume(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		point := r.TempDir()
		spec := &cluster.Spec{Services: []cluster.ServiceSpec{{Volumes: []cluster.VolumeSpec{{Path: point, Backing: point + ".gone"}}}}}
		r.contains(sysfault.Trace(r, func() { disks.UnlockMissing(spec) }), "ioctl "+point)
	})
}

func TestSetupWipeReleasesMountPointsAndReportsAFailure(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		dir, point := r.config.DataDir, r.TempDir()
		r.write(dir+"/volumes/db.json", fmt.Sprintf(`{"mounts": [%q]}`, point))
		r.contains(sysfault.Fail(r, "^unlink ", func() error { return Wipe(r.Context(), dir) }), sysfault.Err.Error())
		r.wantUnlocked()
		r.contains(sysfault.Trace(r, func() { _ = Wipe(r.Context(), dir) }), "ioctl "+point)
		r.equal("the directory exists", exists(dir), false)
	})
}

func TestSetupRunReportsWhyItCannotStart(t *testing.T) {
	r, o := &rig{T: t}, api.RunOptions{DataDir: t.TempDir(), Log: testLog("a")}
	err := Run(t.Context(), o)
	r.contains(err, "is not a state directory")
	r.equal("systemd may retry", api.AsError(err).Code != api.CodeRefused, true)
	r.write(o.DataDir+"/recover.json", "damaged")
	wantRefusal(t, Run(t.Context(), o), api.CodeFailed, "the cluster was not forked")
	r.contains(sysfault.Fail(t, "^readlink ", startAgain), sysfault.Err.Error())
}

func TestSetupRunNotifiesSystemdAndRefusesARemovedMember(t *testing.T) {
	needNamespace(t)
	r, dir := &rig{T: t}, nstest.MemoryDir(t)
	o := api.RunOptions{DataDir: dir + "/state", Socket: dir + "/socket", Log: testLog("a")}
	_, err := Init(t.Context(), api.InitOptions{DataDir: o.DataDir, Name: "a", Advertise: "127.0.9.31"}, nil)
	r.must(err)
	log, err := os.Create(dir + "/log")
	r.must(err)
	defer log.Close()
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	notifications, exited := r.listenAsSystemd(), make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { exited <- Run(ctx, o) }()
	eventually(t, "the daemon is ready", func() bool {
		r.equal("the daemon has exited", len(exited) > 0, false)
		return strings.Contains(fmt.Sprint(notifications()), "READY=1")
	})
	cancel()
	awaitEnd(t, "a", exited)

	r.write(o.DataDir+"/removed", "")
	r.write(o.DataDir+"/volumes/db.json", fmt.Sprintf(`{"mounts": [%q]}`, log.Name()))
	var locked error
	before := releaseSlice
	defer func() { releaseSlice = before }()
	releaseSlice = func(context.Context, string) error {
		_, locked = member.OpenDir(o.DataDir)
		return nil
	}
	wantRefusal(t, Run(ctx, o), api.CodeRefused, "To rejoin")
	r.equal("Wipe waits until the units are released", errors.Is(locked, member.ErrDaemonRuns), true)
	r.equal("join names the removal", errors.Is(member.CheckFresh(o.DataDir), member.ErrRemoved), true)
	text, err := os.ReadFile(log.Name())
	r.must(err)
	r.equal("it raises an alarm without a cause", regexp.MustCompile("<nil>.* alarm=").Match(text), false)
	r.equal("it claims a recovery", strings.Contains(string(text), "recovery complete"), false)
	r.contains(string(text), "chattr -i "+log.Name()) // it tried to release the mount point, which is not a directory
}

func TestWhatIsTypedWrongIsNotRefusedForSafety(t *testing.T) {
	needNamespace(t)
	dir := filepath.Join(t.TempDir(), "x")
	_, err := Init(t.Context(), api.InitOptions{DataDir: dir, Name: "-x", Advertise: "127.0.9.1"}, nil)
	wantRefusal(t, err, api.CodeUsage, "expected 1 to 63 letters")
	_, err = Init(t.Context(), api.InitOptions{DataDir: dir, Name: "x", Advertise: "192.0.2.77"}, nil)
	wantRefusal(t, err, api.CodeUsage, "192.0.2.77 is not an address of this machine")
	_, err = Join(t.Context(), api.JoinOptions{DataDir: dir, Name: "x", Advertise: "127.0.9.1", Token: "hn1-damaged"}, nil)
	wantRefusal(t, err, api.CodeUsage, "token is incomplete or corrupt")
}

func TestSetupRestoreOmitsRemovedServices(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.start(n.reconcile)
		r.serveDB("")
		r.applySpec(strings.Replace(dbWith(""), "db", "web", 1), "db")
		dir := nstest.MemoryDir(r)
		var backup bytes.Buffer
		r.must(api.OpBackup.Call(n.ctx, n.operator, &backup))
		r.write(dir+"/backup", backup.String())
		result, err := Restore(n.ctx, api.RestoreOptions{File: dir + "/backup", InitOptions: api.InitOptions{DataDir: dir + "/new", Name: "a", Advertise: "127.1.2.1"}}, nil)
		r.must(err)
		r.equal("stopped", result.Stopped, "[web]")
	})
}
