package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

const pduPassword = "open-sesame-4711"

// pduAgent is a fence agent whose behavior the file "mode" selects. In mode works, it asks the test to cut the power.
const pduAgent = `#!/bin/sh
cd "$(dirname "$0")"
while IFS== read -r key value; do
  case $key in action) action=$value ;; plug) plug=$value ;; password) password=$value ;; esac
done
[ "$action" != metadata ] || exec echo '<resource-agent><actions><action name="on"/></actions></resource-agent>'
case $(cat mode):$action in
  fails:*) echo "login with $password was refused" >&2; exit 1 ;;
  hangs:off) exec sleep 1000 ;;
  careless:off) ;;
  lies:off) touch "$plug.claimed" ;;
  *:off) touch "$plug.cut"; until test -e "$plug.off"; do sleep 0.05; done ;;
  *:on) touch "$plug.on" ;;
  *:status) if test -e "$plug.off" -o -e "$plug.claimed"; then exit 2; fi ;;
esac
`

// pdu is a power switch for the lab's two nodes.
type pdu struct {
	p   *play
	dir string
}

// powerSwitch starts a power switch, and returns it with its fence_device block.
func (p *play) powerSwitch() (*pdu, string) {
	d := &pdu{p, filepath.Join(p.bed.world.Dir(), "pdu")}
	p.must(errors.Join(os.Mkdir(d.dir, 0o755), os.WriteFile(d.file("agent"), []byte(pduAgent), 0o755), os.WriteFile(d.file("secrets"), []byte("password="+pduPassword+"\n"), 0o600)))
	d.mode("works")
	ctx, cancel := context.WithCancel(p.ctx)
	done := make(chan struct{})
	p.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		for sleep(ctx, 50*time.Millisecond) == nil {
			for _, node := range []string{nodeA, nodeB} {
				if os.Remove(d.file(node+".cut")) != nil {
					continue
				}
				if p.host(node).Alive() {
					if err := p.host(node).Die(ctx); err != nil && ctx.Err() == nil {
						p.T.Error(err)
					}
				}
				if err := os.WriteFile(d.file(node+".off"), nil, 0o644); err != nil {
					p.T.Error(err)
				}
			}
		}
	}()
	return d, fmt.Sprintf("fence_device \"pdu\" {\n  agent = %q\n  nodes = [\"a\", \"b\"]\n  plugs = [\"a\", \"b\"]\n  secrets_file = %q\n  action = \"reboot\"\n  timeout = \"10s\"\n}\n", d.file("agent"), d.file("secrets"))
}

func (d *pdu) file(name string) string { return filepath.Join(d.dir, name) }

func (d *pdu) mode(mode string) {
	d.p.must(errors.Join(os.WriteFile(d.file("mode.new"), []byte(mode), 0o644), os.Rename(d.file("mode.new"), d.file("mode"))))
}

func (d *pdu) has(name string) bool {
	_, err := os.Stat(d.file(name))
	return err == nil
}

// forget drops what the agent has recorded about a node.
func (d *pdu) forget(node string) {
	for _, flag := range []string{".off", ".on", ".claimed"} {
		os.Remove(d.file(node + flag))
	}
}

// powerOn starts a node again, and runs prepare on it before its daemon.
func (d *pdu) powerOn(node string, prepare func(string)) {
	d.forget(node)
	d.p.must(d.p.host(node).Start(d.p.ctx))
	prepare(node)
	d.p.must(d.p.startDaemon(d.p.ctx, node))
}

// The disk is one file. Each node has its own loop device for it, and so its own cache, under the same name in its private /dev/shm.
const storeService = `service "store" {
  nodes = ["a", "b"]
  fence = "required"
  disk "data" {
    device  = "/dev/shm/shared"
    path    = "/srv/shared"
    timeout = "5s"
  }
  process "writer" {
    start = ["/bin/sh", "-c", "echo $HANODE_NODE >>/srv/shared/nodes && sync -f /srv/shared && exec sleep 1000"]
  }
}
`

type diskPlay struct {
	*play
	pdu    *pdu
	device string // the fence_device block
	loops  map[string]string
}

