// Package selinux chooses the SELinux labels of mounts. It does nothing on a machine without SELinux.
package selinux

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Xattr is the extended attribute that holds the label of a file.
const Xattr = "security.selinux"

// Enabled reports whether SELinux is enforcing or permissive.
var Enabled = sync.OnceValue(func() bool {
	_, err := os.Stat("/sys/fs/selinux/enforce")
	return err == nil
})

// matchpathcon is in selinux-utils on Debian, and in libselinux-utils on RHEL.
const matchpathcon = "/usr/sbin/matchpathcon"

// LabelFor returns the label that restorecon would give to a directory. If the policy has no rule for it, or matchpathcon is not
// installed, it returns the directory's current label. The policy comes first because it is the same on all nodes, and because a
// mount point is covered and immutable, so it cannot be relabeled.
func LabelFor(dir string) string {
	if !Enabled() {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, matchpathcon, "-n", "-m", "dir", dir).Output()
	if label := parse(out); err == nil && label != "" {
		return label
	}
	buf := make([]byte, 4096)
	n, err := unix.Getxattr(dir, Xattr, buf)
	if err != nil {
		return ""
	}
	return parse(buf[:n])
}

var labelSyntax = lazyregexp.New(`^[\w.-]+:[\w.-]+:[\w.-]+(:[\w.,:-]+)?$`)

// parse returns "" for anything but a label, such as the <<none>> of matchpathcon.
func parse(text []byte) string {
	return labelSyntax.FindString(strings.TrimRight(string(text), "\x00\n"))
}

// Mount is mount(2) for a file system whose files all get one label. If the label is empty or is refused, it mounts without one,
// because unconfined programs can still use the file system. refused says why the label is missing.
func Mount(source, target, fsType string, flags uintptr, options, label string) (refused, err error) {
	if label != "" {
		// The quotes protect the commas in a list of categories.
		if refused = unix.Mount(source, target, fsType, flags, options+`,context="`+label+`"`); refused == nil {
			return nil, nil
		}
		refused = fmt.Errorf("cannot mount %s with the SELinux label %s: %w", target, label, refused)
	}
	return refused, unix.Mount(source, target, fsType, flags, options)
}
