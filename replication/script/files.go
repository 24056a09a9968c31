package script

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

// markerFile is in the data directory. Its name has no leading dot, so that "rm *" removes it with the data.
const markerFile = "hanode-replica.json"

// marker says what the files next to it are. Its JSON keys are permanent.
type marker struct {
	Identity string `json:"identity"`
	Standby  bool   `json:"standby"` // the data has not served as a primary since it last followed one
}

func (d *Driver) dataDir() string { return d.Spec().Replication.DataDirectory }

// workDir has clones in progress and divergent data.
func (d *Driver) workDir() string { return d.dataDir() + ".hanode" }

// inParent runs f in the parent of the data directory. The database's user may control what is there, but cannot redirect f to other places.
func (d *Driver) inParent(f func(parent *os.Root, data, work string) error) error {
	parent, err := os.OpenRoot(filepath.Dir(d.dataDir()))
	if err != nil {
		return err
	}
	defer parent.Close()
	return f(parent, filepath.Base(d.dataDir()), filepath.Base(d.workDir()))
}

// Inspect describes the data of a stopped server. Its position is unknown, so a directory that was restored with its marker is not detected.
func (d *Driver) Inspect(context.Context, native.Position) (out native.Stored, err error) {
	err = d.inParent(func(parent *os.Root, data, _ string) error {
		out, err = d.inspect(parent, data)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		out, err = native.Stored{Empty: true}, nil
	}
	d.update(func() {
		d.own, d.standby, d.stopped = native.Peer{Identity: out.Identity}, out.Standby || out.Empty || err != nil, true
	})
	return out, err
}

func (d *Driver) inspect(parent *os.Root, data string) (out native.Stored, err error) {
	info, err := parent.Lstat(data)
	if err != nil {
		return out, err
	}
	above, err := parent.Stat(".")
	if err != nil {
		return out, err
	}
	stat := info.Sys().(*syscall.Stat_t)
	if !info.IsDir() || stat.Dev != above.Sys().(*syscall.Stat_t).Dev {
		return out, fmt.Errorf("%s is a mount point, a symbolic link or a file; use a directory below the mount point", d.dataDir())
	}
	dir, err := parent.OpenRoot(data)
	if err != nil {
		return out, err
	}
	defer dir.Close()
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil || len(entries) == 0 {
		return native.Stored{Empty: true}, err
	}
	has := func(prefix string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), prefix) })
	}
	m, err := readMarker(dir)
	switch {
	case d.Spec().Replication.Engine == cluster.EngineRedis && has("dump.rdb") && !has("appendonly") && !m.Standby:
		return out, fmt.Errorf("%s has no append-only file, so Redis would ignore dump.rdb and start empty. On the first node, run cp -p %[1]s/dump.rdb %[1]s/appendonly.aof. On the others, move the directory away", d.dataDir())
	case errors.Is(err, fs.ErrNotExist): // this identity lasts until the directory changes, and Prepare makes it permanent
		m.Identity = fmt.Sprintf("%d-%d-%d", d.Self, stat.Ino, info.ModTime().UnixNano())
	case err != nil:
		return out, fmt.Errorf("cannot read %s/%s: %w. Move the data directory away, so that the node is cloned", d.dataDir(), markerFile, err)
	}
	return native.Stored{Directory: stat.Ino, Identity: m.Identity, Standby: m.Standby, Restarted: m.Standby, Reached: true}, nil
}

// Prepare records the role of a stopped server. The server itself always starts in the state idle.
func (d *Driver) Prepare(primary bool, w native.Waits) error {
	d.sampling.Lock()
	d.last, d.lastAt = status{}, time.Time{}
	d.sampling.Unlock()
	if d.own.Identity == "" {
		return nil // there is no data
	}
	if err := d.mark(!primary); err != nil {
		return err
	}
	d.waits = w
	d.update(func() { d.own, d.stopped = native.Peer{Identity: d.own.Identity}, false })
	return nil
}

func (d *Driver) mark(standby bool) error {
	err := d.inParent(func(parent *os.Root, data, _ string) error {
		return writeMarker(parent, data, marker{d.own.Identity, standby})
	})
	if err != nil {
		return fmt.Errorf("cannot write %s/%s: %w", d.dataDir(), markerFile, err)
	}
	d.update(func() { d.standby = standby })
	return nil
}

