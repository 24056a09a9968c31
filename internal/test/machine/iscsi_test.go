package machine

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"
)

const (
	iscsiVIP       = "10.77.0.68"
	iscsiTarget    = "iqn.2026-01.org.example:storage"
	iscsiInitiator = "iqn.2026-01.org.example:client"
	iscsiURL       = "iscsi://" + iscsiVIP + "/" + iscsiTarget + "/1"
)

// qemuInitiator is one qemu-io process with libiscsi. It opens the LUN once, and never flushes. Any I/O error fails the test.
type qemuInitiator struct {
	t      testing.TB
	in     io.Writer
	out    *os.File
	reader *bufio.Reader
}

func startInitiator(t testing.TB, m *Machine) *qemuInitiator {
	cmd := m.Command("qemu-io", "--cache=unsafe", "--image-opts",
		"driver=iscsi,transport=tcp,lun=1,portal="+iscsiVIP+",target="+iscsiTarget+",initiator-name="+iscsiInitiator)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	cmd.Stdout, cmd.Stderr = theirs, theirs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); cmd.Process.Kill(); cmd.Wait(); out.Close() })
	q := &qemuInitiator{t: t, in: in, out: out, reader: bufio.NewReader(out)}
	if text, err := q.untilPrompt(); err != nil {
		t.Fatalf("qemu-io cannot open the LUN: %v\n%s", err, text)
	}
	return q
}

func (q *qemuInitiator) untilPrompt() (text string, err error) {
	q.out.SetReadDeadline(time.Now().Add(90 * time.Second))
	for err == nil && !strings.HasSuffix(text, "qemu-io>") {
		var more string
		more, err = q.reader.ReadString('>')
		text += more
	}
	return text, err
}

// recordBlock has the arguments of qemu-io for a record: its pattern, offset and length.
func recordBlock(id int) string { return fmt.Sprintf("-P %d %d 4k", id%255+1, id*4096) }

func (q *qemuInitiator) run(verb string, id int) string {
	fmt.Fprintln(q.in, verb, recordBlock(id))
	text, err := q.untilPrompt()
	if (err != nil || !strings.Contains(text, "4096/4096 bytes")) && !q.t.Failed() {
		q.t.Errorf("the initiator cannot %s record %d: %v\n%s", verb, id, err, text)
	}
	return text
}

func (q *qemuInitiator) write(id int) bool {
	return strings.Contains(q.run("write", id), "wrote 4096/4096")
}

func (q *qemuInitiator) missing(ids []int) (lost []int, err error) {
	for _, id := range ids {
		if text := q.run("read", id); !strings.Contains(text, "read 4096/4096") {
			return nil, fmt.Errorf("read record %d: %s", id, text)
		} else if strings.Contains(text, "Pattern verification failed") {
			lost = append(lost, id)
		}
	}
	return lost, nil
}

// slowTgtadm stretches the configuration of the target, so that a login would hit any window in it.
const slowTgtadm = "#!/bin/sh\nsleep 0.3\nexec /usr/sbin/tgtadm \"$@\"\n"

func TestExampleISCSI(t *testing.T) {
	c := startExampleCluster(t, "iscsi", []string{"tgt", "libiscsi-bin", "qemu-utils", "qemu-block-extra", "strace"}, []string{"tgtd"})
	c.w.Sh("systemctl disable --now tgt")
	c.setUp("iscsi", iscsiVIP, func(line string) string { return line })
	t.Log("tgt ", c.a.Run("tgtd", "--version"))
	c.store = startInitiator(t, c.w)

	inquire := "timeout 5 iscsi-inq -i " + iscsiInitiator + " -e 1 " + iscsiURL + " -c "
	identify := inquire + "128 && " + inquire + "131"
	identity := c.w.Sh(identify)
	if !strings.Contains(identity, "[5f1c9a7e03b2d8466e0a91c4]") || !strings.Contains(identity, " 5f1c9a7e]") {
		t.Errorf("the LUN does not have the example's scsi_id and scsi_sn:\n%q", identity)
	}

	c.step("an unknown initiator is refused", func() {
		if out, err := c.w.Try("iscsi-inq", iscsiURL); err == nil || !strings.Contains(out, "Target not found") {
			c.Errorf("%v: %s", err, out)
		}
	})
	c.step("every write is synced", func() {
		c.a.Sh("systemd-run --quiet --unit=trace strace -f -e trace=fdatasync -o /root/trace -p $(pgrep -ox tgtd)")
		c.a.Await(time.Minute, "journalctl -u trace | grep -q attached")
		const writes = 50
		for range writes {
			c.write()
		}
		if n := strings.Count(c.a.Sh("systemctl stop trace; cat /root/trace"), "fdatasync("); n < writes {
			c.Errorf("tgtd called fdatasync %d times for %d writes", n, writes)
		}
	})
	c.step("no login finds a partly configured target", func() {
		c.a.Write("/usr/local/sbin/tgtadm", slowTgtadm, 0o755)
		c.a.Sh("pid=$(pgrep -ox tgtd); kill -KILL $pid; while kill -0 $pid; do sleep 0.01; done")
		refused := 0
		c.eventually("a login succeeds", func() bool {
			out, err := c.w.Try("sh", "-c", identify)
			if err == nil && out != identity || strings.Contains(out, "not found") || strings.Contains(out, "NOT_SUPPORTED") {
				c.Fatalf("during the start, an initiator got:\n%q", out)
			}
			refused++
			return err == nil
		})
		if refused < 5 {
			c.Errorf("only %d logins were attempted during the start", refused)
		}
		c.a.Sh("rm /usr/local/sbin/tgtadm")
		c.protectedOn(c.a)
	})
	c.step("the system's tgtd gets no target", func() {
		c.b.Sh("systemctl start tgt")
		if out, err := c.a.Try("hanode", "switchover", "iscsi", "--yes", "--skip-verify"); err == nil {
			c.Errorf("the service has started although its port is taken:\n%s", out)
		}
		if targets := c.b.Sh("tgtadm --mode target --op show"); targets != "" {
			c.Errorf("a daemon that hanode does not fence has:\n%s", targets)
		}
		c.b.Sh("systemctl kill --signal=KILL tgt; systemctl stop tgt; hanode service clear iscsi --yes")
		c.protectedOn(c.a)
	})
	c.step("tgtd crashes", func() { c.restartsAfter("tgtd") })
	c.survivesFaults(func() {
		if got := c.w.Sh(identify); got != identity {
			c.Errorf("the identity of the LUN changed from\n%q to\n%q", identity, got)
		}
	})
	c.step("drill", func() {
		c.drills(func(id int) string {
			return "qemu-io -f raw -c 'read " + recordBlock(id) + "' iscsi://127.0.0.1/" + iscsiTarget + "/1"
		})
	})
	t.Logf("%d acknowledged writes were verified", len(c.acked))
}
