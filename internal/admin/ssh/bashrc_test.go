package ssh

import (
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Debian's bash reads ~/.bashrc whenever SSH_CLIENT is set, and so also inside the script that tests the ports.
func TestATerminalTitleInBashrcDoesNotHideAnOpenPort(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("needs bash")
	}
	home := t.TempDir()
	if err := os.WriteFile(filepath.Join(home, ".bashrc"), []byte(`printf '\033]0;b\007'`), 0o644); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := netip.MustParseAddrPort(l.Addr().String())
	facts, err := behindLogin(t, "unset SHLVL; export SSH_CLIENT='127.0.0.1 1 22' HOME="+Quote(home)).Look(t.Context(), 7400, []netip.AddrPort{port})
	if err != nil || !facts.Answered[port] {
		t.Errorf("%v is reported as unreachable: %+v, %v", port, facts, err)
	}
}
