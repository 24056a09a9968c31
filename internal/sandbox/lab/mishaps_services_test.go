package lab

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// networkMishaps are those of the clients' network of one service. The members hear each other all the time.
func networkMishaps() []mishap {
	rows := []mishap{
		{name: "the cable of the active is pulled",
			do: func(x *trial) { x.cable(x.active, false) }, undo: func(x *trial) { x.cable(x.active, true) },
			want: screen{protection: api.Degraded, words: []string{"$nic"}}},
		{name: "the cable of the standby is pulled",
			do: func(x *trial) { x.cable(x.standby, false) }, undo: func(x *trial) { x.cable(x.standby, true) },
			want: screen{protection: api.Degraded, words: []string{"$nic"}}},
		{name: "the switch of the clients is off",
			do: func(x *trial) { x.cable(both, false) }, undo: func(x *trial) { x.cable(both, true) },
			want: screen{protection: api.Down, words: []string{"$nic"}}},
		{name: "the interface of the active is down by hand",
			do: func(x *trial) { x.sh(x.active, "ip link set $nic down") }, undo: func(x *trial) { x.sh(x.active, "ip link set $nic up") },
			want: screen{protection: api.Degraded, words: []string{"$nic"}}},
		{name: "the card of the standby is gone, and another comes",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.standby).RemoveNic(x.ctx, x.link)) },
			undo: func(x *trial) { x.must(x.bed.world.Host(x.standby).AddNic(x.ctx, x.nic(x.standby))) },
			want: screen{protection: api.Degraded, words: []string{"interface"}}},
		{name: "the card of the active is gone, and another comes",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.active).RemoveNic(x.ctx, x.link)) },
			undo: func(x *trial) { x.must(x.bed.world.Host(x.active).AddNic(x.ctx, x.nic(x.active))) },
			want: screen{protection: api.Degraded, words: []string{"interface"}}},
		{name: "the interface of the active gets another name",
			do:   func(x *trial) { x.rename(x.active, x.nicName(), x.other()) },
			undo: func(x *trial) { x.rename(x.active, x.other(), x.nicName()) },
			want: screen{protection: api.Protected}, lasts: 3 * time.Second},
		{name: "the interface of the standby gets another name",
			do:   func(x *trial) { x.rename(x.standby, x.nicName(), x.other()) },
			undo: func(x *trial) { x.rename(x.standby, x.other(), x.nicName()) },
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the standby has lost its own address in the network, and takes over",
			do: func(x *trial) {
				x.must(x.bed.world.Host(x.standby).DelAddr(x.ctx, x.nicName(), x.nic(x.standby).Prefix))
				x.switchover(x.standby)
			},
			undo: func(x *trial) {
				x.must(x.bed.world.Host(x.standby).AddAddr(x.ctx, x.nicName(), x.nic(x.standby).Prefix))
			},
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the network service removes the address that is not its own",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.active).DelAddr(x.ctx, x.nicName(), x.vip+"/24")) },
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "all addresses of the interface are gone for a moment",
			do: func(x *trial) {
				x.sh(x.active, "ip addr flush dev $nic; sleep 0.4; ip addr add %s dev $nic", x.nic(x.active).Prefix)
			},
			want: screen{protection: api.Protected}, lasts: 2 * time.Second},
		{name: "somebody has the address on the standby by hand",
			do:   func(x *trial) { x.must(x.bed.world.Host(x.standby).AddAddr(x.ctx, x.nicName(), x.vip+"/24")) },
			want: screen{protection: api.Protected}, lasts: 2 * time.Second},
		{name: "another machine has the address",
			do: func(x *trial) {
				w := x.bed.world.Host(witnessHost)
				x.must(w.AddNic(x.ctx, x.nic(witnessHost)))
				x.must(w.AddAddr(x.ctx, x.nicName(), x.vip+"/24"))
				x.must(w.Announce(x.ctx, x.nicName(), x.vip+"/24"))
			},
			undo: func(x *trial) { x.must(x.bed.world.Host(witnessHost).RemoveNic(x.ctx, x.link)) },
			want: screen{words: []string{"duplicate-address", "$mac"}}},
	}
	return on(networkLane, rows)
}

