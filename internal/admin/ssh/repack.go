package ssh

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ManagerOf returns "dpkg" or "rpm" if a file of this machine belongs to the package hanode, and "" otherwise.
func ManagerOf(ctx context.Context, path string) string {
	if out, err := exec.CommandContext(ctx, "dpkg-query", "-S", path).Output(); err == nil && strings.HasPrefix(string(out), "hanode:") {
		return "dpkg"
	}
	if out, err := exec.CommandContext(ctx, "rpm", "-qf", "--qf", "%{NAME}", path).Output(); err == nil && string(out) == "hanode" {
		return "rpm"
	}
	return ""
}

// repackScript builds $1/$2.deb from the installed package hanode, because dpkg does not keep the file that it was installed from.
// Files that dpkg was told to exclude, such as manual pages, are missing from the copy too.
//
// A node rarely has the package hanode-witness. That one gets the node's program, which is the witness under this name, and the
// files of contrib/packages/hanode-witness.yaml that matter. The next upgrade replaces it with the regular package.
const repackScript = `
set -e; umask 022
root=$1/root name=$2
mkdir -p "$root/DEBIAN"
[ "$(dpkg-query -W -f '${db:Status-Status}' hanode)" = installed ] || { echo 'its installation on this node is incomplete' >&2; exit 1; }
dpkg-query --control-show hanode md5sums > "$1/sums"
changed=$(cd / && md5sum -c --quiet --ignore-missing "$1/sums" 2>/dev/null) || { echo "/${changed%%: *} was changed on this node" >&2; exit 1; }
copy() { mkdir -p "$root${2%/*}"; cp -P --preserve=mode,timestamps "$1" "$root$2"; }
dpkg-query -s hanode | grep -v '^Status:\|^Config-Version:' > "$root/DEBIAN/control"
if [ "$name" = hanode ]; then
  dpkg-query -L hanode | while read -r f; do
    if [ -d "$f" ]; then mkdir -p "$root$f"; elif [ -e "$f" ]; then copy "$f" "$f"; fi
  done
else
  copy /usr/bin/hanode "/usr/bin/$name"
  [ ! -e /etc/needrestart/conf.d/hanode.conf ] || copy /etc/needrestart/conf.d/hanode.conf "/etc/needrestart/conf.d/$name.conf"
  [ ! -e /usr/share/doc/hanode/copyright ] || copy /usr/share/doc/hanode/copyright "/usr/share/doc/$name/copyright"
  mkdir -p "$root/usr/lib/systemd/system"
  printf %s "$3" > "$root/usr/lib/systemd/system/$name.service"
  sed -i -e "s/^Package: .*/Package: $name/" -e '/^Suggests:/d' -e "s/^Description: .*/& (witness, built from a node's package)/" "$root/DEBIAN/control"
fi
for script in postinst prerm; do
  dpkg-query --control-show hanode $script > "$root/DEBIAN/$script"
  sed -i "s/^package=.*/package=$name/" "$root/DEBIAN/$script"
  chmod 755 "$root/DEBIAN/$script"
done
(cd "$root" && find . -path ./DEBIAN -prune -o -type f -printf '%P\0' | xargs -0 md5sum > DEBIAN/md5sums)
dpkg-deb --root-owner-group -Zgzip -z1 --build "$root" "$1/$name.deb" >/dev/null
rm -r "$root"`

// Repack builds the deb package hanode or hanode-witness in dir, from the package hanode that is installed on this machine.
func Repack(ctx context.Context, dir, name, witnessUnit string) (*Manifest, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", repackScript, "sh", dir, name, witnessUnit)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("the package hanode cannot be copied: %s (%w)", bytes.TrimSpace(out), err)
	}
	return Read(ctx, filepath.Join(dir, name+".deb"))
}
