package preflight

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/residue"
	systemd "github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/netid/vip"
)

// Environment is this machine as the spec asks about it, but for what may be mounted on it.
func Environment(node, stateDir string) spec.NodeEnv {
	return spec.NodeEnv{Name: node, Role: cluster.RoleNode, StateDir: stateDir, LookupUser: lookupUser, LookupGroup: lookupGroup,
		Disk:       func(service string, k *cluster.DiskSpec) error { return residue.CheckDisk(stateDir, service, k) },
		Executable: executable, Interfaces: interfaces, Directory: directory, Regions: disks.RoomForRegions, File: digest, Unit: systemd.Exists, Startable: startable, Timezone: knownTimezone, Agent: findAgent}
}

// startable says why hanode cannot run a unit of this machine.
func startable(name string) []spec.Problem {
	var out []spec.Problem
	for _, o := range systemd.Obstacles(name) {
		out = append(out, spec.Problem{What: o.What, Remedy: o.Remedy})
	}
	return out
}

// errUnknownName replaces the errors of os/user, which repeat the name.
var errUnknownName = errors.New("the name is unknown on this node")

func lookupUser(name string) (uid, gid uint32, err error) {
	u, err := user.Lookup(name)
	if errors.As(err, new(user.UnknownUserError)) {
		return 0, 0, errUnknownName
	}
	if err != nil {
		return 0, 0, err
	}
	a, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return 0, 0, err
	}
	g, err := strconv.ParseUint(u.Gid, 10, 32)
	return uint32(a), uint32(g), err
}

func lookupGroup(name string) (uint32, error) {
	g, err := user.LookupGroup(name)
	if errors.As(err, new(user.UnknownGroupError)) {
		return 0, errUnknownName
	}
	if err != nil {
		return 0, err
	}
	id, err := strconv.ParseUint(g.Gid, 10, 32)
	return uint32(id), err
}

func executable(path, _ string) error {
	st, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case st.IsDir():
		return fmt.Errorf("%s is a directory", path)
	}
	if err := unix.Access(path, unix.X_OK); err != nil {
		if fs := new(unix.Statfs_t); unix.Statfs(path, fs) == nil && fs.Flags&unix.ST_NOEXEC != 0 {
			return fmt.Errorf("%s is on a file system that is mounted with noexec (remount it with exec)", path)
		}
		return fmt.Errorf("%s is not executable (run chmod +x on it)", path)
	}
	return nil
}

func directory(path, _ string) error {
	st, err := os.Stat(path)
	if err == nil && !st.IsDir() {
		return fmt.Errorf("%s is not a directory", path)
	}
	return err
}

func interfaces() ([]spec.Interface, error) {
	ifs, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var out []spec.Interface
	for _, i := range ifs {
		if vip.IsVirtualMACInterface(i.Name) {
			continue // it has only VIPs, and no other VIP can go there
		}
		one := spec.Interface{Name: i.Name}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				one.Prefixes = append(one.Prefixes, p)
			}
		}
		out = append(out, one)
	}
	return out, nil
}

// maxDigest is the largest file that same_files compares.
const maxDigest = 16 << 20

// digest is the SHA-256 of a file.
func digest(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // opening a FIFO must not block
	if err != nil {
		return "", err
	}
	defer f.Close()
	if st, err := f.Stat(); err != nil || !st.Mode().IsRegular() || st.Size() > maxDigest {
		return "", fmt.Errorf("%s is not a regular file, or is larger than %s", path, human.Bytes(maxDigest))
	}
	h := sha256.New()
	if _, err := io.Copy(h, io.LimitReader(f, maxDigest)); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
