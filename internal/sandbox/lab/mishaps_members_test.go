package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// daemonMishaps are those of the programs of hanode itself, and of what they lean on.
func daemonMishaps() []mishap {
	start := func(host func(*trial) string) func(*trial) {
		return func(x *trial) { x.must(x.prod.startDaemon(x.ctx, host(x))) }
	}
	wasActive, wasStandby := func(x *trial) string { return x.active }, func(x *trial) string { return x.standby }
	rows := []mishap{
		{name: "the daemon of the active is killed", do: func(x *trial) { x.daemonEnds(x.active, syscall.SIGKILL) }, undo: start(wasActive),
			want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the daemon of the standby is stopped for maintenance", do: func(x *trial) { x.daemonEnds(x.standby, syscall.SIGTERM) }, undo: start(wasStandby),
			want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the daemon of the active hangs", do: func(x *trial) { x.must(x.prod.signalDaemon(x.ctx, x.active, syscall.SIGSTOP)) },
			undo: func(x *trial) { x.must(x.prod.signalDaemon(x.ctx, x.active, syscall.SIGCONT)) },
			want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the guard of the active is killed", do: func(x *trial) { x.each(x.active, syscall.SIGKILL, "guard") }, want: screen{protection: api.Protected}},
		{name: "the guard of the standby hangs", do: func(x *trial) { x.each(x.standby, syscall.SIGSTOP, "guard") },
			undo: func(x *trial) { x.each(x.standby, syscall.SIGCONT, "guard") }, want: screen{words: []string{"guard"}}},
		{name: "the witness is killed", do: func(x *trial) { x.daemonEnds(witnessHost, syscall.SIGKILL) },
			undo: func(x *trial) { x.must(x.prod.startDaemon(x.ctx, witnessHost)) },
			want: screen{protection: api.Degraded, words: []string{"witness-lost"}}},
		{name: "the reader of the log ends everywhere",
			do: func(x *trial) {
				x.readers(syscall.SIGKILL)
				x.order(x.active, "pause", x.lane.name, "--for", "1m", "--yes")
				x.order(x.active, "resume", x.lane.name, "--yes")
			},
			undo: func(x *trial) {
				for _, h := range members {
					x.must(x.reader(x.ctx, h))
				}
			},
			want: screen{protection: api.Protected}, lasts: 2 * time.Second},
		{name: "the reader of the log hangs everywhere, and a program prints a lot",
			do: func(x *trial) {
				x.readers(syscall.SIGSTOP)
				x.manner(both, "", "timeout 1 yes all is well &")
				x.killed(x.active)
				x.wait(time.Second)
				x.order(x.active, "pause", x.lane.name, "--for", "1m", "--yes")
				x.order(x.active, "resume", x.lane.name, "--yes")
			},
			undo: func(x *trial) { x.mended(); x.readers(syscall.SIGCONT) },
			want: screen{protection: api.Protected}, lasts: 3 * time.Second},
		{name: "a package replaces hanode under the running daemons, and a volume server ends",
			do: func(x *trial) {
				x.must(errors.Join(os.Rename(x.prod.hanode, x.prod.hanode+".old"), copyProgram(x.prod.hanode+".old", x.prod.hanode), os.Remove(x.prod.hanode+".old")))
				x.each(x.standby, syscall.SIGKILL, "volume-server")
				x.killed(x.active)
			},
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the disk of the standby's Raft log hangs", do: func(x *trial) { x.must(os.WriteFile(x.prod.slowDisk(x.standby), []byte("1s"), 0o644)) },
			undo: func(x *trial) { x.must(os.Remove(x.prod.slowDisk(x.standby))) },
			want: screen{words: []string{"store-stalled"}}},
		{name: "the state directory may only be read for a while",
			do: func(x *trial) {
				x.sh(x.standby, "mount --bind %[1]s %[1]s; mount -o remount,bind,ro %[1]s", x.prod.dataDir(x.standby))
			},
			undo: func(x *trial) { x.sh(x.standby, "umount -l %s", x.prod.dataDir(x.standby)) },
			want: screen{}, lasts: 2 * time.Second},
		{name: "all daemons are restarted at one moment",
			do: func(x *trial) {
				var wg sync.WaitGroup
				for _, h := range members {
					wg.Go(func() { _ = x.prod.signalDaemon(x.ctx, h, syscall.SIGTERM) })
				}
				wg.Wait()
				for _, h := range members {
					_, err := x.bed.world.Host(h).Wait(x.ctx, x.prod.daemons[h])
					x.must(errors.Join(err, x.prod.spawnDaemon(x.ctx, h)))
				}
			},
			want: screen{protection: api.Protected, within: 30 * time.Second}},
	}
	return alone(volumeLane, rows)
}

func alone(service string, rows []mishap) []mishap {
	for i := range rows {
		rows[i].on, rows[i].alone = service, true
	}
	return rows
}

// daemonEnds ends a daemon and waits until it is gone.
func (x *trial) daemonEnds(host string, sig syscall.Signal) {
	x.must(x.prod.signalDaemon(x.ctx, host, sig))
	_, err := x.bed.world.Host(host).Wait(x.ctx, x.prod.daemons[host])
	x.must(err)
}

// readers sends a signal to all who read the daemons' logs.
func (x *trial) readers(sig syscall.Signal) {
	for _, h := range members {
		x.each(h, sig, readerName)
		x.each(h, sig, "/run/log")
	}
}

// hostMishaps are those of machines and of the network between them.
func hostMishaps() []mishap {
	off := func(host func(*trial) string) func(*trial) {
		return func(x *trial) { x.must(x.bed.world.Host(host(x)).Die(x.ctx)) }
	}
	boot := func(host func(*trial) string) func(*trial) {
		return func(x *trial) { x.must(x.boot(x.ctx, host(x))) }
	}
	wasActive, wasStandby := func(x *trial) string { return x.active }, func(x *trial) string { return x.standby }
	heal := func(x *trial) { x.must(x.bed.world.Heal(x.ctx)) }
	rows := []mishap{
		{name: "the active loses its power", do: off(wasActive), undo: boot(wasActive), want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the standby loses its power", do: off(wasStandby), undo: boot(wasStandby), want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the standby hangs for four seconds",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.standby).Freeze(x.ctx)); x.wait(4 * time.Second) },
			undo: func(x *trial) { x.must(x.bed.world.Host(x.standby).Thaw(x.ctx)) },
			want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the nodes cannot reach each other", do: func(x *trial) { x.must(x.bed.world.Cut(x.ctx, nodeA, nodeB)) }, undo: heal,
			want: screen{protection: api.Degraded, words: []string{"standby-behind"}}},
		{name: "the standby cannot reach the witness", do: func(x *trial) { x.must(x.bed.world.Cut(x.ctx, x.standby, witnessHost)) }, undo: heal,
			want: screen{}, lasts: 2 * time.Second},
		{name: "one of two cables between the members is pulled",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.standby).Cable(x.ctx, 1, false)) },
			undo: func(x *trial) { x.must(x.bed.world.Host(x.standby).Cable(x.ctx, 1, true)) },
			want: screen{protection: api.Protected, words: []string{"link-down"}, within: 30 * time.Second}, slow: true},
		{name: "packets of full size do not pass between the nodes",
			do: func(x *trial) {
				x.must(x.bed.world.Drop(x.ctx, bothWays(nodeA, nodeB, world.Rule{Above: 1000})...))
				x.sh(x.active, "timeout 5 head -c 200000 /dev/zero > /srv/files/data/large || true")
			},
			undo: heal, want: screen{protection: api.Degraded, words: []string{"MTU"}, within: 30 * time.Second}, slow: true},
	}
	late := []mishap{
		{name: "the network of one service comes later than its node",
			do: func(x *trial) {
				h := x.bed.world.Host(x.standby)
				x.must(errors.Join(h.Die(x.ctx), h.RemoveNic(x.ctx, x.link), x.boot(x.ctx, x.standby)))
				x.othersAre(api.Protected)
			},
			undo: func(x *trial) { x.must(x.bed.world.Host(x.standby).AddNic(x.ctx, x.nic(x.standby))) },
			want: screen{protection: api.Degraded, words: []string{"interface"}}},
		{name: "the settings of the kernel may only be read when the daemon starts",
			do: func(x *trial) {
				x.daemonEnds(x.standby, syscall.SIGTERM)
				x.sh(x.standby, "mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys")
				x.must(x.prod.startDaemon(x.ctx, x.standby))
			},
			undo: func(x *trial) { x.sh(x.standby, "umount -l /proc/sys") },
			want: screen{protection: api.Protected + "|" + api.Degraded}, lasts: 2 * time.Second},
	}
	return append(alone(volumeLane, rows), alone(networkLane, late)...)
}

