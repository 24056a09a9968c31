package main

import (
	"bytes"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// importMachine answers the converter's questions about this machine. Each answer is looked up once.
func importMachine(scriptUser string) convert.Machine {
	scripts := &scriptFinder{read: map[string]*convert.Script{}}
	find := remembered(scripts.find)
	return convert.Machine{
		Changeable: remembered(changeable),
		Script:     func(conf, path string) *convert.Script { return find([2]string{filepath.Dir(conf), path}) },
		User:       remembered(localUser),
		ScriptUser: scriptUser,
	}
}

func remembered[K comparable, V any](f func(K) V) func(K) V {
	known := map[K]V{}
	return func(k K) V {
		v, ok := known[k]
		if !ok {
			v = f(k)
			known[k] = v
		}
		return v
	}
}

func localUser(name string) *convert.User {
	u, err := user.Lookup(name)
	if err != nil {
		return nil
	}
	groupName := func(gid string) string {
		if g, err := user.LookupGroupId(gid); err == nil {
			return g.Name
		}
		return gid
	}
	out := &convert.User{Group: groupName(u.Gid)}
	gids, _ := u.GroupIds()
	for _, gid := range gids {
		if gid != u.Gid {
			out.Others = append(out.Others, groupName(gid))
		}
	}
	return out
}

// scriptFinder reads at most convert.MaxScripts files of convert.MaxScript bytes each.
type scriptFinder struct {
	read map[string]*convert.Script // by the path at which it was found
}

// find looks for a script, given the directory of the configuration file and the script's path on its node. A copy of
// /etc/keepalived comes first, because it belongs to that node; then the path itself; then a file of that name in the directory.
func (f *scriptFinder) find(dirAndPath [2]string) *convert.Script {
	dir, path := dirAndPath[0], filepath.Clean(dirAndPath[1])
	places := []string{path, filepath.Join(dir, filepath.Base(path))}
	if rel, inside := strings.CutPrefix(path, "/etc/keepalived/"); inside {
		places = append([]string{filepath.Join(dir, rel)}, places...)
	}
	installed, _ := os.Stat(path)
	for _, place := range places {
		if st, err := os.Stat(place); err == nil && st.Mode().IsRegular() {
			s := *f.load(place, st.Size())
			s.Installed, s.Executable = installed != nil && os.SameFile(st, installed), st.Mode()&0o111 != 0
			return &s
		}
	}
	return nil
}

// load reads no more than the size that stat reported, so it reads nothing from the files of /proc.
func (f *scriptFinder) load(path string, size int64) *convert.Script {
	if s := f.read[path]; s != nil {
		return s
	}
	s := &convert.Script{Path: path}
	if len(f.read) == convert.MaxScripts {
		s.Unread = fmt.Sprintf("one import examines at most %d files", convert.MaxScripts)
		return s
	}
	f.read[path] = s
	head, err := readStart(os.OpenFile, path, min(size, 4))
	switch {
	case bytes.Equal(head, []byte("\x7fELF")):
		s.Binary = true
	case err == nil && size > convert.MaxScript:
		s.Unread = fmt.Sprintf("it is larger than %d bytes", convert.MaxScript)
	case err == nil:
		s.Text, err = readStart(os.OpenFile, path, size)
	}
	if err != nil {
		s.Unread = err.Error()
	}
	return s
}
