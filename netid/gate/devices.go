package gate

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/nlmsg"
)

// device is an interface of this network namespace.
type device struct {
	index   int
	name    string
	framing framing
}

// loopback has index 1 in every network namespace.
var loopback = device{index: 1, name: "lo", framing: ethernet}

func deviceOf(l nlmsg.Link) device {
	d := device{index: l.Index, name: l.Name, framing: bare}
	switch l.Type {
	case unix.ARPHRD_ETHER, unix.ARPHRD_LOOPBACK:
		d.framing = ethernet
	}
	return d
}

// listDevices asks the kernel for every interface.
func listDevices() ([]device, error) {
	s, err := nlmsg.Open(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	links, err := s.Links()
	devs := make([]device, len(links))
	for i, l := range links {
		devs[i] = deviceOf(l)
	}
	return devs, err
}

// linkEvents is a socket on which the kernel tells of every new or changed interface.
type linkEvents struct {
	sock *os.File
	buf  [1 << 16]byte
}

func openLinkEvents() (*linkEvents, error) {
	sock, err := nlmsg.Events(unix.RTMGRP_LINK)
	return &linkEvents{sock: sock}, err
}

// next waits for interfaces to appear or change, until the given time. ok is false when it is unknown what happened:
// time is up, or events were lost. Then everything has to be looked at.
func (e *linkEvents) next(until time.Time) (devs []device, ok bool, err error) {
	if err := e.sock.SetReadDeadline(until); err != nil {
		return nil, false, fmt.Errorf("cannot wait for network interface events: %w", err)
	}
	n, err := e.sock.Read(e.buf[:])
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, unix.ENOBUFS):
		return nil, false, nil
	case err != nil:
		return nil, false, fmt.Errorf("cannot read network interface events: %w", err)
	}
	nlmsg.Each(e.buf[:n], func(typ, _ uint16, _ uint32, body []byte) {
		if l, ok := nlmsg.ParseLink(body); ok && typ == unix.RTM_NEWLINK {
			devs = append(devs, deviceOf(l))
		}
	})
	return devs, true, nil
}
