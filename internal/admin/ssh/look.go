package ssh

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// lookScript tells what a machine is. It changes nothing. Its arguments are a port, and what is to be reached from there: IP PORT IP PORT …
const lookScript = `
say() { printf 'hanode: %s=%s\n' "$1" "$2"; }
say arch "$(uname -m)"; say host "$(uname -n)"; say now "$(date +%s.%N)"; say connection "$CONNECTION"
[ ! -d /run/systemd/system ] || say systemd yes
# Either program can be installed on the other's distribution. The one that counts is the one that knows the system's packages.
if dpkg-query -W dpkg >/dev/null 2>&1; then say packages dpkg; elif rpm -q rpm >/dev/null 2>&1; then say packages rpm; fi
for d in /usr/bin /var/lib; do
  say disk "$d $(df -Pk $d | awk 'NR == 2 { print $4, $1 }')"; say inodes "$d $(df -Pi $d | awk 'NR == 2 { print $2 + 0 ? $4 : -1 }')"; [ -w $d ] || say readonly $d
done
for f in /var/lib/hanode/identity.json /var/lib/hanode-witness/*/identity.json; do [ ! -e "$f" ] || say member "$(tr -d '\n' < "$f")"; done
[ ! -e /var/lib/hanode/raft/raft.db ] || [ -e /var/lib/hanode/identity.json ] || say remains /var/lib/hanode
for u in hanode hanode-witness; do
  p=/usr/bin/$u
  pid=$(systemctl show --property=MainPID --value $u 2>/dev/null) || pid=0
  if [ "${pid:-0}" -gt 0 ]; then p=$(readlink /proc/$pid/exe); p=${p% (deleted)}; say running "$u $p"; fi
  [ -x "$p" ] || continue
  say program "$u $p $(HANODE_SOCKET=/dev/null "$p" version --json </dev/null 2>/dev/null | sed -n 's/^[^}]*"version":"\([^"]*\)".*/\1/p')"
  [ ! -e "$p.previous" ] || say previous $u
  owner=$(dpkg -S "$p" 2>/dev/null || rpm -qf --qf '%{NAME}: ' "$p" 2>/dev/null) && say owner "$u ${owner%%:*}"
done
ip -o addr show up 2>/dev/null | awk '$3 ~ /^inet/ { print $4 }' | while read -r a; do say address "$a"; done
port=$(printf %04X "$1"); shift
awk -v p=":$port$" '$2 ~ p && $4 == "0A" { print "tcp"; exit }' /proc/net/tcp /proc/net/tcp6 2>/dev/null | while read -r a; do say taken $a; done
awk -v p=":$port$" '$2 ~ p { print "udp"; exit }' /proc/net/udp /proc/net/udp6 2>/dev/null | while read -r a; do say taken $a; done
# Below sshd, bash would read ~/.bashrc, which may print something or take long.
while [ $# -gt 1 ]; do
  { timeout 3 bash --norc -c ': < /dev/tcp/$0/$1' "$1" "$2" >/dev/null 2>&1 && say reached "$1 $2"; } &
  shift 2
done
wait
say end yes`

// Facts is what a machine was when somebody looked.
type Facts struct {
	Arch, Host string
	Systemd    bool
	Packages   string // dpkg, rpm; "": neither
	Clock      time.Duration
	ClockError time.Duration // the half of the time that the question took
	Disks      map[string]Disk
	Members    []Membership
	Remains    string // a state directory that has lost its identity
	Programs   map[string]Program
	Addresses  []netip.Prefix
	Reached    netip.Addr // by which ssh came
	Taken      []string   // tcp, udp: who has the port
	Answered   map[netip.AddrPort]bool
}

// Disk is what is free at a place.
type Disk struct {
	Device    string
	Free      int64 // bytes
	Inodes    int64 // -1: the file system has no limit
	ReadsOnly bool
}

// Membership is what identity.json says.
type Membership struct {
	ClusterID string   `json:"cluster_id"`
	Cluster   string   `json:"cluster"`
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	NodeID    string   `json:"node_id"`
	Advertise []string `json:"advertise"`
}

// Program is one of ours on that machine, by the name of its unit.
type Program struct {
	Path    string
	Version string // "": it did not say
	Owner   string // the package that it came with; ""
	Running bool
	Before  bool // the version before this one still lies beside it
}

