package gate

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// patience bounds the wait for a read-back on a loaded machine.
const patience = 20 * time.Second

// sh runs a script in the namespace. $T is the name of the gate's nftables tables.
func (s space) sh(t *testing.T, script string) string {
	t.Helper()
	for _, program := range []string{"tc", "nft"} {
		if _, err := exec.LookPath(program); err != nil && strings.Contains(script, program+" ") {
			t.Skipf("needs %s(8)", program)
		}
	}
	tag, _ := tagOf("test")
	var out []byte
	err := s.in(func() (err error) {
		out, err = exec.Command("sh", "-ec", "T="+tablePrefix+tag+"\n"+script).CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// crosses sends one datagram and reports whether it arrives. Unlike a ping, it needs only one direction to be open.
func crosses(t *testing.T, from space, source netip.Addr, to space, target netip.Addr) bool {
	var in, out *net.UDPConn
	to.must(t, "listen", func() (err error) {
		in, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(target, 0)))
		return err
	})
	defer in.Close()
	from.must(t, "dial", func() (err error) {
		out, err = net.DialUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(source, 0)), in.LocalAddr().(*net.UDPAddr))
		return err
	})
	defer out.Close()
	_, _ = out.Write([]byte{1})
	_ = in.SetReadDeadline(time.Now().Add(answerWait))
	_, err := in.Read(make([]byte, 1))
	return err == nil
}

// awaitBoth waits until both directions of n0 are open, or both are shut.
func (w world) awaitBoth(t *testing.T, open bool, when string) {
	t.Helper()
	client := netip.MustParseAddr("10.9.0.2")
	eventually(t, patience, when+": outgoing", func() bool { return crosses(t, w.node, vip4, w.client, client) == open })
	eventually(t, patience, when+": incoming", func() bool { return crosses(t, w.client, client, w.node, vip4) == open })
}

func (c *child) awaitForm(want Form) {
	c.t.Helper()
	eventually(c.t, patience, "form "+string(want)+" without a doubt", func() bool {
		a := c.do(order{Do: "stats"})
		return a.Form == want && a.Doubt == ""
	})
}

// acceptFirst attaches a program of another tool that accepts every packet, at the head of both hooks of n0.
func (w world) acceptFirst(t *testing.T, form Form) {
	t.Helper()
	prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "other_tool", Type: ebpf.SchedCLS, License: licence,
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}})
	if err != nil {
		t.Fatal(err)
	}
	defer prog.Close()
	info, err := prog.Info()
	if err != nil {
		t.Fatal(err)
	}
	id, _ := info.ID()
	_, index := w.node.mac(t, "n0")
	for _, dir := range []direction{ingress, egress} {
		w.node.must(t, "attach another program", func() error {
			if form == TCX {
				return attachTCX(device{index: index}, dir, prog)
			}
			return attachClsact("other", uint32(id), device{index: index}, dir, prog)
		})
	}
}

// Each obstacle is added in a loop, because the daemon may restore its qdisc between two commands.
var obstacles = map[string]struct{ add, remove string }{
	"ingress qdisc": {
		`for i in 1 2 3 4 5 6 7 8; do printf 'qdisc del dev n0 clsact\nqdisc add dev n0 ingress\n' | tc -force -batch - || true
			tc qdisc show dev n0 | grep -q 'qdisc ingress' && exit; done; exit 1`,
		"tc qdisc del dev n0 ingress"},
	"u32 filter at priority 1": {
		`for i in 1 2 3 4 5 6 7 8; do printf 'qdisc del dev n0 clsact\nqdisc add dev n0 clsact\nfilter add dev n0 egress prio 1 protocol all u32 match u32 0 0 flowid 1:1\n' | tc -force -batch - || true
			tc filter show dev n0 egress | grep -q u32 && exit; done; exit 1`,
		"tc filter del dev n0 egress prio 1"},
}

func TestNftablesCoversAnInterfaceThatTheFiltersCannot(t *testing.T) {
	t.Parallel()
	for name, obstacle := range obstacles {
		for _, when := range []string{"before the start", "later"} {
			t.Run(name+" "+when, func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				if when != "later" {
					w.node.sh(t, obstacle.add)
				}
				c := startChild(t, w.node)
				c.do(order{Do: "open", Config: childConfig{Form: Clsact, Name: "test"}})
				c.vips(1, vip4)
				c.vips(2, vip6)
				c.lease(2, 2*time.Minute-time.Second)
				if when == "later" {
					w.node.sh(t, obstacle.add)
				}
				c.awaitForm(NFT)
				w.awaitBoth(t, false, "with the obstacle")
				if !w.client.reaches(t, vip6) {
					t.Error("the fallback shut a service that has a lease")
				}
				c.lease(1, time.Minute)
				w.awaitBoth(t, true, "with a lease")
				waitFor(c.lease(1, testLease))
				w.awaitBoth(t, false, "after the lease")

				w.node.sh(t, obstacle.remove)
				c.awaitForm(Clsact)
				w.awaitBoth(t, false, "without the obstacle")
				c.lease(1, time.Minute)
				w.awaitBoth(t, true, "with a lease, without the obstacle")
				c.do(order{Do: "remove"})
				mustBeClean(t, w.node)
			})
		}
	}
}

