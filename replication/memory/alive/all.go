package alive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"
)

// StopAll freezes conns and writes their states to into, which is usually a region's memory. It returns the frozen connections.
// Connections that cannot be migrated, or whose state does not fit, keep working and are listed in the error.
func StopAll(into []byte, conns []*net.TCPConn) ([]*Stopped, error) {
	var hushed, out []*Stopped
	var errs []error
	for _, c := range conns {
		s, err := hush(c)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		hushed = append(hushed, s)
	}
	time.Sleep(hushTime)
	at := into
	for _, s := range hushed {
		if err := s.stop(); err != nil {
			errs = append(errs, err)
			continue
		}
		b := s.State()
		if len(at) < 4+len(b)+4 {
			_, err := s.Go()
			errs = append(errs, fmt.Errorf("cannot migrate the connection to %v: its state (%d bytes) does not fit in the buffer", s.Remote(), len(b)), err)
			continue
		}
		binary.BigEndian.PutUint32(at, uint32(len(b)))
		at = at[4+copy(at[4:], b):]
		out = append(out, s)
	}
	if len(at) >= 4 {
		clear(at[:4]) // the end
	}
	return out, errors.Join(errs...)
}

// RestoreAll recreates the connections that [StopAll] saved and leaves them frozen. Zeroed memory contains no connections.
func RestoreAll(from []byte) ([]*Stopped, error) {
	var out []*Stopped
	var errs []error
	for len(from) >= 4 {
		n := int(binary.BigEndian.Uint32(from))
		if from = from[4:]; n == 0 {
			break
		}
		if n > len(from) {
			errs = append(errs, errCut)
			break
		}
		s, err := Restore(from[:n])
		if err == nil {
			out = append(out, s)
		}
		errs, from = append(errs, err), from[n:]
	}
	return out, errors.Join(errs...)
}
