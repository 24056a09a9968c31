package collect

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const maxFile = 4 << 20

// open refuses anything but a regular file, because opening a FIFO or a device can block or have effects.
func open(path string) (*os.File, error) {
	if st, err := os.Stat(path); err != nil {
		return nil, err
	} else if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
}

func readFile(path string) (string, error) {
	f, err := open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(b) > maxFile {
		return "", fmt.Errorf("%s is larger than %s", path, human.Bytes(maxFile))
	}
	return string(b), err
}

func absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) }

// text returns the content of one of the system's files, without surrounding space.
func (c *collection) text(path string) (string, error) {
	text, err := readFile(c.Root + path)
	if absent(err) {
		return "", missingFile(path)
	}
	return strings.TrimSpace(text), err
}

type missingFile string

func (m missingFile) Error() string { return "the node has no " + string(m) }
func (missingFile) Unwrap() error   { return fs.ErrNotExist }

// optional is text for a file that need not exist.
func (c *collection) optional(path string) (string, error) {
	text, err := c.text(path)
	if absent(err) {
		return "", nil
	}
	return text, err
}

func (c *collection) number(path string) (int64, error) {
	text, err := c.text(path)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// glob returns the system's paths that match the patterns.
func (c *collection) glob(patterns ...string) (out []string) {
	for _, p := range patterns {
		found, _ := filepath.Glob(c.Root + p) // a malformed pattern matches nothing
		for _, path := range found {
			out = append(out, strings.TrimPrefix(path, c.Root))
		}
	}
	return out
}

func (c *collection) exists(path string) bool {
	_, err := os.Lstat(c.Root + path)
	return err == nil
}

// file is a configuration file without its comment lines.
type file struct {
	path  string
	lines []string
}

// files reads the regular files that match the patterns.
func (c *collection) files(patterns ...string) ([]file, error) {
	type result struct {
		files []file
		err   error
	}
	r := once(c, "files "+strings.Join(patterns, " "), func() (r result) {
		for _, path := range c.glob(patterns...) {
			if st, err := os.Stat(c.Root + path); err != nil || !st.Mode().IsRegular() {
				continue
			}
			text, err := c.text(path)
			r.files, r.err = append(r.files, file{path, codeLines(text)}), errors.Join(r.err, err)
		}
		return r
	})
	return r.files, r.err
}

func codeLines(text string) (out []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' && line[0] != ';' && !strings.HasPrefix(line, "//") {
			out = append(out, line)
		}
	}
	return out
}

// assignments reads KEY=VALUE lines. A later file overrides an earlier one.
func (c *collection) assignments(patterns ...string) (map[string]string, error) {
	all, err := c.files(patterns...)
	out := map[string]string{}
	for _, f := range all {
		for _, line := range f.lines {
			if key, value, ok := strings.Cut(line, "="); ok {
				out[strings.TrimSpace(key)] = unquote(value)
			}
		}
	}
	return out, err
}

func unquote(s string) string { return strings.Trim(strings.TrimSpace(s), `"'`) }

// digest compares files. It can confirm a guess at their content, so a report must not show the digest of a file with secrets.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(line[:min(len(line), 256)], ""))
}

func modeOf(path string) (uint32, error) {
	st, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return uint32(st.Mode().Perm()), nil
}

// mountOf finds the mount that holds a path, which must be free of symbolic links.
func (c *collection) mountOf(path string) (out verify.FileSystem, _ error) {
	info := once(c, "mountinfo", func() verify.Fact[string] { return verify.Of(c.text("/proc/self/mountinfo")) })
	if !info.Known {
		return out, errors.New(info.Why)
	}
	protects := map[int]bool{}
	for _, m := range mounts.Parse(info.Value) {
		protects[m.ID] = m.Protects
	}
	for line := range strings.Lines(info.Value) {
		for _, m := range mounts.Parse(line) {
			if f := strings.Fields(line); len(f) > 6 && !protects[m.ID] && (m.Point == "/" || verify.Within(m.Point, path)) && len(m.Point) >= len(out.Point) {
				out = verify.FileSystem{Point: m.Point, Type: m.Type, Device: m.Dev}
				for option := range strings.SplitSeq(f[5]+","+f[len(f)-1], ",") {
					if len(option) < 32 || strings.HasPrefix(option, "context=") { // other long ones are paths
						out.Options = append(out.Options, option)
					}
				}
			}
		}
	}
	if out.Point == "" {
		return out, fmt.Errorf("no mount contains %s", path)
	}
	return out, nil
}

// labelOf returns the SELinux label with which a volume is mounted, or "".
func (c *collection) labelOf(path string) (string, error) {
	mount, err := c.mountOf(path)
	if err != nil || mount.Point != path {
		return "", cmp.Or(err, fmt.Errorf("%s is not mounted", path))
	}
	for _, option := range mount.Options {
		if label, ok := strings.CutPrefix(option, "context="); ok {
			return strings.Trim(label, `"`), nil
		}
	}
	return "", nil
}

func (c *collection) fileSystem(path string) (verify.FileSystem, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return verify.FileSystem{}, err
	}
	var st unix.Statfs_t
	if err := c.Statfs(path, &st); err != nil {
		return verify.FileSystem{}, fmt.Errorf("statfs %s: %w", path, err)
	}
	out, err := c.mountOf(path)
	out.Free, out.Size = int64(st.Bavail)*int64(st.Bsize), int64(st.Blocks)*int64(st.Bsize)
	out.FreeInodes, out.Inodes = int64(st.Ffree), int64(st.Files)
	out.NoJournal = mounts.Ext4LacksJournal(c.Root, out.Device)
	return out, err
}