func on(service string, rows []mishap) []mishap {
	for i := range rows {
		rows[i].on = service
	}
	return rows
}

func (x *trial) rename(host, from, to string) {
	x.sh(host, "ip link set %[1]s down; ip link set %[1]s name %[2]s; ip link set %[2]s up", from, to)
}

// programMishaps are those of a program that has run well.
func programMishaps() []mishap {
	run := "$srv/run"
	rows := []mishap{
		{name: "the program is killed", do: func(x *trial) { x.killed(x.active) }, want: screen{protection: api.Protected}},
		{name: "the program ends by itself, without an error", do: func(x *trial) { x.program(x.active, syscall.SIGTERM) }, want: screen{protection: api.Protected}},
		{name: "a package replaces the program while it runs",
			do:   func(x *trial) { x.sh(both, "cp -p %[1]s %[1]s.dpkg-new; mv %[1]s.dpkg-new %[1]s", run) },
			want: screen{protection: api.Protected}},
		{name: "the program is not installed on the standby",
			do: func(x *trial) { x.sh(x.standby, "rm %s", run) }, undo: (*trial).mended,
			want: screen{protection: api.Degraded, words: []string{run}}},
		{name: "the program may not be executed on the standby",
			do: func(x *trial) { x.sh(x.standby, "chmod 644 %s", run) }, undo: (*trial).mended,
			want: screen{protection: api.Degraded, words: []string{run}}},
		{name: "the program is removed on the active, where it runs",
			do: func(x *trial) { x.sh(x.active, "rm %s", run) }, undo: (*trial).mended,
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the program cannot read its configuration on one node",
			do: func(x *trial) {
				x.manner(x.active, "", "echo cannot read app.conf >&2; exit 3")
				x.killed(x.active)
			},
			undo: (*trial).mended,
			want: screen{words: []string{"cannot read app.conf"}}},
		{name: "the program cannot read its configuration on any node",
			do: func(x *trial) {
				x.manner(both, "", "echo cannot read app.conf >&2; exit 3")
				x.killed(x.active)
			},
			undo: (*trial).cleared,
			want: screen{state: "failed|held", protection: api.Down, words: []string{"cannot read app.conf"}, within: 30 * time.Second}},
		{name: "another program has the port on the standby",
			do: func(x *trial) {
				_, err := x.bed.world.Host(x.standby).Spawn(x.ctx, world.Cmd{Argv: []string{x.self, "demo", "service", "--listen", fmt.Sprintf(":%d", x.port), "--name", "another"}})
				x.must(err)
			},
			undo: func(x *trial) { x.killed(x.standby) },
			want: screen{protection: api.Degraded, words: []string{"port $port"}}},
		{name: "the program prints without end",
			do: func(x *trial) {
				x.manner(both, "", "timeout 5 yes all is well &")
				x.killed(x.active)
			},
			undo: func(x *trial) { x.mended(); x.killed(x.active) },
			want: screen{protection: api.Protected}, lasts: 3 * time.Second},
		{name: "the program prints a line of three megabytes",
			do: func(x *trial) {
				x.manner(both, "", "head -c 3000000 /dev/zero | tr '\\0' x")
				x.killed(x.active)
			},
			undo: (*trial).mended,
			want: screen{protection: api.Protected}},
	}
	// What the spec allows is for the whole cluster here.
	patient := []mishap{
		{name: "the program fails on each node, and may fail over a thousand times",
			do: func(x *trial) {
				x.applied(strings.Replace(x.prod.spec(), "max_failovers = 3", "max_failovers = 1000", 1), "")
				x.manner(both, "", "sleep 0.5; echo cannot read app.conf >&2; exit 3")
				x.killed(x.active)
			},
			undo: func(x *trial) { x.cleared(); x.applied(x.prod.spec(), "") },
			want: screen{state: api.StateFailed, protection: api.Down, words: []string{"cannot read app.conf"}, within: 30 * time.Second}},
		{name: "the program ends every second, and may be restarted a thousand times",
			do: func(x *trial) {
				x.applied(strings.Replace(x.prod.spec(), x.lane.spec(), strings.Replace(x.lane.spec(), "restarts = 1", "restarts = 1000", 1), 1), "")
				x.manner(both, "", x.self+" demo service --listen :"+fmt.Sprint(x.port)+" & sleep 1; echo out of licences >&2; exit 3")
				x.killed(x.active)
			},
			undo: func(x *trial) { x.mended(); x.applied(x.prod.spec(), "") },
			want: screen{state: api.StateFailed, protection: api.Down, words: []string{"out of licences"}, within: 30 * time.Second}},
	}
	return append(on(programLane, rows), alone(programLane, patient)...)
}

