package tree

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
)

// watchedTree has the directories old and old/deep from before the watch, and new from after it.
func watchedTree(t *testing.T, limit int64, warn func(error)) (tr *Tree, apply func(replication.Op), job func(string)) {
	tr, _, ok := stampedTree(t)
	apply = func(op replication.Op) {
		_, err := tr.Apply(&op)
		ok(err)
	}
	apply(mkdirOp(3, rootID, "old"))
	apply(mkdirOp(4, 3, "deep"))
	if probe, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_REPORT_DFID_NAME, 0); err != nil ||
		unix.FanotifyMark(probe, unix.FAN_MARK_ADD, unix.FAN_CREATE, tr.rootfd, ".") != nil || unix.Close(probe) != nil {
		t.Skip("this kernel cannot watch a tmpfs")
	}
	w, err := watch([]*Tree{tr}, limit, func(string) {}, warn)
	ok(err)
	t.Cleanup(w.Close)
	<-w.Walked()
	apply(mkdirOp(5, rootID, "new"))
	return tr, apply, func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir, cmd.Stderr = procPath(tr.rootfd), os.Stderr
		ok(cmd.Run())
	}
}

func mkdirOp(id, parent FileID, name string) replication.Op {
	return replication.Op{Kind: replication.Create, ID: id, Parent: parent, Name: name, Mode: unix.S_IFDIR | 0o700}
}

func TestTheWatcherRejectsATreeThatAnotherProcessHasChanged(t *testing.T) {
	for script, file := range map[string]string{
		"rm f": "/f", "echo x >>f": "/f", "truncate -s 1 f": "/f", "chmod 644 f": "/f", "mv f ..": "/f", "fallocate -l 9 f": "/f", "chown 7 .": "",
		"mkdir old/deep/x": "/old/deep/x", "ln -s f new/x": "/new/x", "rmdir new": "/new",
	} {
		t.Run(script, func(t *testing.T) {
			tr, apply, job := watchedTree(t, 100, func(err error) { t.Error(err) })
			write := replication.Op{Kind: replication.Write, ID: 2, Data: []byte("own")}
			apply(write)
			if job("tar -c . | cksum; : <>f"); tr.watcher.Check() != nil {
				t.Fatal("after reading: ", tr.watcher.Check())
			}
			job(script)
			err := tr.watcher.Check()
			if err == nil || !strings.Contains(err.Error(), tr.opt.Path+"/tree"+file+`"`) {
				t.Fatalf("got %v, want a change of tree%s", err, file)
			}
			apply(write)
			tr.watcher.Close()
			tr.Close()
			if in, _ := Inspect(t.Context(), tr.dir); !in.Unstamped || in.Reason != err.Error() {
				t.Errorf("the next start finds %+v", in)
			}
		})
	}
}

func TestTheWatcherWarnsOnlyOfTooManyExistingDirectories(t *testing.T) {
	var warning error
	tr, apply, job := watchedTree(t, 6, func(err error) { warning = err })
	for id := FileID(10); id < 30; id++ {
		apply(mkdirOp(id, rootID, "temporary"))
		apply(replication.Op{Kind: replication.Rmdir, ID: id, Parent: rootID, Name: "temporary"})
		if err := tr.watcher.Check(); err != nil || warning != nil {
			t.Fatalf("directory %d: %v, warning: %v", id, err, warning)
		}
	}
	apply(mkdirOp(30, rootID, "last"))
	apply(mkdirOp(31, rootID, "excess"))
	if job("chmod -R 755 ."); warning == nil || tr.watcher.Check() == nil {
		t.Errorf("beyond the limit: %v, warning: %v", tr.watcher.Check(), warning)
	}
}

func TestOnlyOtherProcessesCauseEventsForABusyFile(t *testing.T) {
	_, disk, ok := stampedTree(t)
	ok(Unprotect(disk))
	tr, err := Open(disk, Options{}) // not through a private mount, which cannot be cloned
	ok(err)
	defer tr.Close()
	w, err := Watch([]*Tree{tr}, func(string) {}, func(error) {})
	if err != nil {
		t.Skip(err)
	}
	defer w.Close()
	<-w.Walked()
	if w.marked.Load() == 0 {
		t.Skip("this kernel cannot watch a tmpfs")
	}
	for range quietAfter + 1 {
		ok(w.Check())
		_, err := tr.Apply(&replication.Op{Kind: replication.Write, ID: 2, Data: []byte("own")})
		ok(err)
	}
	if n, _ := unix.Read(w.fd, w.buf); n > 0 {
		t.Error("the last write has caused an event")
	}
	if ok(exec.Command("sh", "-c", `echo x >>"$0"/tree/f`, disk).Run()); w.Check() == nil {
		t.Error("the write of another process went unnoticed")
	}
}