// Look asks a machine what it is, and whom of others it reaches.
func (m Machine) Look(ctx context.Context, port uint16, others []netip.AddrPort) (*Facts, error) {
	args := []string{strconv.Itoa(int(port))}
	for _, o := range others {
		args = append(args, o.Addr().String(), strconv.Itoa(int(o.Port())))
	}
	var told time.Time
	asked := time.Now()
	out, err := m.Run(ctx, Script{Text: lookScript, Args: args, Each: func(l string) {
		if strings.HasPrefix(l, "hanode: now=") {
			told = time.Now()
		}
	}})
	if err != nil {
		return nil, err
	}
	return read(out, asked, told)
}

// read makes facts of what the script printed.
func read(out string, asked, told time.Time) (*Facts, error) {
	f := &Facts{Disks: map[string]Disk{}, Programs: map[string]Program{}, Answered: map[netip.AddrPort]bool{}}
	whole := false
	for _, l := range strings.Split(out, "\n") {
		l, ok := strings.CutPrefix(l, "hanode: ")
		key, value, _ := strings.Cut(l, "=")
		if !ok {
			continue
		}
		w := strings.Fields(value)
		for len(w) < 3 {
			w = append(w, "")
		}
		switch disk, program := f.Disks[w[0]], f.Programs[w[0]]; key {
		case "arch":
			f.Arch = value
		case "host":
			f.Host = value
		case "now":
			if s, err := strconv.ParseFloat(value, 64); err == nil {
				f.ClockError = told.Sub(asked) / 2
				f.Clock = time.UnixMicro(int64(s * 1e6)).Sub(asked.Add(f.ClockError))
			}
		case "connection":
			if len(w) >= 3 {
				f.Reached, _ = netip.ParseAddr(w[2])
			}
		case "systemd":
			f.Systemd = true
		case "packages":
			f.Packages = value
		case "disk":
			n, err := strconv.ParseInt(w[1], 10, 64)
			if err != nil {
				return nil, fmt.Errorf("unexpected df output %q on %s", value, f.Host)
			}
			disk.Free, disk.Device = n<<10, w[2]
			f.Disks[w[0]] = disk
		case "inodes":
			disk.Inodes, _ = strconv.ParseInt(w[1], 10, 64)
			f.Disks[w[0]] = disk
		case "readonly":
			disk.ReadsOnly = true
			f.Disks[w[0]] = disk
		case "member":
			var m Membership
			_ = json.Unmarshal([]byte(value), &m) // a damaged one has no name, and that is said
			f.Members = append(f.Members, m)
		case "remains":
			f.Remains = value
		case "running":
			program.Running = true
			f.Programs[w[0]] = program
		case "program":
			program.Path, program.Version = w[1], w[2]
			f.Programs[w[0]] = program
		case "previous":
			program.Before = true
			f.Programs[w[0]] = program
		case "owner":
			program.Owner = w[1]
			f.Programs[w[0]] = program
		case "address":
			if p, err := netip.ParsePrefix(value); err == nil && p.Addr().IsGlobalUnicast() {
				f.Addresses = append(f.Addresses, p)
			}
		case "taken":
			f.Taken = append(f.Taken, value)
		case "reached":
			if a, err := netip.ParseAddrPort(netipJoin(w[0], w[1])); err == nil {
				f.Answered[a] = true
			}
		case "end":
			whole = true
		}
	}
	if !whole {
		return nil, fmt.Errorf("the inspection script on %s exited prematurely", f.Host)
	}
	return f, nil
}

func netipJoin(ip, port string) string {
	if strings.Contains(ip, ":") {
		ip = "[" + ip + "]"
	}
	return ip + ":" + port
}

// Arches are the names that uname has for what Go builds for.
var arches = map[string][]string{"amd64": {"x86_64"}, "arm64": {"aarch64", "arm64"}, "386": {"i386", "i486", "i586", "i686"}, "arm": {"armv6l", "armv7l", "armv8l"},
	"riscv64": {"riscv64"}, "ppc64le": {"ppc64le"}, "s390x": {"s390x"}, "loong64": {"loongarch64"}}

// Runs says whether a machine of this kind (uname -m) runs a program built for arch (as Go calls it).
func Runs(uname, arch string) bool {
	for _, a := range arches[arch] {
		if a == uname {
			return true
		}
	}
	return uname == arch
}
