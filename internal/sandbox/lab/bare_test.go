package lab

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// bareRoot makes the file system of a machine on which a distribution was installed and nothing else. The programs are this machine's own, under a layer that
// takes what is installed; /usr/local, /opt, /home, /root, /srv and /var begin empty, and /etc without other users, units and anything of hanode's or of a service.
// All of it lies in the host's directory and so survives its death. What stands between @ is filled in.
const bareRoot = `set -e
d=@DIR@; first=; [ -e $d/etc ] || first=1
layer() { mkdir -p $d$1 $d/scratch$1; mount -t overlay -o lowerdir=$1,upperdir=$d$1,workdir=$d/scratch$1,index=off overlay $1; }
layer /usr; layer /etc
[ -d /var/lib/dpkg ] && { mkdir -p $d/own/var/lib/dpkg $d/dpkg $d/scratch/dpkg; mount -t overlay -o lowerdir=/var/lib/dpkg,upperdir=$d/dpkg,workdir=$d/scratch/dpkg,index=off overlay $d/own/var/lib/dpkg; }
for o in /usr/local /opt /home /root /srv /var; do mkdir -p $d/own$o $o; mount --rbind $d/own$o $o; done
case $d in /tmp/*) ;; *) mkdir -p $d/tmp; chmod 1777 $d/tmp; mount --bind $d/tmp /tmp ;; esac
mkdir -p /usr/local/bin /run/lock /run/systemd/system
[ -n "$first" ] || exit 0
mkdir -p /var/lib /var/log /var/cache /var/spool /var/tmp; chmod 1777 /var/tmp; ln -s /run /var/run; ln -s /run/lock /var/lock
rm -rf /etc/hanode* /etc/postgresql /etc/systemd/system; mkdir -p /etc/systemd/system
[ ! -d /var/lib/dpkg ] || : > /var/lib/dpkg/statoverride
rm -f /usr/sbin/policy-rc.d /usr/bin/hanode /usr/bin/hanode-witness /usr/lib/systemd/system/hanode*.service
for f in passwd group shadow gshadow; do
  [ -e /etc/$f ] && awk -F: -v ids=$f 'ids ~ /shadow/ || $3 < 100 || $3 >= 65534' /etc/$f > /etc/$f.new && cat /etc/$f.new > /etc/$f && rm /etc/$f.new
done
hostname > /etc/hostname; printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" > /etc/hosts
printf '#!/bin/sh\nLAB_LOG=%s LAB_CGROUP=%s exec %s demo systemctl "$@" 3>&- 4>&- 5>&- 6>&- # a daemon holds no file of who had it started\n' $d/log '@CGROUP@' @SELF@ > $d/systemctl
cat > $d/journalctl <<'END'
#!/bin/sh
# journalctl -u UNIT [-n LINES] [-g WORDS]; all else is heeded by nobody
lines=1000; words=
while [ $# -gt 0 ]; do case $1 in -u) unit=$2; shift ;; -n) lines=$2; shift ;; -g) words=$2; shift ;; esac; shift; done
grep -e "$words" LOG/$unit.log | tail -n $lines
END
sed -i "s#LOG#$d/log#" $d/journalctl
printf '#!/bin/sh\n# What the reader of a page changes in the file that is open: the script that the test has left.\n. /run/edit\n' > $d/editor
for c in systemctl journalctl editor; do rm -f /usr/bin/$c; install -m 755 $d/$c /usr/bin/$c; done
`

// furnish gives a machine that was switched on its own file system.
func (o *office) furnish(host string) {
	o.Helper()
	h := o.world.Host(host)
	fill := strings.NewReplacer("@DIR@", h.Dir(), "@SELF@", filepath.Join(o.world.Dir(), "lab.test"), "@CGROUP@", h.Cgroup())
	res, err := h.Exec(o.ctx, world.Cmd{Argv: []string{"/bin/bash", "-c", fill.Replace(bareRoot)}, Dir: "/"})
	must(o.T, err)
	if res.Exit != 0 {
		o.Fatalf("%s: %s%s", host, res.Stdout, res.Stderr)
	}
}

// at is where a path of a machine lies for the lab, whether the machine is on or off.
func (o *office) at(host, path string) string {
	for _, own := range []string{"/usr/local/", "/opt/", "/home/", "/root/", "/srv/", "/var/"} {
		if strings.HasPrefix(path, own) {
			return filepath.Join(o.world.Host(host).Dir(), "own", path)
		}
	}
	return filepath.Join(o.world.Host(host).Dir(), path)
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		out.Close()
		return err
	}
	return out.Close()
}