func openSharedDisk(t *testing.T) *diskPlay {
	for _, path := range []string{"losetup", "mke2fs", "/dev/loop-control"} {
		if _, err := exec.LookPath(path); errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
			t.Skip("needs " + path)
		}
	}
	p := &diskPlay{play: openCluster(t, 10*time.Minute, func(p *product) { p.profile = "wan" }), loops: map[string]string{}}
	image := filepath.Join(p.bed.world.Dir(), "shared.img")
	p.must(exec.Command("mke2fs", "-q", "-t", "ext4", image, "16M").Run())
	for _, node := range []string{nodeA, nodeB} {
		out, err := exec.Command("losetup", "--find", "--show", image).Output()
		if err != nil {
			t.Skipf("cannot create a loop device: %v", err)
		}
		p.loops[node] = strings.TrimSpace(string(out))
		t.Cleanup(func() { exec.Command("losetup", "--detach", p.loops[node]).Run() })
		p.connect(node)
	}
	p.pdu, p.device = p.powerSwitch()
	p.product.more = p.device + storeService
	return p
}

func (p *diskPlay) connect(node string) { p.sh(node, "ln -s %s /dev/shm/shared", p.loops[node]) }

// mounted asks the kernel, which lists a file system while it is mounted in any namespace.
func (p *diskPlay) mounted(node string) bool {
	_, err := os.Stat("/sys/fs/ext4/" + filepath.Base(p.loops[node]))
	return err == nil
}

// awaitStore waits until a node has mounted the disk and written to it. The disk must not be mounted twice in the meantime.
func (p *diskPlay) awaitStore(node string) {
	p.Helper()
	p.until("store on "+node, 2*time.Minute, func() bool {
		if p.mounted(node) && p.mounted(otherNode(node)) {
			p.T.Fatal("the disk is mounted on both nodes")
		}
		last, _ := p.shell(node, "tail -n 1 /srv/shared/nodes")
		return last == node+"\n"
	})
}

func (p *diskPlay) specFile(text string) string {
	file := filepath.Join(p.bed.world.Dir(), "fence.hcl")
	p.must(os.WriteFile(file, []byte(text), 0o644))
	return file
}

func (p *diskPlay) applySpec() {
	p.Helper()
	p.prints(nodeA, nil, "apply", p.specFile(p.spec()), "--yes")
	p.awaitStore(nodeA)
	p.must(p.await(p.ctx, "store", "protected", time.Minute))
}

// awaitOutput waits until a command prints a text.
func (p *diskPlay) awaitOutput(host, want string, args ...string) {
	p.Helper()
	p.until(fmt.Sprintf("%q in the output of %v", want, args), 2*time.Minute, func() bool {
		out, _ := p.command(p.ctx, host, args...)
		return strings.Contains(strings.Join(strings.Fields(string(out)), " "), want)
	})
}

// TestASharedDiskMovesAfterAnUnmountOrAFence follows docs/guides/fence-agents.md.
func TestASharedDiskMovesAfterAnUnmountOrAFence(t *testing.T) {
	p := openSharedDisk(t)
	p.applySpec()
	p.refused(nodeB, api.ExitRefused, "reachable", "fence", "confirm", nodeA, "--yes")
	p.refused(nodeB, api.ExitRefused, "service stop store", "apply", p.specFile(strings.Replace(p.spec(), "/dev/shm/shared", "/dev/shm/other", 1)), "--yes")

	p.refused(nodeB, api.ExitUsage, "not xfs", "apply", p.specFile(strings.Replace(p.spec(), `timeout = "5s"`, `type = "xfs"`, 1)), "--plan")

	p.sh(nodeA, "(cd /srv/shared; exec setsid sleep 1000) </dev/null >/dev/null 2>&1 &")
	p.prints(nodeA, nil, "switchover", "store", "--yes")
	p.awaitStore(nodeB)
	p.check(p.host(nodeA).Alive(), "a was fenced although it could unmount the disk")

	p.must(p.signalDaemon(p.ctx, nodeB, syscall.SIGSTOP))
	p.awaitStore(nodeA)
	p.check(!p.host(nodeB).Alive(), "a took over while b was running")
	p.until("the request to power b on", time.Minute, func() bool { return p.pdu.has("b.on") })
	p.Log(p.prints(nodeA, []string{"b was last confirmed off", "passed"}, "fence", "status"))
}

func needsFenceSuite(t *testing.T) {
	if os.Getenv("HANODE_FENCE") == "" {
		t.Skip("run make test-fence")
	}
}

