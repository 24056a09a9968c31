package ssh

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestWordsReachAScriptAsTheyWereWritten(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: scripts are run by root, if need be through sudo")
	}
	words := []string{"", "-rf", "a b", "it's", `"$(id)" \ ` + "`id`", "two\nlines", "*", "ä;&|<>"}
	out, err := Machine{}.Run(t.Context(), Script{Text: `printf '%s\0' "$@"; cat`, Args: words, In: strings.NewReader("and what follows")})
	if want := strings.Join(words, "\x00") + "\x00and what follows"; err != nil || out != want {
		t.Errorf("%q, want %q: %v", out, want, err)
	}
	var f *Failure
	if _, err := (Machine{}).Run(t.Context(), Script{Text: "echo no >&2; exit 7"}); !errors.As(err, &f) || f.Status != 7 || f.Said != "no" {
		t.Errorf("a script that fails: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := (Machine{}).Run(ctx, Script{Text: "exec sleep 60"}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a script that hangs: %v", err)
	}
}

// Whatever login shell the other machine has, it sees one line that means the same to all of them.
func TestTheBootstrapMeansTheSameToEveryShell(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const script = "echo well; cat"
	for _, shell := range []string{"sh", "bash", "zsh", "ksh", "mksh", "fish", "tcsh", "csh", "busybox"} {
		path, err := exec.LookPath(shell)
		if err != nil {
			continue
		}
		args := []string{"-c", bootstrap(len(script))}
		if shell == "busybox" {
			args = append([]string{"sh"}, args...)
		}
		cmd := exec.CommandContext(t.Context(), path, args...)
		cmd.Stdin = strings.NewReader(script + "rest")
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != "well\nrest" {
			t.Errorf("%s: %q %v", shell, out, err)
		}
	}
}

func TestADestinationIsNoOption(t *testing.T) {
	for to, well := range map[string]bool{"root@10.0.0.12": true, "b": true, "ssh://root@b:2222": true, "": false, "-oProxyCommand=id": false, " b": false, "b\nc": false} {
		if err := (Machine{To: to}).Check(); (err == nil) != well {
			t.Errorf("%q: %v", to, err)
		}
	}
	if _, err := (Machine{To: "-V"}).Run(t.Context(), Script{}); err == nil || !strings.Contains(err.Error(), "invalid SSH destination") {
		t.Errorf("ssh was run: %v", err)
	}
}

func TestWhatSshSaysIsToldWithWhatMendsIt(t *testing.T) {
	for said, want := range map[string]Trouble{
		"Host key verification failed.": {Text: "host key is unknown", Do: "ssh root@b true"},
		"WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!\nHost key verification failed.": {Text: "host key has changed", Do: "ssh-keygen -R b"},
		"root@b: Permission denied (publickey,password).":                                 {Text: "public key authentication failed", Do: "ssh-copy-id root@b"},
		"sudo: a password is required":                                                    {Text: "sudo failed: sudo: a password is required", Do: "root@b"},
		"ssh: connect to host b port 22: Connection refused":                              {Text: "Connection refused", Do: "ssh root@b true"},
	} {
		got := Explain(&Failure{Machine: Machine{To: "root@b"}, Status: Unreached, Said: said})
		if !strings.Contains(got.Text, want.Text) || !strings.Contains(got.Do, want.Do) {
			t.Errorf("%s\nis told as %+v, want %+v", said, got, want)
		}
	}
}

func TestThisMachineIsLookedAt(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	f, err := Machine{}.Look(t.Context(), 7400, []netip.AddrPort{netip.MustParseAddrPort("[::1]:1")})
	if err != nil {
		t.Fatal(err)
	}
	if host, _ := os.Hostname(); f.Host != host || max(f.Clock, -f.Clock) > f.ClockError+time.Second || f.Disks["/usr/bin"].Free == 0 || f.Disks["/var/lib"].Device == "" || len(f.Answered) != 0 {
		t.Errorf("%+v", f)
	}
}

