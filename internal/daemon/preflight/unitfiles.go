package preflight

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// unitPath is the search path of the system manager, in order of precedence (systemd.unit(5)).
var unitPath = []string{"/etc/systemd/system.control", "/run/systemd/system.control", "/run/systemd/transient", "/run/systemd/generator.early",
	"/etc/systemd/system", "/etc/systemd/system.attached", "/run/systemd/system", "/run/systemd/system.attached", "/run/systemd/generator",
	"/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system", "/run/systemd/generator.late"}

var serviceName = lazyregexp.New(`^[A-Za-z0-9:_.\\-][A-Za-z0-9:_.@\\-]{0,239}\.service$`)

// readLimited reads a regular file of at most limit bytes. /dev/null, with which systemd masks a file, is empty.
func readLimited(path string, limit int) ([]byte, error) {
	if resolved(path) == os.DevNull {
		return nil, nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // opening a FIFO must not block
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", path)
	case st.Size() > int64(limit):
		return nil, fmt.Errorf("%s is too large: the limit for a unit with its drop-ins, or for its environment files, is %s", path, human.Bytes(spec.MaxUnitBytes))
	}
	return io.ReadAll(io.LimitReader(f, int64(limit)+1))
}

// templateOf is "a@.service" for "a@b.service", and name itself for a unit that is not an instance.
func templateOf(name string) string {
	if prefix, _, ok := strings.Cut(name, "@"); ok {
		return prefix + "@.service"
	}
	return name
}

// instantiate gives a template the instance of another name.
func instantiate(template, like string) string {
	prefix, isTemplate := strings.CutSuffix(template, "@.service")
	if _, instance, ok := strings.Cut(like, "@"); ok && isTemplate {
		return prefix + "@" + instance
	}
	return template
}

// fragment finds the unit file of a name. It follows aliases, and returns the unit's primary name.
func (m machine) fragment(name string) (primary, path string) {
	for range 8 { // aliases of aliases
		path = ""
		for _, n := range []string{name, templateOf(name)} {
			for _, dir := range m.units {
				if _, err := os.Lstat(filepath.Join(dir, n)); err == nil && path == "" {
					path = filepath.Join(dir, n)
				}
			}
		}
		target, err := os.Readlink(path)
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		// A link to a file outside the search path is a linked unit, which keeps its own name.
		next := instantiate(filepath.Base(target), name)
		if err != nil || next == name || !serviceName.MatchString(next) || !slices.Contains(m.units, filepath.Dir(target)) {
			break
		}
		name = next
	}
	return name, path
}

// unitLinks are the symbolic links in the search path. Any of them can be an alias of a unit.
type unitLinks struct {
	names   []string
	primary map[string]string // by alias, as far as it has been looked up
}

func (m machine) readLinks() *unitLinks {
	links := &unitLinks{primary: map[string]string{}}
	for _, dir := range m.units {
		entries, _ := os.ReadDir(dir) // most of the directories do not exist
		for _, e := range entries {
			if e.Type()&fs.ModeSymlink != 0 && strings.HasSuffix(e.Name(), ".service") {
				links.names = append(links.names, e.Name())
			}
		}
	}
	return links
}

// namesOf returns the primary name of a unit, followed by its aliases.
func (m machine) namesOf(primary string) []string {
	names, links := []string{primary}, m.links
	if links == nil {
		links = m.readLinks()
	}
	for _, link := range links.names {
		alias := instantiate(link, primary)
		of, known := links.primary[alias]
		if !known && serviceName.MatchString(alias) {
			of, _ = m.fragment(alias)
			links.primary[alias] = of
		}
		if of == primary && !slices.Contains(names, alias) {
			names = append(names, alias)
		}
	}
	return names
}

