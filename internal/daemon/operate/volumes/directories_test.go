package volumes

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/selinux"
	"github.com/hanode/hanode/internal/daemon/disks"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

func TestAdoptIsRefused(t *testing.T) {
	try := action(t, api.VolumeAdopt, write("old/f", ""))
	r := request{Volume: "data", Dir: "$DIR/old"}
	try("no directory", request{Volume: "data"}, `usage~--from DIR`)
	try("relative path", request{Volume: "data", Dir: "old"}, `usage~absolute paths`)
	try("damaged record", r, `failed~JSON`, write("volumes/db.json", "{"))
	try("existing volume", r, `refused~(do: copy its files*On b, run cp`, db(files), onB)
	try("its own mount point", request{Volume: "data", Dir: "$DIR/data"}, `refused~service start db, then use the directory`,
		db(files), onB, Stopped("db"))
	try("second site", r, `refused~has a second site`, db(logs, Remote))
	for _, data := range []string{"old", "old/main"} {
		try("replicated database in "+data, r, `refused~remove its replication block | file=old/f`, db(
			"replication {\nengine = \"script\"\nscript = \"/bin/s\"\ndata_directory = \"$DIR/"+data+"\"\npassword_file = \"/etc/p\"\n}",
			"process \"p\" {\nstart = [\"/bin/p\"]\nuser = \"p\"\nstandby = \"hot\"\n}"))
	}
	try("no ID", r, `failed~injected`, Fail("data ID"))
	try("missing directory", request{Order: Plan, Volume: "data", Dir: "$DIR/nope"}, `refused~adoption of`)
	try("commit", r, `no-quorum | file=old/f`, FailCommit(1))
}

func TestAdopt(t *testing.T) {
	nstest.NeedRoot(t)
	try := action(t, api.VolumeAdopt, write("old/f", ""))
	r := request{Volume: "data", Dir: "$DIR/old"}
	try("first volume", r, `file=.hanode-old/tree/f | file=.hanode-old/state | kept.Had.data.Number=1 | kept.Had.data.Adopted
		Text~(1 file, 1 directory) | Next~list a first | log`)
	try("further volume", r, `call=data ID $DIR/logs.back | kept.Had.data.Number=2 | !file=.hanode-old/state
		Next~"db" and run hanode apply | log`, db(logs))
	try("volume that was never started", r, `file=data.back/tree/f | log`, db(files), Stopped("db"))
	try("the record cannot be written", r, `refused~not a directory | log.Decision.Outcome=failed`,
		On("commit", write("volumes", "")))
	r.Plan = true
	try("plan", r, `file=old/f | !kept | Text~link*outside the volume > Text~volume "`, write("wal/f", ""),
		func(e *Env) { e.Must(os.Symlink(e.Dir+"/wal", e.Dir+"/old/wal")) })
}

func TestAdoptFailsIfItCannotWriteTheMetadata(t *testing.T) {
	nstest.NeedRoot(t)
	try := Suite(t, paris, func(e *Env, pattern string) (any, error) {
		return nil, sysfault.Fail(e.T, pattern, func() error {
			_, err := handlers(e).Volume(e.Ctx,
				request{Action: api.VolumeAdopt, Service: "db", Volume: "data", Dir: e.Dir + "/old"}, nil)
			return err
		})
	}, TempDir, write("old/f", ""))
	try("state", `^write .*/\.?state[^/]*$`, `refused~input/output error | log`)
	try("header", `^write .*/\.?(header|volume)[^/]*$`, `refused~input/output error | log`)
}

func TestRelease(t *testing.T) {
	nstest.NeedRoot(t)
	at := disks.Place{Path: "$DIR/data", Backing: "$DIR/data.back", Number: 1, Files: 1}
	stored := func(st journal.State) Step {
		st.Cluster = "id"
		return func(e *Env) { e.Must(journal.StoreState(disk.OS{}, e.Expand(at.Backing), st)) }
	}
	try := action(t, api.VolumeRelease, func(e *Env) {
		back := e.Expand(at.Backing)
		e.Must(tree.Make(back), journal.WriteHeader(disk.OS{}, back,
			journal.Header{Cluster: "id", Service: "db", Volume: "data", Number: 1}))
	}, stored(journal.State{Whole: true}), write("data.back/tree/f", ""),
		keeps(disks.Kept{Had: map[string]disks.Place{"data": at}}))
	r, both := request{Volume: "data"}, keeps(disks.Kept{Had: map[string]disks.Place{"data": at, "logs": at}})
	deleted := func(inSync ...string) Step { return All(db(files), onB, InSync("db", inSync...), Spec("cluster {}")) }
	try("released", r, `file=data/f | !kept | !Text > Text | log`, deleted("a", "b"))
	enabled := selinux.Enabled
	selinux.Enabled = func() bool { return true }
	try("with SELinux", r, `Next~restorecon -R | log`, deleted("a", "b"))
	selinux.Enabled = enabled
	try("forgotten by the log", r, `Text~warning: it is unknown whether | file=data/f | log`)
	try("dropped from its service", request{Order: Plan, Volume: "data"}, `Text~warning: it is unknown whether`, db(files), db(""))
	try("deleted while another site owned it", request{Order: Plan, Volume: "data"}, `Text~warning: it is unknown whether`, db(files), onB, InSync("db", "a", "b"), Away("db"), Spec("cluster {}"))
	try("changed from outside", r, `Text~warning: this replica*replaced with a copy | file=data/f | log`,
		stored(journal.State{Whole: true, Stamped: []string{"data"}}))
	try("out of sync when it was deleted", request{Order: Plan, Volume: "data"}, `Text~warning: this replica may be missing*files on b instead`, deleted("b"))
	try("in sync when it was deleted", r, `!Text~warning | log`, deleted("a", "b"))
	removed := at
	removed.Removed = true
	try("changed after its removal", r, `Text~warning: this replica | log`, db(logs), write("logs.back/tree/f", ""),
		keeps(disks.Kept{Had: map[string]disks.Place{"data": removed}}), func(e *Env) {
			e.Must(journal.StoreState(disk.OS{}, e.Dir+"/logs.back", journal.State{Cluster: "id", Stamped: []string{"data"}}))
		})
	try("image with divergent writes", r, `Text~divergent writes | Next~mount -o loop | log`,
		write("data.back/tree/"+image.FileName, ""), write("data.back/divergent/1/listing", ""))
	try("plan", request{Order: Plan, Volume: "data"}, `Text~plain directory $DIR/data; | file=data.back/tree/f`)
	try("no volume", request{}, `usage`)
	try("unknown volume", request{Volume: "logs"}, `refused~never had`)
	try("still in the spec", r, `refused~spec still has`, db(files))
	try("commit", r, `no-quorum | file=data.back/tree/f`, FailCommit(1))
	try("journal in use", r, `refused~when the volume server has exited | log`, db(logs), both, Timeout(time.Second))
	try("ambiguous journal", r, `refused~both been volume number 1 | log`, both)
	try("inconsistent", r, `refused~inconsistent*add the volume to the spec again | log`,
		stored(journal.State{Inconsistent: true}))
	try("destination not empty", r, `refused~fix the cause | file=data.back/tree/f | log`, write("data/other", ""))
}
