package member

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
)

func firstMember(t *testing.T) InitOptions {
	return InitOptions{Dir: t.TempDir(), Name: "a", Cluster: "test", Site: "default", Advertise: "127.0.7.9"}
}

// obstruct puts a directory in the place of a file, so that not even root can read or replace it.
func obstruct(path string) error {
	return cmp.Or(os.RemoveAll(path), os.MkdirAll(path+"/obstacle", 0o700))
}

func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func TestInitFailsIfAnyFileCannotBeWritten(t *testing.T) {
	for _, file := range []string{pki.CAKeyFile, "node.key", "peers.json", "incarnation", "VERSION", "identity.json", "raft/raft.db"} {
		o := firstMember(t)
		if err := obstruct(filepath.Join(o.Dir, file)); err != nil {
			t.Fatal(err)
		}
		_, err := Init(o)
		if wantFailure(t, err, o.Dir); ReadIdentity(o.Dir, new(Identity)) == nil {
			t.Errorf("a directory without %s has an identity", file)
		}
	}
}

func TestAnUnusableStateDirectoryIsRefused(t *testing.T) {
	write := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o600) }
	}
	for _, c := range []struct {
		file   string
		damage func(string) error
		want   string
	}{
		{"VERSION", os.Remove, "not a state directory"},
		{"VERSION", obstruct, "cannot read"},
		{"VERSION", write("hanode state 9\n"), "run the version that created it"},
		{"lock", obstruct, "cannot lock"},
		{"identity.json", os.Remove, "not a state directory"},
		{"identity.json", obstruct, "cannot read"},
		{"identity.json", write(`{"cluster_id":"5e","node_id":"01"}`), "two different members"},
		{"incarnation", os.Remove, "has run before"},
		{"incarnation", obstruct, "cannot read the incarnation"},
		{"node.key", func(path string) error { return os.Chmod(path, 0o644) }, "node.key"},
		{pki.CAKeyFile, obstruct, pki.CAKeyFile},
	} {
		o := firstMember(t)
		_, err := Init(o)
		if err := cmp.Or(err, c.damage(filepath.Join(o.Dir, c.file))); err != nil {
			t.Fatal(err)
		}
		for range 2 { // a failure releases the lock
			_, err = OpenDir(o.Dir)
			wantFailure(t, err, c.want)
		}
		_, err = Init(o)
		wantFailure(t, err, "choose a different directory")
	}
}

// With an empty log, a member could vote twice in one term.
func TestAMemberThatHasLostItsLogDoesNotStart(t *testing.T) {
	o := firstMember(t)
	_, initErr := Init(o)
	d, err := OpenDir(o.Dir)
	if err := cmp.Or(initErr, err); err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := cmp.Or(d.logBegun(), d.checkLog(), os.Truncate(o.Dir+"/raft/raft.db", 0)); err != nil {
		t.Fatal(err)
	}
	_, err = New(Config{Dir: d, Local: Nothing{}, Log: slog.New(slog.DiscardHandler)})
	wantFailure(t, err, "its record of votes is lost")
}

func TestADamagedBackupIsNotRestored(t *testing.T) {
	old := firstMember(t)
	if _, err := Init(old); err != nil {
		t.Fatal(err)
	}
	// pack returns a backup in which one file has another text, or is missing if that is empty.
	pack := func(name, text string) []byte {
		key, keyErr := os.ReadFile(filepath.Join(old.Dir, pki.CAKeyFile))
		cert, certErr := os.ReadFile(filepath.Join(old.Dir, pki.CAFile))
		files := fstest.MapFS{"backup.json": {Data: []byte(`{"format":1}`)}, "state.pb": {Data: new(state.State).Snapshot()},
			pki.CAKeyFile: {Data: key}, pki.CAFile: {Data: cert}}
		if files[name] = (&fstest.MapFile{Data: []byte(text)}); text == "" {
			delete(files, name)
		}
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		w := tar.NewWriter(z)
		if err := cmp.Or(keyErr, certErr, w.AddFS(files), w.Close(), z.Close()); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	o := RestoreOptions{InitOptions: firstMember(t), File: t.TempDir() + "/backup"}
	_, err := BackupState(o.File)
	wantFailure(t, err, "no such file")
	restore := func(backup []byte) error {
		writeErr := os.WriteFile(o.File, backup, 0o600)
		_, _, err := Restore(o)
		return cmp.Or(writeErr, err)
	}
	whole := pack("", "")
	for _, backup := range [][]byte{nil, whole[:20], whole[:len(whole)/2], pack("state.pb", ""), pack("state.pb", "junk"),
		pack("backup.json", "junk"), pack(pki.CAFile, "junk")} {
		wantFailure(t, restore(backup), "not a complete backup")
	}
	wantFailure(t, restore(pack(pki.CAKeyFile, "junk")), o.File)
	wantFailure(t, restore(pack("backup.json", `{"format":2}`)), "has format 2")
	if err := restore(whole); err != nil {
		t.Fatal(err)
	}
	wantFailure(t, restore(whole), "already the state directory")
}
