package node

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/tier"
)

// What the released version left behind when its machine lost its power: see testdata/released.sh, which made it.
const releasedStores = "testdata/released-0.1.0.tar.gz"

// inMounts marks the test process that has mounts of its own: stores name the paths at which they were made.
const inMounts = "HANODE_NODE_TEST_MOUNTS"

func TestTheStoresOfTheReleasedVersionAreOpenedWhole(t *testing.T) {
	if os.Getenv(inMounts) == "" {
		needNamespace(t)
		if _, err := os.Stat("/dev/fuse"); err != nil {
			t.Skipf("needs /dev/fuse: %v", err)
		}
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), inMounts+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		cmd.WaitDelay = 10 * time.Second // for whoever may have outlived it with its output
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	needNamespace(t)
	at := "/mnt"
	if err := errors.Join(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Mount("tmpfs", at, "tmpfs", 0, "")); err != nil {
		t.Fatal(err)
	}
	unpack(t, releasedStores, at)
	if err := os.Mkdir(at+"/disk", 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mount", "-o", "loop", at+"/disk.img", at+"/disk").CombinedOutput(); err != nil {
		t.Skipf("needs loop devices: %v: %s", err, out)
	}
	longOff(t, at+"/state")

	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(90*time.Second))
	defer cancel()
	n, end := runs(t, at, "state")
	// The volume is mounted before the node is promoted, and a read during the promotion can fail with EIO.
	awaitActive := func() {
		eventually(t, "the service is served with its data", func() bool {
			st, err := n.operator.Status(ctx, api.StatusQuery{})
			return err == nil && st.Service("db") != nil && st.Service("db").State == api.StateActive && isVolume(at+"/disk/db")
		})
	}
	awaitActive()
	wantRows(t, at+"/disk/db")
	st, err := n.operator.Status(ctx, api.StatusQuery{})
	if err != nil {
		t.Fatal(err)
	}
	if s := st.Service("db"); st.Cluster.Name != "shop" || s == nil || s.Epoch == 0 || s.LastMove == nil {
		t.Errorf("the status is %+v", st)
	}
	text, err := n.operator.Specs.Spec(ctx, 0)
	if err != nil || !strings.Contains(text.Text, "max_failovers = 7") || text.Reason != "the first day" {
		t.Errorf("the spec is %+v, %v", text, err)
	}
	pass, err := membership.ReadPass(at + "/alice.pass")
	if err != nil || pass.Name != "alice" || n.operator.Members.OperatorRole(passID(t, pass)) != "operate" {
		t.Errorf("the pass: %+v, %v", pass, err)
	}
	if _, err := n.operator.Services.Service(ctx, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: api.ActionStop}, nil); err != nil {
		t.Error(err)
	}
	end()

	// The whole cluster is lost but for its backup and its data.
	if _, err := Restore(ctx, api.RestoreOptions{File: at + "/shop.hanode-backup", InitOptions: api.InitOptions{DataDir: at + "/restored", Name: "keeper", Advertise: "127.0.9.6"}}, nil); err != nil {
		t.Fatal(err)
	}
	n, end = runs(t, at, "restored")
	eventually(t, "the service is known", func() bool { return n.byNo(1) != nil })
	if _, err := n.operator.Services.Service(ctx, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: api.ActionStart}, nil); err != nil {
		t.Fatal(err)
	}
	awaitActive()
	wantRows(t, at+"/disk/db")
	end()
}

// wantRows compares a volume with what the script has written.
func wantRows(t *testing.T, at string) {
	t.Helper()
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(at, name))
		if err != nil {
			return err.Error()
		}
		return string(b)
	}
	for i := range 41 {
		name, want := fmt.Sprintf("rows/%d", i), fmt.Sprintf("row %d\n", i)
		switch i {
		case 0, 19:
			continue
		case 18:
			want += "more\n"
		case 20:
			name = "rows/twenty"
		}
		if got := read(name); got != want {
			t.Errorf("%s holds %q, want %q", name, got, want)
		}
	}
	if _, err := os.Lstat(filepath.Join(at, "rows/19")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file that was removed: %v", err)
	}
	if read("two") != "row 2\n" || read("rows/one") != "row 1\n" {
		t.Error("the links lead elsewhere")
	}
	note := make([]byte, 10)
	if n, err := unix.Getxattr(filepath.Join(at, "rows/3"), "user.note", note); err != nil || string(note[:n]) != "kept" {
		t.Errorf("the attribute is %q, %v", note, err)
	}
	for name, want := range map[string]string{"rows": "33 33 40750 -", "rows/4": "33 0 100640 -", "rows/5": "0 0 100644 981173106", "hole": "0 0 100644 -", "pipe": "0 0 10644 -"} {
		var st unix.Stat_t
		err := unix.Lstat(filepath.Join(at, name), &st)
		got := fmt.Sprintf("%d %d %o ", st.Uid, st.Gid, st.Mode)
		if strings.HasSuffix(want, "-") {
			got += "-"
		} else {
			got += fmt.Sprint(st.Mtim.Sec)
		}
		if err != nil || got != want {
			t.Errorf("%s is %q (%v), want %q", name, got, err, want)
		}
	}
}

// longOff gives the member of a state directory a certificate that ended long ago, which every machine has one day that stood in a cellar.
func longOff(t *testing.T, dir string) {
	t.Helper()
	old, err := pki.LoadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.LoadAuthority(dir, old.Subject.ClusterID)
	if err != nil {
		t.Fatal(err)
	}
	key := pki.NewKey()
	request, err := pki.NewRequest(key, old.Subject)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(request, old.Subject, old.Cert.NotBefore.Add(-2*pki.MemberLife))
	if err != nil {
		t.Fatal(err)
	}
	next, err := pki.NewIdentity(cert, key, old.CAs)
	if err == nil {
		err = next.Replace(dir)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func passID(t *testing.T, p *membership.Pass) cluster.NodeID {
	t.Helper()
	certs, err := pki.DecodeCerts([]byte(p.Cert + p.CA))
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.DecodeKey([]byte(p.Key))
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.NewIdentity(certs[0], key, certs[1:])
	if err != nil {
		t.Fatal(err)
	}
	return id.Subject.ID
}

// unpack leaves holes where a file has nothing.
func unpack(t *testing.T, file, into string) {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	nothing := make([]byte, 1<<16)
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(into, h.Name)
		if h.Typeflag == tar.TypeDir {
			if err := os.MkdirAll(to, h.FileInfo().Mode()); err != nil {
				t.Fatal(err)
			}
			continue
		}
		out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, h.FileInfo().Mode())
		if err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, len(nothing))
		for at := int64(0); err == nil; at += int64(len(buf)) {
			var n int
			if n, err = io.ReadFull(r, buf); !bytes.Equal(buf[:n], nothing[:n]) {
				if _, e := out.WriteAt(buf[:n], at); e != nil {
					t.Fatal(e)
				}
			}
		}
		if err := errors.Join(out.Truncate(h.Size), out.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