// writeMarker does not replace a marker that is correct, so that a server can start on a full disk.
func writeMarker(parent *os.Root, name string, m marker) error {
	dir, err := parent.OpenRoot(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	if old, err := readMarker(dir); err == nil && old == m {
		return nil
	}
	const next = markerFile + ".new"
	_ = dir.Remove(next) // O_EXCL reports what remains
	f, err := dir.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(m), f.Sync(), f.Close()); err != nil {
		return err
	}
	return rename(dir, next, markerFile)
}

func readMarker(dir *os.Root) (m marker, err error) {
	f, err := dir.OpenFile(markerFile, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return m, err
	}
	defer f.Close()
	err = json.NewDecoder(io.LimitReader(f, 4096)).Decode(&m)
	return m, err
}

// rename moves a file or directory durably.
func rename(root *os.Root, from, to string) error {
	if err := root.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(onDir(root, filepath.Dir(to), (*os.File).Sync), onDir(root, filepath.Dir(from), (*os.File).Sync))
}

func onDir(root *os.Root, name string, f func(*os.File) error) error {
	dir, err := root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	return f(dir)
}

// Clone lets the script copy the primary into the work directory. The data directory stays unchanged until Install.
func (d *Driver) Clone(ctx context.Context, hosts []string) error {
	owner, err := user.Lookup(d.Spec().Database().User)
	if err != nil || len(hosts) == 0 {
		return cmp.Or(err, native.ErrNoPrimary)
	}
	uid, _ := strconv.Atoi(owner.Uid)
	gid, _ := strconv.Atoi(owner.Gid)
	return d.inParent(func(parent *os.Root, _, work string) error {
		clone := work + "/clone"
		if err := errors.Join(parent.MkdirAll(work+"/divergent", 0o711), parent.RemoveAll(clone), parent.Mkdir(clone, 0o750), parent.Lchown(clone, uid, gid)); err != nil {
			return err
		}
		if err := onDir(parent, work, func(dir *os.File) error { return dir.Chmod(0o711) }); err != nil { // despite the daemon's umask
			return err
		}
		if _, err := d.run(ctx, "clone", hosts[d.attempts%len(hosts)], d.workDir()+"/clone"); err != nil {
			d.attempts++
			return errors.Join(err, parent.RemoveAll(clone))
		}
		if err := onDir(parent, clone, func(dir *os.File) error { return unix.Syncfs(int(dir.Fd())) }); err != nil {
			return err
		}
		return writeMarker(parent, clone, marker{d.compared.Identity, true})
	})
}

// Install replaces the data directory with the clone. With keep, the old directory becomes divergent data.
func (d *Driver) Install(keep bool) error {
	return d.inParent(func(parent *os.Root, data, work string) error {
		var err error
		if keep {
			err = rename(parent, data, work+"/divergent/data-"+time.Now().UTC().Format("20060102-150405.000"))
		} else if err = parent.Remove(data); errors.Is(err, fs.ErrNotExist) { // this driver replaces only an empty directory
			err = nil
		}
		if err != nil {
			return err
		}
		return rename(parent, work+"/clone", data)
	})
}

// Divergent lists the saved data.
func (d *Driver) Divergent() (sets []native.Divergent, err error) {
	err = d.inParent(func(parent *os.Root, _, work string) error {
		return onDir(parent, work+"/divergent", func(dir *os.File) error {
			names, err := dir.Readdirnames(-1)
			for _, name := range slices.Sorted(slices.Values(names)) {
				sets = append(sets, native.Divergent{Path: d.workDir() + "/divergent/" + name, Whole: true, Commits: -1})
			}
			return err
		})
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return sets, err
}

// ProbeDisk makes a small durable change on the file system of the data directory.
func (d *Driver) ProbeDisk() error {
	return d.inParent(func(parent *os.Root, data, _ string) error {
		f, err := parent.OpenFile(data+"/"+markerFile, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		return errors.Join(unix.Futimes(int(f.Fd()), nil), f.Sync())
	})
}
