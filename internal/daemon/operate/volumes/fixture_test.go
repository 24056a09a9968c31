package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/disks"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func handlers(e *Env) *Handlers {
	return &Handlers{Deps{Self: "a", StateDir: e.Dir, Log: e.Log(), Cluster: e, Local: e.Local, Commits: e.Commits, Peers: e.Peers,
		Replicas: e.Replicas, Points: e.Points, Sites: e.Sites,
		DataID: func(backing string) (string, error) { return "id", e.Call("data ID", backing) }}}
}

var paris = daemontest.Config{Guests: "x"}

func query[R, A any](t *testing.T, op func(*Handlers, context.Context, R) (A, error), common ...Step) Case[R] {
	return Suite(t, paris, func(e *Env, r R) (A, error) { return op(handlers(e), e.Ctx, r) }, common...)
}

type request = api.VolumeRequest

// action tests an action of the volume command, by default for db. The files that it leaves are noted as "file".
func action(t *testing.T, name string, common ...Step) Case[request] {
	return Suite(t, paris, func(e *Env, r request) (*api.VolumeAnswer, error) {
		r.Action, r.Service, r.Dir = cmp.Or(r.Action, name), cmp.Or(r.Service, "db"), e.Expand(r.Dir)
		out, err := handlers(e).Volume(e.Ctx, r, e.Progress)
		if open := sysfault.OpenFiles(e.Dir); len(open) > 0 {
			e.T.Errorf("still open: %v", open)
		}
		e.Must(filepath.WalkDir(e.Dir, func(path string, _ os.DirEntry, err error) error {
			e.Note("file", strings.TrimPrefix(path, e.Dir+"/"))
			return err
		}))
		kept, _ := disks.Read(e.Dir + "/volumes/db.json")
		e.Note("kept", kept)
		return out, err
	}, TempDir, All(common...))
}

func volume(name string, lines ...string) string {
	return fmt.Sprintf("volume %q {\npath = \"$DIR/%[1]s\"\nbacking = \"$DIR/%[1]s.back\"\n%s\n}", name, strings.Join(lines, "\n"))
}

func db(lines ...string) Step { return Spec(Block("db", "a b", lines...)) }

var (
	files, logs = volume("data"), volume("logs")
	diskImage   = volume("data", `layout = "image"`, `mode = "sync-on-fsync"`, `size = "1GiB"`)
	onA, onB    = ActiveHere("db"), Grant("db", "b")
	twoSites    = db(files, Remote)
	atLyon      = All(twoSites, Away("db"))
)

func write(name, content string) Step {
	return func(e *Env) {
		path := filepath.Join(e.Dir, name)
		e.Must(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(e.Expand(content)), 0o600))
	}
}

func keeps(k disks.Kept) Step {
	text, _ := json.Marshal(k)
	return write("volumes/db.json", string(text))
}

func bAnswers(a api.VolumeAnswer) Step {
	return All(Peer("b", api.OpVolume, &a), Peer("b", api.OpVolumeStatus, &a))
}