func TestFencingWaitsForProof(t *testing.T) {
	needsFenceSuite(t)
	p := openSharedDisk(t)
	p.pdu.mode("fails")
	p.refused(nodeA, api.ExitUsage, "login with *** was refused", "apply", p.specFile(p.spec()), "--yes")
	p.pdu.mode("works")
	p.applySpec()

	p.Log("a failed test changes the forecast")
	predicts := func(result string) {
		p.Helper()
		var out api.Simulation
		p.until("a simulation", time.Minute, func() bool {
			b, err := p.command(p.ctx, nodeB, "simulate", "--json", "--runs", "3", "a dies")
			return err == nil && json.Unmarshal(b, &out) == nil
		})
		store := out.Services[len(out.Services)-1]
		p.check(len(store.Outcomes) > 0, "no outcome: %+v", store)
		for _, o := range store.Outcomes {
			p.check(o.Result == result, "want %s, got %+v", result, o)
		}
	}
	predicts(api.SimulatedFailover)
	p.pdu.mode("fails")
	p.refused(nodeB, api.ExitFailed, "fence tests did not pass", "fence", "test")
	p.awaitOutput(nodeB, "DOWN until a is confirmed off", "status", "--json")
	p.alarmed(nodeB, "fence-test-failed", time.Minute)
	predicts(api.SimulatedDown)

	p.Log("a new daemon removes the mount of the one that was killed")
	p.killDaemon(nodeA)
	p.alarmed(nodeB, "fence-failed", time.Minute)
	p.check(p.mounted(nodeA) && !p.mounted(nodeB), "want the disk on a only")
	p.Log(p.prints(nodeB, []string{"hanode fence confirm a", "DOWN until a is confirmed off"}, "status"))
	p.refused(nodeB, api.ExitRefused, "fence confirm a", "force", "store", "--to", nodeB, "--accept-loss", "--i-have-verified-off", nodeA, "--yes")
	p.refused(nodeB, api.ExitRefused, "refused", "member", "remove", nodeA, "--yes")
	p.must(p.startDaemon(p.ctx, nodeA))
	p.until("the cleanup on a", time.Minute, func() bool { return strings.Contains(p.said(nodeA), "shared resources released") })
	p.until("store on b", time.Minute, func() bool { // it may first return to a
		_, _ = p.command(p.ctx, nodeB, "switchover", "store", "--to", nodeB, "--yes")
		return p.mounted(nodeB)
	})
	p.awaitStore(nodeB)

	p.Log("no takeover while the agent hangs or has no effect, until an operator confirms")
	p.pdu.mode("hangs")
	p.must(p.signalDaemon(p.ctx, nodeB, syscall.SIGSTOP))
	p.awaitOutput(nodeA, "a is powering off b", "fence", "status")
	next := map[bool]string{true: nodeA, false: witnessHost}[p.ask(nodeA).Cluster.Leader == witnessHost]
	p.until("a new leader during the attempt", time.Minute, func() bool {
		_, _ = p.command(p.ctx, nodeA, "leader", "--to", next, "--yes", "--timeout", "5s")
		return p.ask(nodeA).Cluster.Leader == next
	})
	p.awaitOutput(nodeA, "off timed out", "fence", "status")
	p.pdu.mode("careless")
	p.awaitOutput(nodeA, "the status is still on", "fence", "status")
	p.check(p.mounted(nodeB) && !p.mounted(nodeA), "want the disk on b only")
	p.must(p.host(nodeB).Die(p.ctx))
	p.until("the end of b's mount", time.Minute, func() bool { return !p.mounted(nodeB) })
	p.Log(p.prints(nodeA, nil, "fence", "confirm", nodeB, "--plan"))
	p.prints(nodeA, []string{"recorded as powered off"}, "fence", "confirm", nodeB, "--yes")
	p.awaitStore(nodeA)
	p.pdu.mode("works")
	p.pdu.powerOn(nodeB, p.connect)
	p.awaitOutput(nodeA, "passed", "fence", "test")
	p.must(p.await(p.ctx, "store", "protected", time.Minute))

	p.Log("a planned move fences a node that cannot release the disk, and notices an agent that lies about it")
	p.pdu.mode("lies")
	p.sh(nodeA, "setsid unshare --mount sh -c 'touch /run/pinned; exec sleep 1000' </dev/null >/dev/null 2>&1 &\nuntil test -e /run/pinned; do sleep 0.1; done")
	p.sh(nodeB, "setsid %s switchover store --yes </dev/null >/run/switchover.out 2>&1 &", p.hanode)
	p.alarmed(nodeA, "cleanup-failed", time.Minute)
	p.awaitOutput(nodeB, "still sends heartbeats", "fence", "status")
	p.pdu.mode("works")
	p.awaitStore(nodeB)
	p.check(!p.host(nodeA).Alive(), "b took over while a had the disk")
	p.until("the result of the switchover", time.Minute, func() bool {
		out, _ := p.shell(nodeB, "cat /run/switchover.out")
		return strings.Contains(out, "a was fenced") && strings.Contains(out, "store is active on b")
	})
	p.Log(p.prints(nodeB, []string{"requested a switchover", "cannot release"}, "events"))

	bundle := filepath.Join(p.bed.world.Dir(), "bundle.tgz")
	p.prints(nodeB, nil, "debug", "bundle", "--output", bundle)
	p.sh(nodeB, "gzip -t %[1]s; ! { zcat %[1]s; cat %[2]s %[3]s; } | grep -a %[4]s", bundle, p.host(nodeA).Log("daemon"), p.host(nodeB).Log("daemon"), pduPassword)

	p.Log("deleting the service unmounts its disk first")
	p.product.more = ""
	p.pdu.powerOn(nodeA, p.connect)
	p.must(p.waitProtected(p.ctx, time.Minute))
	p.prints(nodeB, nil, "apply", p.specFile(p.spec()), "--remove", "store", "--yes")
	p.check(!p.mounted(nodeB), "the disk is still mounted")
}

