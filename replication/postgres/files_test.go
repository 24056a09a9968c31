package postgres

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func driverIn(dir, user string) *Driver {
	spec := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Standby: "hot", User: user}},
		Replication: &cluster.ReplicationSpec{DataDirectory: dir, PasswordFile: filepath.Join(dir, "password")}}
	return New(Config{Spec: func() *cluster.ServiceSpec { return spec }})
}

func TestSettingsReplaceEveryEarlierValue(t *testing.T) {
	old := "# fsync = off\nFSYNC=off\r\nwork_mem = '8MB'\n  fsync 'off'\nfsync_other = 1"
	got := withSettings(old, []setting{{"fsync", "on"}, {"primary_conninfo", `passfile='/a\'b'`}})
	want := "# fsync = off\nfsync = 'on'\nwork_mem = '8MB'\nfsync_other = 1\n" + `primary_conninfo = 'passfile=''/a\\''b'''` + "\n"
	if got != want || withSettings(got, []setting{{"fsync", "on"}}) != got {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDisablingTheArchiveKeepsTheUsersCommand(t *testing.T) {
	const user = "restore_command = 'cp /wal/%f %p'\n"
	for file, want := range map[string]string{
		"":                                   noArchive,
		strings.TrimSpace(user):              user + noArchive,
		noArchive + "fsync = on\n":           noArchive + "fsync = on\n",
		noArchive + "RESTORE_COMMAND'x'\r\n": "RESTORE_COMMAND'x'\r\n" + noArchive,
	} {
		if got := withArchive(file, false); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
	if got := withArchive(user+noArchive, true); got != user {
		t.Errorf("allowed again: got %q", got)
	}
}

func TestAPasswordFileAsPeopleSaveIt(t *testing.T) {
	d := driverIn(t.TempDir(), "")
	for content, want := range map[string]string{"secret": "secret", "\ufeffsecret \r\nmore\n": "secret", "\nsecret": "", "s\x00e\x00c\x00": "", "sécret": ""} {
		if err := os.WriteFile(d.Spec().Replication.PasswordFile, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := d.readPassword(); got != want || want == "" && (err == nil || strings.Contains(err.Error(), "cret")) {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}

func TestFilesAreWrittenWithThePermissionsOfTheDatabase(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	if err := driverIn(dir, "nobody").configure(setting{"fsync", "on"}); !os.IsPermission(err) && (err == nil || !strings.Contains(err.Error(), "permission denied")) {
		t.Errorf("writing to a directory of root: %v", err)
	}
	if err := driverIn(dir, "root").configure(setting{"fsync", "on"}); err != nil {
		t.Error(err)
	}
}

func TestASavedDirectoryHasNoStaleLockFile(t *testing.T) {
	self, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	d := driverIn(filepath.Join(t.TempDir(), "data"), self.Username)
	for dir, file := range map[string]string{d.dataDir(): "postmaster.pid", filepath.Join(d.workDir(), "clone"): "PG_VERSION"} {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, file), []byte("1\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(d.makeWorkDir(), d.Install(true)); err != nil {
		t.Fatal(err)
	}
	saved, err := d.Divergent()
	if err != nil || len(saved) != 1 || exists(filepath.Join(saved[0].Path, "postmaster.pid")) {
		t.Errorf("want one directory without postmaster.pid, got %v, %v", saved, err)
	}
}
