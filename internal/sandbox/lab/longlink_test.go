package lab

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

const longRoundTrip = 150 * time.Millisecond

// longLink is two sites that are longRoundTrip apart. A client writes to the volume 20 times per second.
type longLink struct {
	*siteWorld
	t      *testing.T
	active string
}

func openLongLink(t *testing.T, programs string, set siteSetting) *longLink {
	l := &longLink{siteWorld: twoSitesOf(t, programs, set), t: t}
	l.active = l.serves(l.paris)
	l.line.Delay = longRoundTrip / 2
	l.wires(nil)
	return l
}

func (l *longLink) sh(host, format string, args ...any) {
	l.t.Helper()
	_, err := l.exec(host, "/bin/sh", "-ec", fmt.Sprintf(format, args...))
	must(l.t, errors.Join(l.err, err))
}

// inNetworkOf runs f in the network namespace of a host.
func (l *longLink) inNetworkOf(host string, f func() error) {
	l.t.Helper()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", l.host(host).PID()))
	must(l.t, err)
	defer ns.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with the goroutine
		err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	must(l.t, <-done)
}

// plainTCP sends bytes from the active node to the remote one, over a connection that is already established.
func (l *longLink) plainTCP(bytes int64) time.Duration {
	var listener net.Listener
	var from net.Conn
	l.inNetworkOf(nodeD, func() (err error) { listener, err = net.Listen("tcp", address(nodeD, 0)+":0"); return err })
	defer listener.Close()
	l.inNetworkOf(l.active, func() (err error) { from, err = net.Dial("tcp", listener.Addr().String()); return err })
	defer from.Close()
	to, err := listener.Accept()
	must(l.t, err)
	defer to.Close()
	began := time.Now()
	go func() {
		for b, left := make([]byte, 1<<20), bytes; left > 0; left -= int64(len(b)) {
			if _, err := from.Write(b); err != nil {
				return
			}
		}
	}()
	_, err = io.CopyN(io.Discard, to, bytes)
	must(l.t, err)
	return time.Since(began)
}

func (l *longLink) remoteReplica() string {
	return fmt.Sprintf("/proc/%d/root/srv/.hanode-%s", l.host(nodeD).PID(), serviceName)
}

// poll returns when a condition was first seen.
func (l *longLink) poll(what string, ok func() bool) time.Time {
	l.t.Helper()
	for end := time.Now().Add(5 * time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			l.t.Fatalf("timed out waiting for %s", what)
		}
	}
	return time.Now()
}

// firstCopy deletes the remote replica, and returns for how long the new one was inconsistent.
func (l *longLink) firstCopy() time.Duration {
	header, err := os.ReadFile(l.remoteReplica() + "/header")
	must(l.t, err)
	cluster := string(regexp.MustCompile(`"cluster": *"([^"]+)"`).FindSubmatch(header)[1])
	inconsistent := func(want bool) func() bool {
		return func() bool {
			st, err := journal.LoadState(disk.OS{}, l.remoteReplica(), cluster)
			return err == nil && st.Inconsistent == want
		}
	}
	l.until("lyon to replicate", func() error {
		var st api.SiteStatus
		err := l.ask(&st, nodeD, "site", "status")
		if err == nil && !slices.ContainsFunc(st.Copies, func(c api.SiteCopy) bool { return c.Node == nodeD && c.AgeMs >= 0 && c.AgeMs.D() < 3*time.Second }) {
			err = fmt.Errorf("its replicas are %+v", st.Copies)
		}
		return err
	})
	must(l.t, l.err)
	replaced := make(chan error, 1)
	go func() {
		replaced <- l.ask(nil, nodeD, "volume", "replace", serviceName+"/data", "--node", nodeD, "--yes")
	}()
	began := l.poll("the first copy to start", func() bool {
		if len(replaced) > 0 {
			must(l.t, <-replaced)
		}
		return inconsistent(true)()
	})
	return l.poll("the first copy to finish", inconsistent(false)).Sub(began)
}

// catchUp writes a file faster than the link carries it, and returns how long it took to arrive.
func (l *longLink) catchUp(name string, bytes int64) time.Duration {
	l.sh(l.active, "rm -f %s/%s", echoPath, name)
	l.awaitFile(name, -1)
	began := time.Now()
	l.sh(l.active, "%s %s/%s %d 0", strings.Join(l.selfWith(pourCommand), " "), echoPath, name, bytes)
	return l.awaitFile(name, bytes).Sub(began)
}

// awaitFile waits until a file of the remote replica has a size; -1: until it does not exist.
func (l *longLink) awaitFile(name string, size int64) time.Time {
	return l.poll(name+" at lyon", func() bool {
		fi, err := os.Stat(l.remoteReplica() + "/tree/" + name)
		return err == nil && fi.Size() == size || err != nil && size < 0
	})
}

// writeSmallFiles replaces the large file with as many bytes in small ones, 50 to a directory.
func (l *longLink) writeSmallFiles(bytes, each int64) {
	l.sh(l.active, `cd %s; rm -f large; for d in $(seq %d); do mkdir -p small/$((d%%10))/$d; head -c %d /dev/urandom | split -b %d - small/$((d%%10))/$d/; done; : > done`,
		echoPath, bytes/each/50, 50*each, each)
	l.awaitFile("done", 0)
}

