package lab

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// claimsCommand writes down who claims which address on a client's network, as any neighbour hears it.
const claimsCommand = "claims"

// hearClaims writes a line for each ARP frame: when, the address, and the MAC of who says that he has it.
func hearClaims(file string) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer f.Close()
	const arp = unix.ETH_P_ARP>>8 | unix.ETH_P_ARP&0xff<<8 // in the network's order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, arp)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20)                // a takeover of hundreds of services comes at once
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1); err != nil { // on a busy machine this process is late itself
		return os.NewSyscallError("setsockopt", err)
	}
	b, oob := make([]byte, 256), make([]byte, 256)
	for {
		n, control, _, _, err := unix.Recvmsg(fd, b, oob, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return os.NewSyscallError("recvfrom", err)
		}
		if n < 28 || b[4] != 6 || b[5] != 4 {
			continue
		}
		if ip := netip.AddrFrom4([4]byte(b[14:18])); !ip.IsUnspecified() {
			if _, err := fmt.Fprintln(f, int64(probe.Now().Add(-since(oob[:control]))), ip, net.HardwareAddr(b[8:14])); err != nil {
				return err
			}
		}
	}
}

// since is how long ago the kernel received a frame, as its control messages tell; 0: they do not.
func since(oob []byte) time.Duration {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return 0
	}
	for _, m := range messages {
		if m.Header.Level == unix.SOL_SOCKET && m.Header.Type == unix.SCM_TIMESTAMPNS && len(m.Data) >= 16 {
			return time.Since(time.Unix(int64(binary.NativeEndian.Uint64(m.Data)), int64(binary.NativeEndian.Uint64(m.Data[8:]))))
		}
	}
	return 0
}

// claimsOf says when a MAC claimed each address first after an instant.
func claimsOf(file, mac string, after cluster.Instant) (map[string]cluster.Instant, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := map[string]cluster.Instant{}
	in := bufio.NewScanner(f)
	for in.Scan() {
		var at int64
		var ip, by string
		if _, err := fmt.Sscan(in.Text(), &at, &ip, &by); err == nil && by == mac && cluster.Instant(at) > after && out[ip] == 0 {
			out[ip] = cluster.Instant(at)
		}
	}
	return out, in.Err()
}
