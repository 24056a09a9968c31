package member

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func firstMember(t *testing.T) InitOptions {
	return InitOptions{Dir: nstest.MemoryDir(t), Name: "a", Cluster: "test", Site: "default", Advertise: "127.0.7.9"}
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
		{"identity.json", write("{}"), "is corrupt"},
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
	old := founder(t)
	pack := func(name, text string) []byte { return packBackup(t, old.dir, name, text) }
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
	flipped := bytes.Clone(whole)
	flipped[len(flipped)-8]++
	wantFailure(t, restore(flipped), "invalid checksum")
	wantFailure(t, restore(pack(pki.CAKeyFile, "junk")), o.File)
	wantFailure(t, restore(pack("backup.json", `{"format":2}`)), "has format 2")
	if err := restore(append(whole, '\n')); err != nil {
		t.Fatal(err)
	}
	wantFailure(t, restore(whole), "already the state directory")
}

// packBackup returns a backup of dir in which one file has another text, or is missing if that is empty.
func packBackup(t *testing.T, dir, name, text string) []byte {
	key, keyErr := os.ReadFile(filepath.Join(dir, pki.CAKeyFile))
	cert, certErr := os.ReadFile(filepath.Join(dir, pki.CAFile))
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

// raftCalls are left to the tests of cluster/raft.
const raftCalls = `/raft\b|^mmap`

// probeCalls test whether an address is local and whether a directory is in use.
const probeCalls = `^(socket|bind)| /proc/|^open .*/identity.json`

func TestAFailedWriteFailsInitAndRestore(t *testing.T) {
	file := t.TempDir() + "/backup"
	must(t, os.WriteFile(file, packBackup(t, founder(t).dir, "", ""), 0o600))
	restore := func(o InitOptions) error { _, _, err := Restore(RestoreOptions{o, file}); return err }
	sysfault.Sweep{Skip: raftCalls + "|" + probeCalls + `|^(write|fsync|chmod .*/\.)`}.Run(t, func(attempt sysfault.Attempt) {
		o := firstMember(t)
		o.Dir += "/a"
		attempt(func() error { return restore(o) })
	})
	for _, create := range []func(InitOptions) error{restore, func(o InitOptions) error { return errOf(Init(o)) }} {
		for _, call := range []string{"^mkdir .*/a$", "^mkdir .*/raft$"} {
			o := firstMember(t)
			o.Dir += "/a"
			expect(t, call+" is reported", sysfault.Is(sysfault.Fail(t, call, func() error { return create(o) })), true)
		}
		o := firstMember(t)
		o.Name = "two words"
		expect(t, "an invalid name is a usage error", errors.As(create(o), new(Misuse)), true)
	}
}

func TestAStateDirectoryOpensOnlyWithADurableIncarnation(t *testing.T) {
	dir := founder(t).dir
	var last cluster.Incarnation
	sysfault.Sweep{Skip: `node.key.next`}.Run(t, func(attempt sysfault.Attempt) {
		var d *Dir
		attempt(func() (err error) {
			d, err = OpenDir(dir)
			return err
		})
		if d != nil {
			expect(t, "the incarnation grows, and the boot is known", d.Inc > last && d.Boot != cluster.BootID{}, true)
			last = d.Inc
			d.Close()
		}
		expect(t, "open files", sysfault.OpenFiles(dir), "[]")
	})
}

func TestAStateDirectoryIsNeverOverwritten(t *testing.T) {
	dir := founder(t).dir
	id, err := pki.LoadIdentity(dir)
	must(t, err)
	wantFailure(t, CreateDir(dir, Identity{}, id, nil, nil), "already the state directory of a")
	wantFailure(t, CreateDir(dir+"/VERSION/a", Identity{}, id, nil, nil), "cannot create the state directory")
	expect(t, "fingerprint", values(Fingerprint(dir)), values(pki.FingerprintOf(id.CAs[0]), nil))
	wantFailure(t, errOf(Fingerprint(t.TempDir())), "no such file")
	wantFailure(t, (&Dir{Path: t.TempDir()}).SaveAddrs(at(1)), "not a state directory")
}

func TestAClosedStateDirectoryIsFreeWhileAChildStillHasItsDescriptor(t *testing.T) {
	dir := founder(t).dir
	d, err := OpenDir(dir)
	must(t, err)
	inherited, err := syscall.Dup(int(d.lock.Fd()))
	must(t, err)
	defer syscall.Close(inherited)
	d.Close()
	d, err = OpenDir(dir)
	must(t, err)
	d.Close()
}

func TestTheIncarnationFileKeepsItsFormat(t *testing.T) {
	dir := founder(t).dir
	must(t, os.WriteFile(dir+"/incarnation", []byte("1 340ca71c\n"), 0o600))
	d, err := OpenDir(dir)
	must(t, err)
	defer d.Close()
	expect(t, "incarnation", d.Inc, 2)
}

func TestARestoredClusterHasItsDataOnTheNodeThatRestoredIt(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		spec := &cluster.Spec{Profile: "wan", Services: []cluster.ServiceSpec{
			{Name: "db", Nodes: []string{"b", "a"}, Volumes: []cluster.VolumeSpec{{Name: "data"}}}}}
		compiled, err := spec.Encode()
		old := state.State{ClusterID: "old", Spec: state.SpecVersion{N: 7, Compiled: compiled},
			Services: []state.Service{{No: 1, Name: "db"}}}
		o := RestoreOptions{InitOptions: firstMember(t), File: t.TempDir() + "/backup"}
		must(t, err, os.WriteFile(o.File, packBackup(t, founder(t).dir, "state.pb", string(old.Snapshot())), 0o600))
		a := newHost(t, "a")
		o.Dir = a.dir
		_, _, err = Restore(o)
		must(t, err)
		a.start()
		eventually(t, "the backup is imported", func() bool { return !exists(filepath.Join(a.dir, restoredFile)) })
		st := a.state()
		expect(t, "former clusters and spec", values(st.Was, st.Spec.N, st.Compiled().Services[0].Nodes), "[[old] 8 [b a]]")
		expect(t, "in sync", st.Services[0].Lock.InSync, cluster.SetOf(1))

		must(t, os.WriteFile(filepath.Join(a.dir, restoredFile), old.Restore().Encode(), 0o600))
		wantFailure(t, a.m.found(t.Context()), "version")
	})
}

func TestAnArchiveOfManyFilesIsNoBackup(t *testing.T) {
	files, file := fstest.MapFS{}, t.TempDir()+"/backup"
	for i := range 70 {
		files[strconv.Itoa(i)] = new(fstest.MapFile)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	must(t, w.AddFS(files), w.Close(), z.Close(), os.WriteFile(file, b.Bytes(), 0o600))
	wantFailure(t, errOf(BackupState(file)), "not a complete backup")
}
