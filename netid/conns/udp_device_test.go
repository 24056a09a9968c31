package conns

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAUDPSocketThatIsBoundToADeviceIsOmitted(t *testing.T) {
	for device, want := range map[string]bool{"": true, "lo": false} {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		if err := unix.BindToDevice(fd, device); err != nil {
			t.Skip(err)
		}
		addr := [4]byte{127, 0, 67, byte(1 + len(device))}
		if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: addr}); err != nil {
			t.Fatal(err)
		}
		all, err := UDPListeners()
		if err != nil || want && len(all) == 0 {
			t.Skip("needs udp_diag: ", err)
		}
		if got := slices.ContainsFunc(all, func(l Listener) bool { return l.Addr.Is4() && l.Addr.As4() == addr }); got != want {
			t.Errorf("device %q: listed: %t", device, got)
		}
	}
}
