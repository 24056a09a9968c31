package server

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/tree"
)

// outsideJobs run in a backing directory, next to which there is a backup.
var outsideJobs = map[string]string{
	"delete":          "find tree -xdev -name orders -delete",
	"delete by age":   "rm header tree/orders",
	"delete the tree": "rm -r tree limbo",
	"chown":           "chown -R 7 .",
	"edit in place":   "printf wrong 1<>tree/orders && touch -r ../backup/tree/orders tree/orders",
	"restore a file":  "cp -p --remove-destination ../backup/tree/orders tree/",
	"restore by tar":  "rm -r tree && tar -C ../backup -c tree | tar -x",
	"duplicate":       "cp -a tree/orders tree/orders.bak",
}

// simulateProtected runs a test with two protected replicas of the files "orders" and "notes".
func simulateProtected(t *testing.T, test func(*testbed)) {
	simulate(t, func(b *testbed) {
		defer b.a.stopDaemon()
		defer b.b.stopDaemon()
		b.a.spec.Protect, b.b.spec.Protect = true, true
		b.pair()
		b.a.write("orders", "right")
		b.a.write("notes", "kept")
		b.settle()
		pass(time.Minute) // for a checkpoint, so that no replay repairs the files
		b.must(b.a.job("mkdir ../backup && cp -a tree ../backup"))
		test(b)
	})
}

func (n *testNode) stopDaemon() {
	n.kill()
	n.bed.must(Unprotect([]string{n.path("data")}))
	_ = unix.Nanosleep(&unix.Timespec{Nsec: 11e6}, nil) // the wait in Unprotect is simulated
}

func (n *testNode) job(script string) error {
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = n.path("data")
	return cmd.Run()
}

func TestJobsCannotChangeAProtectedReplica(t *testing.T) {
	simulateProtected(t, func(b *testbed) {
		for _, step := range []func(){func() {}, b.a.kill, func() { b.a.open() }, func() {
			b.must(unix.Unmount(b.a.path("data"), unix.MNT_DETACH))
			b.a.keepProtected()
		}} {
			step()
			for name, script := range outsideJobs {
				wantEqual(b, name+" succeeds", b.a.job(script) == nil, false)
			}
		}
		wantErr(b, Unprotect([]string{b.a.path("data")}), "in use")
		wantEqual(b, "read-only for hanode", tree.ReadOnly(b.a.path("data")), false)
		wantEqual(b, "the stored path", b.a.stored().Volumes[0].Backing, b.a.path("data"))
		b.a.failed(&os.PathError{Op: "write", Path: b.a.asideDir(), Err: unix.EIO})
		wantText(b, b.a.sent.text(kindFailed), b.a.path("data/divergent"))
		b.a.open().promote()
		b.a.wantContent("data/tree/orders", "right")
	})
}

// bypass runs a job through a non-recursive bind mount of the parent, which lacks the write protection.
func (n *testNode) bypass(script string) {
	n.bed.must(n.job("unshare -m sh -ec 'mount --bind .. " + n.path("") + "; cd " + n.path("data") + "; " + script + "'"))
}

func TestAJobThatBypassesTheProtectionStopsTheActiveReplica(t *testing.T) {
	for name, script := range outsideJobs {
		t.Run(name, func(t *testing.T) {
			simulateProtected(t, func(b *testbed) {
				b.a.bypass(script)
				wantErr(b, b.a.watcher.Check(), "another program")
				wantEqual(b, "accepts operations", b.a.gate() == nil, false)
				pass(2 * probeEvery)
				wantText(b, b.a.sent.text(kindFailed), "without going through the volume")
				wantText(b, b.a.open().ready.Distrusted, "without going through the volume")
				b.b.promote()
				b.settle()
				b.a.wantContent("data/tree/orders", "right")
				wantEqual(b, "distrusted after the repair", b.a.open().ready.Distrusted, "")
			})
		})
	}
}

func TestAJobThatBypassesTheProtectionIsNoticedBeforeAPromotionOrExit(t *testing.T) {
	for _, promoted := range []bool{true, false} {
		simulateProtected(t, func(b *testbed) {
			if promoted {
				b.b.grant()
			}
			if b.b.bypass("rm tree/orders"); promoted {
				wantErr(b, errOf(b.b.lead()), b.b.path("data/tree/orders"))
			}
			b.b.kill()
			wantText(b, WhyDistrusted(b.Context(), "c", b.b.path("data"), b.b.spec.Volumes), "tree/orders")
			wantText(b, b.b.open().ready.Distrusted, b.b.path("data/tree/orders"))
		})
	}
}

func TestAChangedReplicaIsRepairedOrForced(t *testing.T) {
	for name, script := range outsideJobs {
		for _, end := range []string{"repaired", "forced"} {
			t.Run(name+"/"+end, func(t *testing.T) {
				simulateProtected(t, func(b *testbed) {
					b.a.stopDaemon()
					b.must(b.a.job(script))
					wantText(b, b.a.open().ready.Distrusted, "another program changed "+b.a.path("data"))
					b.a.stopDaemon()
					b.a.open().grant()
					wantErr(b, errOf(b.a.lead()), "another program changed")
					standby := b.a
					if end == "forced" {
						b.a.force()
						b.a.write("new", "file")
						standby = b.b
						b.b.awaitHeld("only intact copy")
						b.b.wantContent("data/tree/orders", "right")
						b.b.discard()
					} else {
						b.b.promote()
					}
					if b.settle(); end == "repaired" {
						b.a.wantContent("data/tree/orders", "right")
					} else if !strings.Contains(name, "the tree") {
						b.b.wantContent("data/tree/notes", "kept")
					}
					var v Verified
					b.must(standby.order(OrderVerify, nil, &v))
					wantEqual(b, "differences", len(v.Differences), 0)
					b.a.stopDaemon()
					wantEqual(b, "distrusted", b.a.open().ready.Distrusted, "")
				})
			})
		}
	}
}

