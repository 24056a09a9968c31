package operate

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/base/sockets"
)

func TestTheHealthAddressNeedsAnIPAddressAndAPort(t *testing.T) {
	for address, valid := range map[string]bool{"": true, "127.0.0.1:9744": true, "127.0.0.1:0": false, "db01:9744": false} {
		if err := CheckHealth(address); (err == nil) != valid {
			t.Errorf("%q: %v", address, err)
		}
	}
}

// brokenNetwork has listeners that cannot accept.
type brokenNetwork struct {
	sockets.Network
	net.Listener
}

func (b brokenNetwork) Listen(string) (net.Listener, error) { return b, nil }
func (brokenNetwork) Accept() (net.Conn, error)             { return nil, io.ErrClosedPipe }
func (brokenNetwork) Close() error                          { return nil }

func TestAListenerThatBreaksIsReportedWithItsFlag(t *testing.T) {
	defer sockets.Simulate(brokenNetwork{})()
	err := ServeHTTP(t.Context(), "--health", "127.0.0.1:9744", nil)
	if !errors.Is(err, io.ErrClosedPipe) || !strings.Contains(err.Error(), "--health") {
		t.Errorf("got %v", err)
	}
}