// wellMachine is one on which a node can be made.
func wellMachine() *Facts {
	return &Facts{Arch: "x86_64", Host: "b", Systemd: true, Packages: "dpkg", Disks: map[string]Disk{"/usr/bin": {Device: "sda1", Free: 8 << 30, Inodes: -1}, "/var/lib": {Device: "sda1", Free: 8 << 30, Inodes: 1 << 20}},
		Programs: map[string]Program{}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.12/24"), netip.MustParsePrefix("10.1.0.12/24"), netip.MustParsePrefix("192.168.7.2/24")}}
}

func TestWhatAMachineLacksIsSaidAllAtOnce(t *testing.T) {
	place := Place{Name: "b", Role: "node", ClusterID: "1", Arch: "amd64", Size: 27 << 20, Version: "2", Addrs: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.12:7400")}}
	if got := wellMachine().Fits(place); len(got) > 0 {
		t.Fatalf("a machine on which all is well: %+v", got)
	}
	for name, c := range map[string]struct {
		change func(*Facts, *Place)
		want   string // ; between several; "": nothing
	}{
		"everything":                     {func(f *Facts, _ *Place) { f.Systemd, f.Arch, f.Clock = false, "aarch64", -time.Hour }, "not running systemd;architecture is aarch64;clock is off by -60 min"},
		"one disk for both":              {func(f *Facts, _ *Place) { f.Disks["/var/lib"] = Disk{Device: "sda1", Free: 300 << 20, Inodes: -1} }, "300 MiB free in /var/lib, 310 MiB needed"},
		"no inodes":                      {func(f *Facts, _ *Place) { f.Disks["/var/lib"] = Disk{Device: "sdb", Free: 8 << 30} }, "not enough inodes: 0 free"},
		"a disk that cannot be written":  {func(f *Facts, _ *Place) { f.Disks["/usr/bin"] = Disk{Device: "sdb", Free: 8 << 30, ReadsOnly: true} }, "/usr/bin is not writable"},
		"the witness of another cluster": {func(f *Facts, _ *Place) { f.Members = []Membership{{ClusterID: "2", Name: "w", Role: "witness"}} }, "already witness w of cluster"},
		"a witness serves many": {func(f *Facts, p *Place) {
			p.Role, f.Members = "witness", []Membership{{ClusterID: "2", Name: "w", Role: "witness"}}
			f.Programs["hanode-witness"], f.Taken = Program{Running: true, Version: "1"}, []string{"tcp", "udp"}
		}, ""},
		"this cluster's other node":           {func(f *Facts, _ *Place) { f.Members = []Membership{{ClusterID: "1", Name: "c", Role: "node"}} }, "already node c of this cluster"},
		"it is to be upgraded, and is nobody": {func(_ *Facts, p *Place) { p.Upgrade = true }, "not a member of this cluster"},
		"an older package":                    {func(f *Facts, _ *Place) { f.Programs["hanode"] = Program{Version: "1", Owner: "hanode"} }, "installed from the package hanode"},
		"a package for another system":        {func(f *Facts, p *Place) { p.Package, f.Packages = "rpm", "dpkg" }, "does not use rpm"},
		"a member that is not reached":        {func(_ *Facts, p *Place) { p.Others = []netip.AddrPort{netip.MustParseAddrPort("10.0.0.13:7400")} }, "cannot reach 10.0.0.13:7400"},
	} {
		f, p := wellMachine(), place
		c.change(f, &p)
		got := f.Fits(p)
		for _, w := range strings.Split(c.want, ";") {
			said := false
			for _, g := range got {
				said = said || strings.Contains(g.Text, w) && g.Do != ""
			}
			if !said && w != "" || w == "" && len(got) > 0 {
				t.Errorf("%s: %+v, want %q", name, got, w)
			}
		}
	}
}

func TestANewcomerHasAnAddressInEachNetworkOfTheFirst(t *testing.T) {
	f := wellMachine()
	f.Reached = netip.MustParseAddr("192.168.7.2")
	for own, want := range map[string]string{"10.0.0.11:7400": "[10.0.0.12:7400]", "10.1.0.11:7401 10.0.0.11:7401": "[10.1.0.12:7401 10.0.0.12:7401]", "172.16.0.1:7400": "[192.168.7.2:7400]"} {
		var addrs []netip.AddrPort
		for _, a := range strings.Fields(own) {
			addrs = append(addrs, netip.MustParseAddrPort(a))
		}
		if got := f.Facing(addrs); strings.Trim(strings.ReplaceAll(sprint(got), "\n", ""), " ") != want {
			t.Errorf("facing %s: %v, want %s", own, got, want)
		}
	}
}

func sprint(a []netip.AddrPort) string {
	var out []string
	for _, x := range a {
		out = append(out, x.String())
	}
	return "[" + strings.Join(out, " ") + "]"
}

// A file that somebody else made is never run.
func TestOnlyAProgramOfOursIsBrought(t *testing.T) {
	other := filepath.Join(t.TempDir(), "hanode")
	if err := os.WriteFile(other, []byte("#!/bin/sh\ntouch "+other+".ran\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(t.Context(), other); err == nil || !strings.Contains(err.Error(), "is not a hanode binary") {
		t.Errorf("a script: %v", err)
	}
	if _, err := os.Stat(other + ".ran"); err == nil {
		t.Error("it was run")
	}
}

func TestAnInterruptedReadReportsTheInterruption(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Read(ctx, "/proc/self/exe"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