func TestReadersAndOlderVersionsCauseNoDistrust(t *testing.T) {
	simulateProtected(t, func(b *testbed) {
		b.a.stopDaemon()
		b.must(b.a.job("tar -c tree header | cksum; find . -ls"))
		wantEqual(b, "after a backup", b.a.open().ready.Distrusted, "")
		b.a.stopDaemon()
		b.a.editState(func(st *journal.State) { st.Stamped = nil })
		b.must(b.a.job("touch tree/orders"))
		wantEqual(b, "after a downgrade", b.a.open().ready.Distrusted, "")
	})
}

func TestAnInterruptedInspectionIsRepeated(t *testing.T) {
	simulateProtected(t, func(b *testbed) {
		b.a.stopDaemon()
		b.must(b.a.job(outsideJobs["edit in place"]))
		b.must(errOf(tree.StayedProtected(b.a.path("data"), false)))
		b.must(tree.Protect(b.a.path("data")))
		wantText(b, b.a.open().ready.Distrusted, `"tree/orders"`)
	})
}

func TestACopyWithoutAttributesIsDistrusted(t *testing.T) {
	simulateProtected(t, func(b *testbed) {
		b.b.stopDaemon()
		b.must(b.b.job("cd .. && mv data old && cp -rp old data"))
		wantText(b, b.b.open().ready.Distrusted, "replaced with a copy")
	})
}

func TestARestoredIndexIsIgnored(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.pair()
		b.b.kill()
		b.must(b.b.job("cp index ../index"))
		b.b.open()
		b.a.write("orders", "new")
		b.settle()
		pass(time.Minute)
		b.b.editState(func(st *journal.State) { st.Distrusted, st.Clean, st.Boot = "restored", false, "" })
		b.must(b.b.job("cp ../index index"))
		wantEqual(b, "known files", b.b.open().trees[0].Count(), 2)
	})
}

func TestAReturningVolumeIsCheckedForChanges(t *testing.T) {
	for script, want := range map[string]string{"true": "", "rm -r ../logs": "", "touch ../logs/tree/new": "another program changed"} {
		simulateProtected(t, func(b *testbed) {
			reopen := func(volumes ...string) {
				b.a.setVolumes(volumes...)
				b.a.open().kill()
				b.must(Unprotect([]string{b.a.path("logs")}))
				b.a.stopDaemon()
			}
			reopen("data", "logs")
			reopen("data")
			b.must(b.a.job(script))
			reopen("data", "logs")
			wantText(b, b.a.ready.Distrusted, want)
		})
	}
}

func TestAClosedReplicaReportsOutsideChanges(t *testing.T) {
	for script, want := range map[string]string{"true": "", outsideJobs["edit in place"]: `"tree/orders"`,
		"cd .. && mv data old && cp -rp old data": "replaced with a copy"} {
		simulateProtected(t, func(b *testbed) {
			b.a.stopDaemon()
			b.must(b.a.job(script))
			wantText(b, WhyDistrusted(b.Context(), "c", b.a.path("data"), b.a.spec.Volumes), want)
			wantText(b, b.a.stored().Distrusted, "")
		})
	}
}

func TestRemovingAVolumeDoesNotHideOutsideChanges(t *testing.T) {
	for script, want := range map[string]string{"true": "", "chmod 777 ../logs/tree": "another program changed"} {
		simulate(t, func(b *testbed) {
			stop := func() {
				b.a.kill()
				b.must(Unprotect([]string{b.a.path("logs")}))
				b.a.stopDaemon()
			}
			defer stop()
			b.a.spec.Protect = true
			b.a.setVolumes("data", "logs")
			b.active().crashWith(createOp(2, "in-logs"))
			stop()
			b.must(b.a.job(script))
			b.a.setVolumes("data")
			wantText(b, b.a.open().ready.Distrusted, "")
			b.a.wantContent("logs/tree/in-logs", "")
			b.a.setVolumes("data", "logs")
			wantText(b, b.a.open().ready.Distrusted, want)
		})
	}
}

func TestAForcedChangeIsRevertedByForcingTheIntactReplica(t *testing.T) {
	for _, job := range []string{"delete", "edit in place"} {
		simulateProtected(t, func(b *testbed) {
			b.a.stopDaemon()
			b.must(b.a.job(outsideJobs[job]))
			b.a.open().force()
			b.a.write("new", "file")
			b.a.open()
			b.b.force()
			b.a.awaitHeld("only intact copy")
			b.a.discard()
			b.settle()
			b.a.wantContent("data/tree/orders", "right")
			wantEqual(b, "the new file was saved", b.a.onlySet().Kept > 0, true)
		})
	}
}

func TestAnInterruptedForceLeavesTheReplicaDistrusted(t *testing.T) {
	simulateProtected(t, func(b *testbed) {
		turn := replication.Turn{Epoch: 9, Gen: 9, First: b.a.journal.Last().Seq + 1, Promise: replication.Promise{Altered: true}}
		b.a.stopDaemon()
		b.a.editState(func(st *journal.State) { st.History = st.History.Append(turn) })
		wantText(b, b.a.open().ready.Distrusted, "promotion was interrupted")
	})
}