func TestTheGateGetsAheadOfAnotherToolsProgram(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ gate, other, ends Form }{{TCX, TCX, TCX}, {Clsact, Clsact, Clsact}, {Clsact, TCX, NFT}} {
		t.Run(string(c.gate)+" behind "+string(c.other), func(t *testing.T) {
			needsForm(t, c.other)
			t.Parallel()
			w := newWorld(t)
			d := startChild(t, w.node)
			d.open(c.gate)
			d.vips(1, vip4)
			for range 2 { // once for each copy of the programs
				w.acceptFirst(t, c.other)
				w.awaitBoth(t, false, "behind a program that accepts everything")
				d.awaitForm(c.ends)
			}
			d.lease(1, time.Minute)
			w.awaitBoth(t, true, "with a lease")
			d.do(order{Do: "remove"})
			mustBeGone(t, w.node, "test")
		})
	}
}

func TestTheProgramOfTheOtherDirectionDoesNotCount(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := startChild(t, w.node)
	c.open(Clsact)
	c.vips(1, vip4)
	_, index := w.node.mac(t, "n0")
	w.node.must(t, "replace the outgoing program by the incoming one", func() error {
		hooks, err := clsactHooks(device{index: index}, ingress)
		if err != nil {
			return err
		}
		prog, err := ebpf.NewProgramFromID(hooks[0].prog)
		if err != nil {
			return err
		}
		defer prog.Close()
		return attachClsact("wrong", hooks[0].bpf.Handle, device{index: index}, egress, prog)
	})
	w.awaitBoth(t, false, "with the wrong program")
}

func TestChangedTablesAreRestoredWithTheirDeadlines(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"flush ruleset":    "nft flush ruleset",
		"flush chains":     "nft flush chain inet $T out; nft flush chain inet $T translated-out",
		"flush set":        "nft flush set inet $T known4",
		"dormant":          "nft add table inet $T '{ flags dormant; }'",
		"accept rules":     `printf 'insert rule inet %s in accept\ninsert rule inet %s translated-in accept\n' $T $T | nft -f -`,
		"saved while open": `{ echo flush ruleset; nft list ruleset | grep -v nd-neighbor; echo "add element inet $T open4 { 10.9.0.100 timeout 1h }"; } | nft -f -`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c := startChild(t, w.node)
			c.open(NFT)
			c.vips(1, vip4)
			c.vips(2, vip6)
			c.lease(2, 2*time.Minute-time.Second)
			w.node.sh(t, script)
			w.awaitBoth(t, false, "after the change")
			if !w.client.reaches(t, vip6) {
				t.Error("the repair shut a service that has a lease")
			}
		})
	}
}

func TestAGateThatKeepsBeingRemovedIsInDoubt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := startChild(t, w.node)
	c.open(Clsact)
	c.vips(1, vip4)
	eventually(t, patience, "nftables is added", func() bool {
		w.node.sh(t, "tc qdisc del dev n0 clsact || true; sleep 0.1")
		return c.do(order{Do: "stats"}).Form == NFT
	})
	var a answer
	eventually(t, patience, "the gate is in doubt", func() bool {
		w.node.sh(t, "tc qdisc del dev n0 clsact || true; nft flush ruleset; sleep 0.1")
		a = c.do(order{Do: "stats"})
		return a.Doubt != ""
	})
	if !strings.Contains(a.Doubt, "nftables") || strings.Contains(a.Doubt, "\n") || a.Stats["uncovered"] != 1 {
		t.Errorf("doubt %q, counters %v", a.Doubt, a.Stats)
	}
}

func TestAnUndisturbedGateIsNeverRepairedAndLogsNoWarning(t *testing.T) {
	for _, form := range []Form{Auto, Clsact, NFT} {
		s := newSpace(t)
		s.up(t, "lo")
		s.must(t, "read back", func() error {
			var log bytes.Buffer
			g, err := Open(Config{Form: form, Name: "test", Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
			if err != nil {
				return err
			}
			defer g.Remove()
			if err := g.SetVIPs(1, all); err != nil {
				return err
			}
			for range 3 {
				g.lookAtAll()
			}
			if mended := g.Stats()["mended"]; mended != 0 || g.Doubt() != "" || log.Len() > 0 {
				t.Errorf("form %s: %d repairs, doubt %q, log %q", form, mended, g.Doubt(), &log)
			}
			return nil
		})
	}
}

func TestAReadBackThatHangsIsADoubt(t *testing.T) {
	g := &Gate{ended: true}
	g.attach.Lock()
	done := make(chan struct{})
	go func() { defer close(done); g.lookAtAll() }()
	eventually(t, patience, "the read-back begins", func() bool { return g.looking.Load() != 0 })
	g.looking.Add(-int64(lookHangs + time.Second))
	if g.Doubt() == "" {
		t.Error("a read-back that hangs is no doubt")
	}
	g.attach.Unlock()
	if <-done; g.Doubt() != "" {
		t.Errorf("after the read-back: %s", g.Doubt())
	}
}
