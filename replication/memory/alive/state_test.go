package alive

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestTransmittedDataIsNeverCountedAsUnsent(t *testing.T) {
	initial := unix.TCPInfo{Notsent_bytes: 1000, Bytes_sent: 5000}
	for _, c := range []struct {
		name string
		now  unix.TCPInfo
		want uint32
	}{
		{"unchanged", initial, 1000},
		{"marked as sent", unix.TCPInfo{Bytes_sent: 5000}, 1000},
		{"partly transmitted, then marked", unix.TCPInfo{Bytes_sent: 5300}, 700},
		{"older data retransmitted", unix.TCPInfo{Notsent_bytes: 1000, Bytes_sent: 5300}, 1000},
		{"all transmitted, some twice", unix.TCPInfo{Bytes_sent: 6300}, 0},
	} {
		if got := unsent(&initial, &c.now); got != c.want {
			t.Errorf("%s: %d bytes are unsent, want %d", c.name, got, c.want)
		}
	}
}
