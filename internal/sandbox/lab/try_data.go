package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// mostSeed is how much of a volume's files a trial takes along: they are in memory several times.
const mostSeed = 200 << 20

// seed is a directory of this machine that is to be a volume, with its copy in the lab.
type seed struct{ service, path, copy string }

// seeds copies what this machine has of the spec's volumes. A service whose files are too many begins without.
func (t *tryout) seeds(ctx context.Context) (out []seed, err error) {
	for i := range t.spec.Services {
		sv := &t.spec.Services[i]
		if _, standIn := t.report.StandIns[sv.Name]; standIn || sv.Run == "everywhere" {
			continue
		}
		for _, v := range sv.Volumes {
			size, err := sizeOf(v.Path)
			switch {
			case err != nil || size == 0:
				continue // it begins empty here, too
			case size > mostSeed:
				fmt.Fprintf(t.Out, "%s: %s starts empty because it contains %d MiB, and a trial copies at most %d MiB\n", sv.Name, v.Path, size>>20, mostSeed>>20)
				continue
			}
			s := seed{sv.Name, v.Path, filepath.Join(t.bed.world.Dir(), "seed", sv.Name+"-"+v.Name)}
			if err := os.MkdirAll(filepath.Dir(s.copy), 0o755); err != nil {
				return nil, err
			}
			if b, err := exec.CommandContext(ctx, "cp", "-a", v.Path, s.copy).CombinedOutput(); err != nil {
				fmt.Fprintf(t.Out, "%s: some files in %s could not be copied: %.200s\n", sv.Name, v.Path, b) // somebody deletes some just now
			}
			out = append(out, s)
		}
	}
	return out, nil
}

// sizeOf is that of all files below a directory, in bytes, with one for each.
func sizeOf(dir string) (n int64, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil // deleted meanwhile
		}
		if err != nil || path == dir {
			return err
		}
		n++
		if st, err := d.Info(); err == nil && st.Mode().IsRegular() {
			n += st.Size()
		}
		if n > mostSeed {
			return fs.SkipAll
		}
		return nil
	})
	return n, err
}

// sow has services with files of this machine begin with them: a stand-in holds each volume while they are copied into it.
func (t *tryout) sow(ctx context.Context) error {
	all, err := t.seeds(ctx)
	if err != nil || len(all) == 0 {
		return err
	}
	before := t.report.StandIns
	t.report.StandIns = map[string]string{}
	for name, why := range before {
		t.report.StandIns[name] = why
	}
	for _, s := range all {
		t.report.StandIns[s.service] = ""
	}
	err = t.put(ctx)
	t.report.StandIns = before
	for _, s := range all {
		if err == nil {
			_, err = t.command(ctx, t.members[0].host, "wait", s.service, "--for", "active", "--timeout", "40s")
		}
		if err == nil {
			err = t.fill(ctx, s)
		}
	}
	return err
}

func (t *tryout) fill(ctx context.Context, s seed) error {
	st, err := t.status(ctx, t.members[0].host)
	if err != nil {
		return err
	}
	res, err := t.bed.world.Host(t.hostOf(st.service(s.service).Active)).Exec(ctx, world.Cmd{Argv: []string{"/bin/cp", "-a", s.copy + "/.", s.path + "/"}})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("cannot copy %s into the volume of %s: %.300s", s.path, s.service, res.Stderr)
	}
	return err
}
