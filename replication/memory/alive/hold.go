package alive

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// Hold prevents the kernel from resetting connections that a hot standby has not restored yet, which it would otherwise do as
// soon as the virtual IP arrives. Call Hold on the standby's listener, and call release after [RestoreAll] has returned and the
// application is active. Until then, the first data from a new client is dropped and retransmitted after 200 ms.
//
// Go listeners use MPTCP by default, and MPTCP does not support socket filters. Create the listener with [net.ListenConfig] and
// SetMultipathTCP(false).
func Hold(listener syscall.Conn) (release func() error, err error) {
	// Load the flags of the TCP header; what has SYN passes whole, the rest is dropped.
	only := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 13},
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, Jt: 0, Jf: 1, K: 2},
		{Code: unix.BPF_RET | unix.BPF_K, K: 1<<32 - 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	raw, err := listener.SyscallConn()
	if err != nil {
		return nil, err
	}
	do := func(f func(fd int) error) error {
		var err error
		return errors.Join(raw.Control(func(fd uintptr) { err = f(int(fd)) }), err)
	}
	err = do(func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(only)), Filter: &only[0]})
	})
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = fmt.Errorf("the listener uses MPTCP; create it with SetMultipathTCP(false): %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot prevent the kernel from resetting connections before they are restored: %w", err)
	}
	return func() error { return do(hear) }, nil
}