// startMishaps are those of a program at its start and stop.
func startMishaps() []mishap {
	rows := []mishap{
		{name: "the program starts slowly, though in time",
			do: func(x *trial) {
				x.manner(both, "", "sleep 2.5")
				x.killed(x.active)
			},
			undo: (*trial).mended,
			want: screen{state: "starting|moving"}},
		{name: "the program needs longer than it may on any node",
			do: func(x *trial) {
				x.manner(both, "", "sleep 30")
				x.killed(x.active)
			},
			undo: (*trial).cleared,
			want: screen{protection: api.Down, words: []string{"start_timeout"}, within: 30 * time.Second}},
		{name: "the program goes into the background",
			do: func(x *trial) {
				x.manner(both, "", "sleep 60 & exit 0")
				x.killed(x.active)
			},
			undo: (*trial).cleared,
			want: screen{protection: api.Down, words: []string{"foreground"}, within: 30 * time.Second}},
		{name: "the user is missing on the standby",
			do: func(x *trial) {
				x.sh(x.standby, "cat /run/passwd > /run/passwd.all; grep -v ^$user: /run/passwd.all > /run/passwd")
			},
			undo: func(x *trial) { x.sh(x.standby, "cat /run/passwd.all > /run/passwd") },
			want: screen{protection: api.Degraded, words: []string{"$user"}}},
		{name: "the working directory is missing on the standby",
			do: func(x *trial) { x.sh(x.standby, "rmdir $srv/home") }, undo: (*trial).mended,
			want: screen{protection: api.Degraded, words: []string{"$srv/home"}}},
		{name: "the program does not care for SIGTERM",
			do: func(x *trial) {
				x.manner(both, "", "trap '' TERM; "+x.self+" demo service --listen :"+fmt.Sprint(x.port)+" & while :; do sleep 1; done")
				x.switchover(x.standby)
				x.switchover(x.active)
			},
			undo: func(x *trial) { x.mended(); x.switchover(x.standby) },
			want: screen{protection: api.Protected}},
		{name: "the program leaves another one behind",
			do: func(x *trial) {
				x.manner(both, "", "setsid sleep 1000 &")
				x.switchover(x.standby)
				x.switchover(x.active)
			},
			undo: func(x *trial) { x.mended(); x.switchover(x.standby) },
			want: screen{protection: api.Protected}},
		{name: "a switchover goes where the program cannot start",
			do: func(x *trial) {
				x.manner(x.standby, "", "echo no licence >&2; exit 4")
				x.refused(x.active, []string{"no licence"}, "switchover", x.lane.name, "--to", x.standby, "--yes", "--timeout", "15s")
			},
			undo: (*trial).cleared,
			want: screen{words: []string{"no licence"}}},
	}
	return on(startLane, rows)
}

