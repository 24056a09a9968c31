package main

import (
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

// openBeside opens what a configuration file includes. Only the file's own directory is looked at, and what lies below it: the file may come from another
// machine, on which /etc/keepalived holds something else than here.
func openBeside(file string) func(from, pattern string) iter.Seq2[keepalived.Source, error] {
	dir := filepath.Dir(file)
	return func(from, pattern string) iter.Seq2[keepalived.Source, error] {
		return func(yield func(keepalived.Source, error) bool) {
			if err := eachIncluded(dir, from, pattern, func(s keepalived.Source) bool { return yield(s, nil) }); err != nil {
				yield(keepalived.Source{}, err)
			}
		}
	}
}

// eachIncluded reads the files below dir that match a pattern, one at a time, until take returns false.
func eachIncluded(dir, from, pattern string, take func(keepalived.Source) bool) error {
	if filepath.IsAbs(pattern) {
		whole, err := filepath.Abs(dir)
		if err != nil {
			return err
		}
		rel, inside := strings.CutPrefix(pattern, whole+"/")
		if !inside {
			rel, inside = strings.CutPrefix(pattern, "/etc/keepalived/")
		}
		if !inside {
			return fmt.Errorf("the path is outside %s", dir)
		}
		pattern = rel
	} else if below, err := filepath.Rel(dir, filepath.Dir(from)); err == nil {
		pattern = filepath.Join(below, pattern)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	names, err := fs.Glob(root.FS(), pattern)
	if err != nil {
		return err
	}
	found := false
	for _, name := range names {
		st, err := root.Stat(name)
		switch {
		case err != nil:
			return err
		case !st.Mode().IsRegular():
			continue
		case st.Size() > keepalived.MaxFile:
			return fmt.Errorf("%s is larger than %d bytes", name, keepalived.MaxFile)
		}
		text, err := readStart(root.OpenFile, name, st.Size())
		if err != nil {
			return err
		}
		if found = true; !take(keepalived.Source{Name: filepath.Join(dir, name), Text: text}) {
			break
		}
	}
	if !found {
		return fmt.Errorf("no matching file in %s", dir)
	}
	return nil
}

// readStart reads at most size bytes of a file.
func readStart(open func(string, int, fs.FileMode) (*os.File, error), name string, size int64) ([]byte, error) {
	f, err := open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, size)
	n, err := io.ReadFull(f, b)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = nil
	}
	return b[:n], err
}

// changeable says who beside root can change a program, by the rules of keepalived: the owner and mode of the file and of each directory above it.
func changeable(path string) string {
	whole, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "" // not on this machine
	}
	for p := whole; ; p = filepath.Dir(p) {
		st, err := os.Lstat(p)
		if err != nil {
			return ""
		}
		sys, ok := st.Sys().(*syscall.Stat_t)
		sticky := st.IsDir() && st.Mode()&fs.ModeSticky != 0
		switch {
		case !ok:
			return ""
		case sys.Uid != 0:
			return fmt.Sprintf("%s is owned by user %d on this machine", p, sys.Uid)
		case !sticky && st.Mode().Perm()&0o002 != 0:
			return fmt.Sprintf("%s is world-writable on this machine", p)
		case !sticky && sys.Gid != 0 && st.Mode().Perm()&0o020 != 0:
			return fmt.Sprintf("group %d on this machine can write to %s", sys.Gid, p)
		}
		if p == "/" || p == "." {
			return ""
		}
	}
}