// dropInDirs lists the directories with drop-ins of a unit, in order of precedence: those of its name, template and name prefixes,
// the same for its aliases, and service.d.
func (m machine) dropInDirs(primary string) (dirs []string) {
	for _, name := range m.namesOf(primary) {
		related := []string{name, templateOf(name)}
		prefix, _, templated := strings.Cut(strings.TrimSuffix(name, ".service"), "@")
		for i := len(prefix) - 1; i > 0; i-- {
			if prefix[i] != '-' {
				continue
			}
			related = append(related, prefix[:i+1]+".service")
			if template := prefix[:i+1] + "@.service"; templated {
				related = append(related, instantiate(template, name), template)
			}
		}
		for _, dir := range m.units {
			for _, r := range slices.Compact(slices.Clone(related)) {
				dirs = append(dirs, filepath.Join(dir, r+".d"))
			}
		}
	}
	for _, dir := range m.units {
		dirs = append(dirs, filepath.Join(dir, "service.d"))
	}
	return dirs
}

// files returns the primary name of a unit, its file and its drop-ins, in the order in which they apply. A drop-in that cannot be
// read is an error, because it may set the user.
func (m machine) files(name string) (string, []spec.UnitFile, error) {
	name, path := m.fragment(name)
	if path == "" {
		return "", nil, api.Errorf(api.CodeNotFound, "there is no unit %s on this machine (see systemctl list-unit-files --type service)", name)
	}
	dropIns := map[string]string{} // the first file of a name hides the others
	for _, dir := range m.dropInDirs(name) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.ENAMETOOLONG) {
			return "", nil, fmt.Errorf("cannot read the drop-ins of %s: %w", name, err)
		}
		for _, e := range entries {
			if n := e.Name(); strings.HasSuffix(n, ".conf") && n[0] != '.' && dropIns[n] == "" {
				dropIns[n] = filepath.Join(dir, n)
			}
		}
	}
	paths := []string{path}
	for _, base := range slices.Sorted(maps.Keys(dropIns)) {
		paths = append(paths, dropIns[base])
	}
	var out []spec.UnitFile
	left := spec.MaxUnitBytes
	for _, p := range paths {
		b, err := readLimited(p, left)
		if err != nil {
			return "", nil, fmt.Errorf("cannot read unit %s: %w", name, err)
		}
		if p == path && len(b) == 0 {
			return "", nil, fmt.Errorf("%s is masked by %s. Run: systemctl unmask %s", name, p, name)
		}
		out, left = append(out, spec.UnitFile{Path: p, Text: string(b)}), left-len(b)
	}
	return name, out, nil
}

// text is the contents of files.
func (m machine) text(name string) ([]string, error) {
	_, files, err := m.files(name)
	var out []string
	for _, f := range files {
		out = append(out, f.Text)
	}
	return out, err
}

var thisHost = spec.UnitHost{
	ReadFile:  func(path string) ([]byte, error) { return readLimited(path, spec.MaxUnitBytes) },
	IsProgram: func(path string) bool { return executable(path, "") == nil },
	PrimaryGroup: func(name string) string {
		u, err := user.Lookup(name)
		if err != nil {
			return ""
		}
		if g, err := user.LookupGroupId(u.Gid); err == nil {
			return g.Name
		}
		return u.Gid
	},
}

func (m machine) convert(name string, host spec.UnitHost) (*spec.UnitConversion, error) {
	if !strings.HasSuffix(name, ".service") {
		name += ".service"
	}
	if !serviceName.MatchString(name) {
		return nil, api.Errorf(api.CodeUsage, "%q is not the name of a service unit. Give a name such as nginx or postgresql@15-main, not a path", name)
	}
	name, files, err := m.files(name)
	if err != nil {
		return nil, err
	}
	return spec.ConvertUnit(name, files, host)
}

// ConvertUnit writes the service block for a systemd unit of this machine.
func ConvertUnit(name string) (*spec.UnitConversion, error) {
	return thisMachine.convert(name, thisHost)
}

// FromUnit writes the service block that starts the program of a unit without systemd, and so without the unit's sandbox. It is for
// trial runs, which have no systemd.
func FromUnit(name string) (string, error) {
	host := thisHost
	host.InheritLimits = true
	c, err := thisMachine.convert(name, host)
	if err != nil {
		return "", err
	}
	if c.Direct == "" {
		return "", fmt.Errorf("%s cannot run without systemd. For the reason, run: hanode spec from-unit %[1]s", name)
	}
	return c.Direct, nil
}