// checkMishaps are those of who asks whether the service is well, and of its hook.
func checkMishaps() []mishap {
	rows := []mishap{
		{name: "the program of the check is missing on the standby",
			do: func(x *trial) { x.sh(x.standby, "rm $srv/question") }, undo: (*trial).mended,
			want: screen{protection: api.Degraded, words: []string{"$srv/question"}}},
		{name: "the program of the check is missing on the active",
			do: func(x *trial) { x.sh(x.active, "rm $srv/question") }, undo: (*trial).mended,
			want: screen{protection: api.Protected, words: []string{"not run", "$srv/question"}}},
		{name: "the check hangs on the active",
			do: func(x *trial) { x.manner(x.active, "question", "sleep 60") }, undo: (*trial).mended,
			want: screen{words: []string{"question"}}},
		{name: "what the check asks does not answer any node",
			do: func(x *trial) { x.manner(both, "question", "echo the gateway is silent; exit 1") }, undo: (*trial).cleared,
			want: screen{protection: api.Down + "|" + api.Degraded, words: []string{"the gateway is silent"}}},
		{name: "the check fails once",
			do: func(x *trial) {
				x.manner(x.active, "question", "rm $srv/once 2>/dev/null && exit 1; exit 0")
				x.sh(x.active, "touch $srv/once")
			},
			undo: (*trial).mended,
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the check prints a megabyte",
			do: func(x *trial) { x.manner(both, "question", "head -c 1000000 /dev/zero") }, undo: (*trial).mended,
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the program hangs, and the check asks it for an answer",
			do: func(x *trial) {
				x.manner(both, "question", fmt.Sprintf("exec bash -c 'exec 3<>/dev/tcp/127.0.0.1/%d; echo well >&3; read -t 0.4 answer <&3'", x.port))
				x.wait(time.Second)
				x.program(x.active, syscall.SIGSTOP)
				x.wait(2 * time.Second)
			},
			undo: (*trial).mended, want: screen{protection: api.Protected}},
		{name: "the hook ends with an error on the standby, where somebody moves the service",
			do: func(x *trial) {
				x.manner(x.standby, "hook", "echo no key >&2; exit 1")
				x.refused(x.active, []string{"hook"}, "switchover", x.lane.name, "--to", x.standby, "--yes", "--timeout", "15s")
			},
			undo: (*trial).cleared,
			want: screen{words: []string{"hook-failed", "no key"}}},
		{name: "the hook hangs on both nodes",
			do: func(x *trial) {
				x.manner(both, "hook", "sleep 60")
				x.killed(x.active)
			},
			undo: (*trial).cleared,
			want: screen{protection: api.Down, words: []string{"hook-failed"}}},
		{name: "the program of the hook is missing on the standby",
			do: func(x *trial) { x.sh(x.standby, "rm $srv/hook") }, undo: (*trial).mended,
			want: screen{words: []string{"$srv/hook"}}},
	}
	return on(checkLane, rows)
}