// TestMeasureLongLink compares transfers to a remote replica with plain TCP over the same link.
func TestMeasureLongLink(t *testing.T) {
	var programs, workloads string
	var runs, mib, kib, mbit, buffers int64
	if _, err := fmt.Sscan(os.Getenv("HANODE_BENCH_LINK"), &programs, &workloads, &runs, &mib, &kib, &mbit, &buffers); err != nil {
		t.Skip("measures for minutes: make bench-link")
	}
	l := openLongLink(t, programs, siteSetting{})
	l.line.Rate = mbit * 1e6 / 8
	l.wires(nil)
	for _, host := range []string{l.active, nodeD} {
		if buffers > 0 {
			l.sh(host, "for k in rmem wmem; do echo 4096 131072 %d > /proc/sys/net/ipv4/tcp_$k; done", buffers<<20)
		}
	}
	bytes, rates := mib<<20, map[string][]float64{}
	measure := func(name string, f func() time.Duration) {
		if name == "tcp" || slices.Contains(strings.Split(workloads, "+"), name) {
			rates[name] = append(rates[name], float64(bytes)/1e6/f().Seconds())
			t.Logf("%s: %.1f MB/s", name, rates[name][len(rates[name])-1])
		}
	}
	for range runs {
		measure("tcp", func() time.Duration { return l.plainTCP(bytes) })
		measure("stream", func() time.Duration { return l.catchUp("large", bytes) })
		measure("large", func() time.Duration {
			if len(rates["stream"])+len(rates["large"]) == 0 {
				l.catchUp("large", bytes)
			}
			return l.firstCopy()
		})
	}
	for run := range runs {
		measure("small", func() time.Duration {
			if run == 0 {
				l.writeSmallFiles(bytes, kib<<10)
			}
			return l.firstCopy()
		})
	}
	fmt.Printf("\n%d MiB over %d Mbit/s with a round trip of %v\n%-36s %12s %14s %12s\n", mib, mbit, longRoundTrip, "", "median MB/s", "range", "x plain TCP")
	median := func(name string) float64 { slices.Sort(rates[name]); return rates[name][len(rates[name])/2] }
	for _, row := range [][2]string{{"tcp", "plain TCP"}, {"large", "first copy, one file (target 0.9)"}, {"small", fmt.Sprintf("first copy, files of %d KiB", kib)}, {"stream", "catching up from the journal"}} {
		if all := rates[row[0]]; all != nil {
			fmt.Printf("%-36s %12.1f %14s %12.2f\n", row[1], median(row[0]), fmt.Sprintf("%.1f to %.1f", slices.Min(all), slices.Max(all)), median(row[0])/median("tcp"))
		}
	}
}

// runInstead is a product.around that replaces the daemon's program on some hosts.
func runInstead(program string, hosts ...string) func(string) []string {
	return func(host string) []string {
		if !slices.Contains(hosts, host) {
			return nil
		}
		return []string{"/bin/sh", "-c", `shift; exec "$0" "$@"`, program}
	}
}

// HANODE_RELEASED names the directory with the programs of a release. A node of each version is resynced and verified from a node of the other.
func TestAResyncWorksWithAReleasedNode(t *testing.T) {
	if os.Getenv("HANODE_RELEASED") == "" {
		t.Skip("needs the programs of a released version, in the directory HANODE_RELEASED")
	}
	released, current := filepath.Join(os.Getenv("HANODE_RELEASED"), "hanode"), filepath.Join(programs(t), "hanode")
	s := &store{play: openCluster(t, 8*time.Minute, func(p *product) {
		p.ledger, p.profile = &ledger{mode: "sync"}, "normal"
		p.hanode, p.witness, p.around = released, filepath.Join(filepath.Dir(released), "witness"), runInstead(current, nodeB)
	})}
	s.sh(s.whoIsActive(), `set -e; cd %s; head -c 40M /dev/urandom > large; truncate -s 9G large; echo end >> large; for d in $(seq 300); do mkdir $d; echo $d > $d/file; done`, ledgerPath)
	for range 2 {
		active := s.whoIsActive()
		standby := otherNode(active)
		for _, action := range []string{"disconnect", "replace", "connect"} {
			s.until("the replica is out of sync", 10*time.Second, func() bool { // in 5eec390, disconnect does not wait for that
				_, err := s.command(s.ctx, standby, "volume", action, ledgerName, "--node", standby, "--yes")
				if err != nil && strings.Contains(err.Error(), "this copy is in sync") {
					return false
				}
				s.must(err)
				return true
			})
		}
		s.until("the first copy has finished", time.Minute, func() bool {
			_, err := s.command(s.ctx, standby, "volume", "verify", ledgerName+"/data")
			return err == nil
		})
		s.must(s.await(s.ctx, ledgerName, "protected", time.Minute))
		s.must(s.switchover(s.ctx, ledgerName, active, standby))
		s.must(s.await(s.ctx, ledgerName, "protected", time.Minute))
		s.sh(standby, "cd %s && grep -qx 300 300/file && tail -c 4 large | grep -qx end", ledgerPath)
	}
}

// The same between two sites, where the window of a new node grows. HANODE_RELEASED must be a release that has sites.
func TestALongLinkWorksWithAReleasedSite(t *testing.T) {
	released := os.Getenv("HANODE_RELEASED")
	if released == "" {
		t.Skip("needs the programs of a released version, in the directory HANODE_RELEASED")
	}
	for name, upgraded := range map[string][]string{"source": {nodeA, nodeB}, "replica": {nodeD}} {
		t.Run("new "+name, func(t *testing.T) {
			current := filepath.Join(programs(t), "hanode")
			l := openLongLink(t, released, siteSetting{})
			l.around = runInstead(current, upgraded...)
			l.each(upgraded, (*world.Host).Die)
			l.boot(upgraded...)
			l.active = l.serves(l.paris)
			l.catchUp("large", 32<<20)
			t.Logf("the first copy of 32 MiB took %v", l.firstCopy())
			l.sh(nodeD, "cmp /srv/.hanode-%s/tree/large %s", serviceName, filepath.Join(l.host(l.active).Dir(), "srv", ".hanode-"+serviceName, "tree", "large"))
		})
	}
}