// othersAre waits until all services but this one are protected: what has nothing to do with it does not care.
func (x *trial) othersAre(protection string) {
	for i := range x.lanes {
		if l := &x.lanes[i]; l != x.lane {
			if err := x.prod.await(x.ctx, l.name, protection, 15*time.Second); err != nil {
				x.complain("another service suffers: %v", err)
				return
			}
		}
	}
}

// operatorMishaps are those of people at their keyboards.
func operatorMishaps() []mishap {
	quiet := screen{protection: api.Protected}
	own := []mishap{
		{name: "a pause is forgotten", do: func(x *trial) { x.order(x.active, "pause", x.lane.name, "--for", "1h", "--yes") },
			undo: func(x *trial) { x.order(x.active, "resume", x.lane.name, "--yes") },
			want: screen{protection: api.Degraded, words: []string{api.ReasonPaused}}},
		{name: "two people move the service at the same time", do: func(x *trial) {
			x.atOnce([]string{"switchover", x.lane.name, "--to", nodeA, "--yes", "--timeout", "15s"}, []string{"switchover", x.lane.name, "--to", nodeB, "--yes", "--timeout", "15s"})
		}, want: quiet},
		{name: "somebody restarts the service that another one moves", do: func(x *trial) {
			x.atOnce([]string{"service", "restart", x.lane.name, "--yes", "--timeout", "15s"}, []string{"switchover", x.lane.name, "--yes", "--timeout", "15s"})
		}, want: quiet},
		{name: "somebody stops the service, and starts it at once", do: func(x *trial) {
			x.order(x.active, "service", "stop", x.lane.name, "--yes", "--timeout", "15s")
			x.order(x.standby, "service", "start", x.lane.name, "--yes", "--timeout", "15s")
		}, want: quiet},
	}
	shared := []mishap{
		{name: "a node is drained, and forgotten", do: func(x *trial) { x.order(x.standby, "member", "drain", x.active, "--yes", "--timeout", "30s") },
			undo: func(x *trial) { x.order(x.standby, "member", "undrain", x.active, "--yes") },
			want: screen{protection: api.Degraded, words: []string{api.ReasonNoStandby}}},
		{name: "the spec has a slip of the pen", do: func(x *trial) {
			x.applied(strings.Replace(x.prod.spec(), "stop_timeout", "stop_timout", 1), "stop_timout")
		}, want: quiet},
		{name: "a service is left out of the spec", do: func(x *trial) {
			x.applied(strings.Replace(x.prod.spec(), x.lane.spec(), "", 1), "--remove")
		}, want: quiet},
		{name: "the spec names a program that is on no node", do: func(x *trial) {
			x.applied(x.prod.spec()+"service \"new\" {\n  nodes = [\"a\", \"b\"]\n  process \"p\" {\n    start = [\"/srv/nobody/has-this\"]\n  }\n}\n", "/srv/nobody/has-this")
		}, want: quiet},
		{name: "the spec has more addresses than a service may have", do: func(x *trial) {
			text := "service \"many\" {\n  nodes = [\"a\", \"b\"]\n"
			for i := range 17 {
				text += fmt.Sprintf("  vip \"10.77.0.%d/24\" {}\n", 200+i)
			}
			x.applied(x.prod.spec()+text+"}\n", "16")
		}, want: quiet},
		{name: "a service gets an address on a node where the settings of the kernel may only be read",
			do: func(x *trial) {
				for _, h := range x.nodes(both) {
					x.sh(h, "ip link add lan0 type veth peer name lan1; ip link set lan0 up; ip link set lan1 up; ip addr add 10.99.0.%d/24 dev lan0", hostNumbers[h])
				}
				x.sh(x.standby, "mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys")
				x.applied(x.prod.spec()+"service \"new\" {\n  nodes = [\"a\", \"b\"]\n  vip \"10.99.0.100/24\" {}\n}\n", "/proc/sys/net/ipv4/conf/lan0/arp_ignore")
			},
			undo: func(x *trial) { x.sh(x.standby, "umount -l /proc/sys"); x.sh(both, "ip link del lan0") },
			want: quiet},
		{name: "a service with files gets another environment four times",
			do: func(x *trial) {
				for _, v := range []string{"1", "2", "3", "4"} {
					x.applied(strings.Replace(x.prod.spec(), "start         = [\"/srv/files/run\"]", "start         = [\"/srv/files/run\"]\n    env = { CHANGE = \""+v+"\" }", 1), "")
				}
			},
			undo: func(x *trial) { x.applied(x.prod.spec(), "") },
			want: quiet},
	}
	return append(on(checkLane, own), alone(volumeLane, shared)...)
}

// atOnce gives two orders on two nodes at the same time. One of them may be refused, and both must get an answer.
func (x *trial) atOnce(one, other []string) {
	var wg sync.WaitGroup
	for host, args := range map[string][]string{nodeA: one, nodeB: other} {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(x.ctx, 20*time.Second)
			defer cancel()
			var ce *commandError
			if _, err := x.prod.command(ctx, host, args...); err != nil && (!errors.As(err, &ce) || ce.exit > 5 || strings.Contains(ce.said, "timed out and was killed")) {
				x.complain("an order got no answer: %v", err)
			}
		})
	}
	wg.Wait()
}

// applied puts a spec in force. With a word it must be refused, and say it.
func (x *trial) applied(text, word string) {
	file := filepath.Join(x.bed.world.Dir(), "changed.hcl")
	x.must(os.WriteFile(file, []byte(text), 0o644))
	if word != "" {
		x.refused(nodeA, []string{word}, "apply", file, "--yes", "--timeout", "20s")
		return
	}
	x.order(nodeA, "apply", file, "--yes", "--timeout", "20s")
}