// volumeMishaps are those of a service's files, while the disks are well.
func volumeMishaps() []mishap {
	rows := []mishap{
		{name: "the volume server of the active is killed", do: func(x *trial) { x.volumeServer(x.active, syscall.SIGKILL) }, want: screen{protection: api.Protected}},
		{name: "the volume server of the standby is killed", do: func(x *trial) { x.volumeServer(x.standby, syscall.SIGKILL) }, want: screen{protection: api.Protected}},
		{name: "the volume server of the standby hangs",
			do: func(x *trial) { x.volumeServer(x.standby, syscall.SIGSTOP) }, undo: func(x *trial) { x.volumeServer(x.standby, syscall.SIGCONT) },
			want: screen{protection: api.Degraded, words: []string{"standby-behind"}}},
		{name: "the volume server of the active hangs",
			do:   func(x *trial) { x.volumeServer(x.active, syscall.SIGSTOP) },
			undo: func(x *trial) { x.each(x.active, syscall.SIGCONT, "volume-server") },
			want: screen{}, lasts: 6 * time.Second},
		{name: "the volume is unmounted on the active", do: func(x *trial) { x.sh(x.active, "umount -l $srv/data") },
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "the volume is unmounted on the standby", do: func(x *trial) { x.sh(x.standby, "umount -l $srv/data") },
			want: screen{protection: api.Protected}, lasts: time.Second},
		{name: "something is mounted over the volume of the standby",
			do: func(x *trial) { x.sh(x.standby, "mount -t tmpfs tmpfs $srv/data") }, undo: func(x *trial) { x.sh(x.standby, "umount -l $srv/data") },
			want: screen{protection: api.Degraded, words: []string{"$srv/data"}}},
		{name: "a shell stands in the volume at a switchover",
			do: func(x *trial) {
				_, err := x.bed.world.Host(x.active).Spawn(x.ctx, world.Cmd{Argv: []string{"/bin/sleep", "60"}, Dir: x.here("$srv/data")})
				x.must(err)
				x.switchover(x.standby)
			},
			want: screen{protection: api.Protected}},
		{name: "the copy of the standby is deleted",
			do: func(x *trial) {
				x.sh(x.standby, `unshare --mount sh -c "umount $srv/.hanode-data && rm -rf $srv/.hanode-data"`)
			},
			undo: func(x *trial) {
				x.order(x.active, "volume", "disconnect", x.lane.name, "--node", x.standby, "--yes")
				x.until("the copy can be replaced", func() bool {
					_, err := x.prod.command(x.ctx, x.active, "volume", "replace", x.lane.name+"/data", "--node", x.standby, "--yes")
					return err == nil
				})
				x.order(x.active, "volume", "connect", x.lane.name, "--node", x.standby, "--yes")
			},
			want: screen{protection: api.Degraded, words: []string{"$srv/"}}, slow: true},
	}
	return on(volumeLane, rows)
}

// diskMishaps are those of the disks on which the copies lie.
func diskMishaps() []mishap {
	fill := func(x *trial, host string) {
		x.sh(host, "dd if=/dev/zero of=$disk/fill bs=1M 2>/dev/null || true; dd if=/dev/zero of=$disk/fill bs=4k oflag=append conv=notrunc 2>/dev/null || true")
	}
	room := func(host func(*trial) string) func(*trial) {
		return func(x *trial) { x.sh(host(x), "rm -rf $disk/fill $disk/many && sync -f $disk") } // else a disk that fails next is full again
	}
	wasActive, wasStandby := func(x *trial) string { return x.active }, func(x *trial) string { return x.standby }
	write := func(x *trial) { x.sh(x.active, "timeout 8 head -c 20000000 /dev/zero > $srv/data/big || true") }
	unwrite := func(x *trial) { x.sh(x.eyes.newest(x.lane.name).Active, "rm -f $srv/data/big") }
	rows := []mishap{
		{name: "the disk of the standby is full", do: func(x *trial) { fill(x, x.standby); write(x) },
			undo: func(x *trial) { room(wasStandby)(x); unwrite(x) },
			want: screen{protection: api.Degraded, words: []string{"full"}}},
		{name: "the disk of the standby has no inodes",
			do: func(x *trial) {
				x.sh(x.standby, "mkdir $disk/many; i=0; while touch $disk/many/$i 2>/dev/null; do i=$((i+1)); done")
				x.sh(x.active, "timeout 5 touch $srv/data/new || true")
			},
			undo: func(x *trial) { room(wasStandby)(x); x.sh(x.eyes.newest(x.lane.name).Active, "rm -f $srv/data/new") },
			want: screen{protection: api.Degraded, words: []string{"full"}}},
		{name: "the disk of the active is full", do: func(x *trial) { fill(x, x.active) }, undo: room(wasActive),
			want: screen{protection: api.Degraded, words: []string{"full"}}},
		{name: "the disk of the standby fails, and is mounted anew", do: func(x *trial) { x.diskFails(x.standby) },
			undo: func(x *trial) { x.diskAgain(x.standby) },
			want: screen{protection: api.Degraded, words: []string{"disk"}}},
		{name: "the disk of the active fails, and is mounted anew", do: func(x *trial) { x.diskFails(x.active) },
			undo: func(x *trial) { x.diskAgain(x.active) },
			want: screen{protection: api.Degraded, words: []string{"disk"}}},
	}
	return on(diskLane, rows)
}
