package postgres

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/smallfile"
)

// asUser runs f with the file permissions of the database's user. That user controls the directories, and could otherwise
// redirect the daemon's writes with a symbolic link.
func (d *Driver) asUser(f func() error) error {
	if os.Geteuid() != 0 {
		return f()
	}
	u, err := user.Lookup(d.user())
	if err != nil {
		return err
	}
	uid, err := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // unless it is unlocked below, the thread exits with this goroutine
		err := setFileIDs(uid, gid)
		if err == nil {
			err = f()
		}
		if setFileIDs(0, os.Getegid()) == nil {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// setFileIDs changes the calling thread. The system calls report no errors, so a second call reads the result.
func setFileIDs(uid, gid int) error {
	_, _ = unix.Setfsgid(gid), unix.Setfsuid(uid)
	nowGID, _ := unix.SetfsgidRetGid(-1)
	nowUID, _ := unix.SetfsuidRetUid(-1)
	if nowUID != uid || nowGID != gid {
		return fmt.Errorf("cannot access files as user %d", uid)
	}
	return nil
}

func (d *Driver) readFile(path string) (content []byte, err error) {
	err = d.asUser(func() (err error) {
		content, err = smallfile.ReadRegular(path, 4<<20)
		return err
	})
	return content, err
}

// writeFile durably replaces a file, unless it already has that content.
func (d *Driver) writeFile(path, content string) error {
	return d.asUser(func() error {
		if old, err := smallfile.ReadRegular(path, 4<<20); err == nil && string(old) == content {
			return nil
		}
		return smallfile.Replace(path, []byte(content), 0o600)
	})
}

// setting is a name and a value in postgresql.auto.conf.
type setting [2]string

// configure changes settings in postgresql.auto.conf, and keeps the other lines.
func (d *Driver) configure(settings ...setting) error {
	return d.editSettings(func(file string) string { return withSettings(file, settings) })
}

func (d *Driver) editSettings(edit func(file string) string) error {
	path := filepath.Join(d.dataDir(), "postgresql.auto.conf")
	old, err := d.readFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if content := edit(string(old)); content != string(old) { // otherwise a concurrent ALTER SYSTEM could be undone
		d.reload = true
		return d.writeFile(path, content)
	}
	return nil
}

// sets reports whether a line of a configuration file sets a parameter.
func sets(line, name string) bool {
	words := strings.Fields(strings.NewReplacer("=", " ", "'", " ").Replace(line))
	return len(words) > 0 && strings.EqualFold(name, words[0])
}

func withSettings(file string, settings []setting) string {
	var out strings.Builder
	written := make([]bool, len(settings))
	write := func(i int) {
		if !written[i] {
			fmt.Fprintf(&out, "%s = %s\n", settings[i][0], quoteSQL(strings.ReplaceAll(settings[i][1], `\`, `\\`)))
		}
		written[i] = true
	}
	for line := range strings.Lines(file) {
		if i := slices.IndexFunc(settings, func(s setting) bool { return sets(line, s[0]) }); i >= 0 {
			write(i)
		} else {
			out.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	for i := range settings {
		write(i)
	}
	return out.String()
}

// makeWorkDir also checks that the data directory can be replaced by a rename.
func (d *Driver) makeWorkDir() error {
	return d.asUser(func() error {
		if err := os.MkdirAll(filepath.Join(d.workDir(), "divergent"), 0o700); err != nil {
			return fmt.Errorf("user %s must be able to write to %s: %w", d.user(), filepath.Dir(d.dataDir()), err)
		}
		var data, work unix.Stat_t
		if unix.Lstat(d.dataDir(), &data) == nil && (unix.Stat(d.workDir(), &work) != nil || data.Dev != work.Dev || data.Mode&unix.S_IFMT != unix.S_IFDIR) {
			return fmt.Errorf("%s is a mount point or a symbolic link; use a directory below the mount point", d.dataDir())
		}
		return nil
	})
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// rename moves a file or directory durably.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(smallfile.SyncDir(filepath.Dir(to)), smallfile.SyncDir(filepath.Dir(from)))
}

// ProbeDisk makes a small durable change on the file system of the WAL.
func (d *Driver) ProbeDisk() error {
	return d.asUser(func() error {
		dir, err := os.OpenFile(filepath.Join(d.dataDir(), "pg_wal"), os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		defer dir.Close()
		return errors.Join(unix.Futimes(int(dir.Fd()), nil), dir.Sync())
	})
}
