package memory_test

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestADeletedSocketIsRecreated(t *testing.T) {
	m := start(t, 1, t.TempDir())
	if err := os.Remove(m.sock); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(tier.Hang); ; time.Sleep(50 * time.Millisecond) {
		if c, err := net.Dial("unixpacket", m.sock); err == nil {
			c.Close()
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