// Whatever the agent does, the leases alone must keep two nodes from answering at the same time.
func TestFencingNeverReplacesTheLease(t *testing.T) {
	needsFenceSuite(t)
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile = "wan" })
	d, device := p.powerSwitch()
	p.product.more = device
	for _, x := range []struct {
		fence, agent string
		moves        bool
	}{{"required", "lies", true}, {"required", "fails", false}, {"required", "hangs", false}, {"try", "lies", true}, {"try", "hangs", true}, {"try", "works", true}} {
		t.Logf("fence = %q, and the agent %s", x.fence, x.agent)
		d.mode("works")
		p.applyWith("  vip ", fmt.Sprintf("  fence = %q\n  vip ", x.fence))
		p.until("passed tests", time.Minute, func() bool { _, err := p.command(p.ctx, nodeA, "fence", "test"); return err == nil })
		p.start()
		d.mode(x.agent)
		p.must(p.bed.world.Isolate(p.ctx, p.active, map[string]string{nodeA: clientOfA, nodeB: clientOfB}[p.active]))
		if x.moves {
			p.servedBy(p.standby, p.begin, time.Minute)
		} else {
			p.alarmed(p.standby, "fence-failed", time.Minute)
			p.check(p.view(p.begin, probe.Now()).After == p.active, "%s took over without a confirmed fence", p.standby)
		}
		if x.agent == "works" {
			p.until("the fence", time.Minute, func() bool { return d.has(p.active + ".on") })
			d.powerOn(p.active, func(string) {})
		}
		p.must(p.bed.world.Heal(p.ctx))
		p.until("the end of the attempt", time.Minute, func() bool {
			out, err := p.command(p.ctx, p.standby, "fence", "status")
			return err == nil && !strings.Contains(string(out), "is powering off") && p.ask(p.standby).alarm("fence-failed") == ""
		})
		d.forget(p.active)
		if f := p.view(p.begin, probe.Now()); f.Dual != 0 || f.Stale != 0 {
			t.Errorf("split brain for %v, with %d stale answers", f.Dual, f.Stale)
		}
	}
}

func TestATrialLeavesOutFencingAndSharedDisks(t *testing.T) {
	text := []byte("node \"a\" { watchdog = \"/dev/watchdog\" }\nfence_device \"pdu\" {\n  agent = \"fence_apc\"\n  nodes = [\"a\", \"b\"]\n  plugs = [\"1\", \"2\"]\n}\n" + storeService)
	s, wrong := spec.Parse("x.hcl", text)
	must(t, wrong.Err())
	why := whyStandIn(s.Service("store"), isProgram, isUser)
	text, err := forTrial(text, s, map[string]string{"store": why}, []string{"/bin/true"})
	must(t, err)
	s, wrong = spec.Parse("x.hcl", text)
	must(t, wrong.Err())
	if sv := s.Service("store"); why == "" || len(s.FenceDevices)+len(sv.Disks) > 0 || sv.PowerFenced() || s.Nodes["a"].Watchdog != "" {
		t.Errorf("stand-in: %q; spec of the trial:\n%s", why, text)
	}
}
