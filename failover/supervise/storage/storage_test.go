package storage

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestChecksOfFilesAndDisks(t *testing.T) {
	t.Chdir(t.TempDir())
	yesterday := time.Now().Add(-24 * time.Hour)
	if err := errors.Join(os.WriteFile("old", nil, 0o600), os.Chtimes("old", yesterday, yesterday)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args   string
		status int
		text   string
	}{
		{"file old 0", OK, "old was modified 24 h"},
		{"file old 3600000000000", Critical, "(max_age = 1h0m0s)"},
		{"file . 3600000000000", OK, "was modified"},
		{"file missing 0", Critical, "no such file"},
		{"disk . 1", OK, "iB free"},
		{"disk . 9000000000000000000", Warning, "less than min_free"},
		{"disk missing 0", Critical, "no such file"},
		{"disk old 0", Unknown, "neither a directory nor a block device"},
		{"disk . much", Unknown, "internal command"},
		{"disk .", Unknown, "internal command"},
	} {
		var out strings.Builder
		if status := Main(strings.Fields(c.args), &out); status != c.status || !strings.Contains(out.String(), c.text) {
			t.Errorf("%s: got %d %q, want %d %q", c.args, status, &out, c.status, c.text)
		}
	}
	if read(".", 0, make([]byte, 1)) == nil || read("missing", 0, nil) == nil || write("old") == nil {
		t.Error("a failed read or write is not reported")
	}
	if files, _ := os.ReadDir("."); len(files) != 1 {
		t.Errorf("the checks have left %v", files)
	}
}

// check returns the output of a check as an error if its status is not OK.
func check(args ...string) error {
	var out strings.Builder
	if Main(args, &out) != OK {
		return errors.New(out.String())
	}
	return nil
}

func TestEachIOErrorFailsTheCheck(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/f", []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	leaktest.Check(t)
	for kind, path := range map[string]string{"file": dir + "/f", "disk": dir} {
		sysfault.Sweep{}.Run(t, func(attempt sysfault.Attempt) { attempt(func() error { return check(kind, path, "0") }) })
	}
	if err := sysfault.FailWith(t, "^open", unix.EOPNOTSUPP, func() error { return check("disk", dir, "0") }); err != nil {
		t.Errorf("a file system without unnamed files: %v", err)
	}
}

func TestAnUnreadableBlockDeviceIsCritical(t *testing.T) {
	device := t.TempDir() + "/disk"
	if err := unix.Mknod(device, unix.S_IFBLK|0o600, 0); err != nil { // no driver has the number 0
		t.Skip("needs root: ", err)
	}
	if status, text := disk(device, 0); status != Critical || !strings.Contains(text, "cannot read the first block") {
		t.Errorf("got %d %q", status, text)
	}
}
