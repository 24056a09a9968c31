package collect

import (
	"bytes"
	"cmp"
	"context"
	"debug/elf"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func (c *collection) program(ctx context.Context, sv *cluster.ServiceSpec, p *cluster.ProcessSpec) verify.Program {
	out := verify.Program{Process: p.Name, EnvFile: verify.Known(""), EnvDigest: verify.Known("")}
	argv := cluster.Program(p.Start)
	if p.Systemd != "" {
		c.dependsOn(sv, c.Root+"/run/systemd/generator/") // each daemon-reload recreates it
		argv = cluster.Program(c.UnitCommand(p.Systemd))
	}
	if p.OCF != "" {
		out.Agent = c.agent(ctx, sv, p)
	}
	c.dependsOn(sv, p.EnvFile)
	if p.EnvFile != "" {
		text, err := readFile(c.stored(c.resolve(p.EnvFile)))
		if out.EnvDigest = verify.Of(digest(text), err); absent(err) && c.volumeOf(c.resolve(p.EnvFile)) == nil {
			out.EnvFile = verify.Known(p.EnvFile + " does not exist")
		} else if err != nil {
			out.EnvFile = verify.Of("", err)
		}
	}
	if len(argv) == 0 {
		out.Build.Why = "the program of process " + p.Name + " is unknown"
		return out
	}
	if kind := verify.AppOf(argv); kind != "" {
		out.App = (&app{collection: c, ctx: ctx, service: sv, process: p, argv: argv}).collect(kind)
		if kind == verify.Podman {
			out.Argv = podmanOptions(argv)
		}
	}
	c.dependsOn(sv, argv[0])
	path := c.resolve(argv[0])
	for _, dir := range []string{filepath.Dir(path), c.resolve(p.Dir)} {
		for ; dir != "/"; dir = filepath.Dir(dir) {
			c.dependsOn(sv, dir)
		}
	}
	b := once(c, "executable "+path, func() executable { return c.executable(path) })
	c.dependsOn(sv, b.shebang...)
	out.Build, out.Format, out.Interpreter = b.build, b.format, b.interpreter
	// The program of a unit may belong to the unit's user, and it names its own loader, which would run as root here.
	if b.err != nil || p.Systemd != "" {
		unknown := verify.Of("", cmp.Or(b.err, errors.New("systemd starts the program")))
		out.Libraries, out.NoExec, out.Access, out.WorkDir, out.Writable = unknown, unknown, unknown, unknown, unknown
		return out
	}
	out.Libraries = verify.Of(c.libraries(ctx, sv, path, b, p))
	mount, err := c.mountOf(path)
	if out.NoExec = verify.Of("", err); slices.Contains(mount.Options, "noexec") {
		out.NoExec.Value = fmt.Sprintf("%s is on %s, which is mounted with noexec", path, mount.Point)
	}
	mode, err := modeOf(path)
	if out.Writable = verify.Of("", err); mode&0o002 != 0 {
		out.Writable.Value = fmt.Sprintf("%s has mode %04o, so any user can replace it", path, mode)
	}
	as, err := c.accountOf(p)
	if out.Access, out.WorkDir = verify.Of("", err), verify.Of("", err); err == nil {
		out.Access = verify.Of(as.denied(path, mayExecute))
		if dir := c.resolve(p.Dir); c.volumeOf(dir) == nil {
			out.WorkDir = verify.Of(as.denied(dir, mayExecute))
		} else {
			out.WorkDir = verify.Fact[string]{Why: "the working directory is in a volume"}
		}
	}
	return out
}

// podmanOptions keeps the arguments that checks read. The others may contain secrets.
func podmanOptions(argv []string) (out []string) {
	for i, arg := range argv {
		option, _, _ := strings.Cut(arg, "=")
		if slices.Contains([]string{"run", "--name", "--replace", "--pull"}, option) || i > 0 && argv[i-1] == "--pull" {
			out = append(out, arg)
		}
	}
	return out
}

// executable is what an executable file says about itself.
type executable struct {
	err                        error
	build, format, interpreter verify.Fact[string]
	loader                     string // the dynamic loader
	searchPath                 []string
	shebang                    []string // the words after #!
}

var machines = map[string][]elf.Machine{"amd64": {elf.EM_X86_64, elf.EM_386}, "arm64": {elf.EM_AARCH64, elf.EM_ARM}}

func (c *collection) executable(path string) (b executable) {
	var f *os.File
	if c.volumeOf(path) != nil {
		b.err = fmt.Errorf("%s is in a volume", path)
	} else {
		f, b.err = open(path)
	}
	b.build, b.format, b.interpreter = verify.Of("", b.err), verify.Of("", b.err), verify.Of("", b.err)
	if b.err != nil {
		return b
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := f.ReadAt(head, 0) // a short file is judged by what it has
	emulated := len(c.glob("/proc/sys/fs/binfmt_misc/*")) > 2
	switch line, _, _ := strings.Cut(string(head[:n]), "\n"); {
	case strings.HasPrefix(line, "#!"):
		b.interpreter, b.shebang = verify.Of(c.missingInterpreter(path, line[2:])), strings.Fields(line[2:])
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		b.readELF(f, path, c, emulated)
	case n > 0 && emulated:
		b.format = verify.Of("", fmt.Errorf("%s may be run through binfmt_misc", path))
	default:
		b.format.Value = path + " is neither an ELF executable nor a script with a #! line"
	}
	if b.build.Value == "" {
		b.build = verify.Of(sample(f))
	}
	return b
}

func (b *executable) readELF(f *os.File, path string, c *collection, emulated bool) {
	e, err := elf.NewFile(f)
	if err != nil {
		// The kernel needs only the program headers, so it may still run a file whose section headers are damaged.
		b.err = fmt.Errorf("cannot parse %s: %w", path, err)
		b.format = verify.Of("", b.err)
		if truncated(f) {
			b.format = verify.Known(path + " is truncated")
		}
		return
	}
	if arch, _ := c.arch(); machines[arch] != nil && !slices.Contains(machines[arch], e.Machine) {
		if b.format.Value = fmt.Sprintf("%s was built for %s, but the node is %s", path, e.Machine, arch); emulated {
			b.format = verify.Fact[string]{Why: b.format.Value + "; binfmt_misc may emulate it"}
		}
	}
	for _, p := range e.Progs {
		if p.Type == elf.PT_INTERP {
			name, _ := io.ReadAll(io.LimitReader(p.Open(), unix.PathMax)) // a short name is reported as a missing loader
			b.loader = strings.TrimRight(string(name), "\x00")
		}
	}
	for _, name := range []string{".note.gnu.build-id", ".note.go.buildid"} {
		if s := e.Section(name); s != nil && s.Size < 1024 {
			if note, err := s.Data(); err == nil && len(note) >= 24 {
				b.build = verify.Known(cmp.Or(b.build.Value, hex.EncodeToString(note[len(note)-6:])))
			}
		}
	}
	if s := e.Section(".dynstr"); s != nil && s.Size <= maxFile {
		for _, tag := range []elf.DynTag{elf.DT_RPATH, elf.DT_RUNPATH} {
			dirs, _ := e.DynString(tag) // a static program has none
			b.searchPath = append(b.searchPath, dirs...)
		}
	}
}

// truncated reports whether a 64-bit ELF file is too short for its headers or for one of its segments.
func truncated(f *os.File) bool {
	st, err := f.Stat()
	if err != nil {
		return false
	}
	var h elf.Header64
	if readLittleEndian(f, 0, &h) != nil {
		return true
	}
	if elf.Class(h.Ident[elf.EI_CLASS]) != elf.ELFCLASS64 || elf.Data(h.Ident[elf.EI_DATA]) != elf.ELFDATA2LSB {
		return false
	}
	for i := range int64(h.Phnum) {
		var p elf.Prog64
		if readLittleEndian(f, int64(h.Phoff)+i*int64(h.Phentsize), &p) != nil || elf.ProgType(p.Type) == elf.PT_LOAD && p.Off+p.Filesz > uint64(st.Size()) {
			return true
		}
	}
	return false
}

func readLittleEndian(f *os.File, at int64, into any) error {
	return binary.Read(io.NewSectionReader(f, at, 1024), binary.LittleEndian, into)
}

// sample identifies a file without a build ID by its size and its first MiB, which bounds the CPU time.
func sample(f *os.File) (string, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	head, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
	return digest(strconv.FormatInt(size, 10) + string(head)), err
}

func (c *collection) missingInterpreter(script, line string) (string, error) {
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' }) // the kernel keeps a carriage return
	if len(words) == 0 {
		return script + " names no interpreter", nil
	}
	if c.volumeOf(c.resolve(words[0])) != nil || !filepath.IsAbs(words[0]) {
		return "", fmt.Errorf("the interpreter of %s is relative, or in a volume", script)
	}
	if err := c.Env.Executable(words[0], ""); err != nil {
		return fmt.Sprintf("%s needs the interpreter %q, which is not installed", script, words[0]), nil
	}
	if filepath.Base(words[0]) == "env" && len(words) == 2 && c.tool(words[1]) == "" {
		return "", fmt.Errorf("%s finds %s through PATH, and it is not in the standard directories", script, words[1])
	}
	return "", nil
}

// tool finds a program in the standard directories.
func (c *collection) tool(name string) string {
	for _, dir := range []string{"/usr/local/sbin/", "/usr/local/bin/", "/usr/sbin/", "/usr/bin/", "/sbin/", "/bin/"} {
		if c.Env.Executable(c.Root+dir+name, "") == nil {
			return c.Root + dir + name
		}
	}
	return ""
}

// libraries asks the program's dynamic loader, as ldd does, with the account of the process.
func (c *collection) libraries(ctx context.Context, sv *cluster.ServiceSpec, path string, b executable, p *cluster.ProcessSpec) (string, error) {
	if b.loader == "" {
		return "", nil
	}
	search := p.Env["LD_LIBRARY_PATH"]
	for dir := range strings.SplitSeq(strings.Join(append(slices.Clone(b.searchPath), search, b.loader), ":"), ":") {
		if dir != "" && (c.volumeOf(c.resolve(dir)) != nil || !filepath.IsAbs(dir) && !strings.HasPrefix(dir, "$")) {
			return "", fmt.Errorf("%s loads libraries from a volume or from a relative path", path)
		}
	}
	if _, err := os.Stat(b.loader); absent(err) {
		return fmt.Sprintf("%s needs the dynamic loader %s, which is not installed", path, b.loader), nil
	}
	cmd := Command{Argv: []string{b.loader, "--list", path}, Env: []string{"LC_ALL=C"}, Account: cluster.Account{User: p.User, Group: p.Group}, Groups: p.Groups}
	if search != "" {
		cmd.Env = append(cmd.Env, "LD_LIBRARY_PATH="+search)
	}
	listed := once(c, fmt.Sprint("libraries ", cmd), func() verify.Fact[verify.Exit] { return verify.Of(c.run(ctx, commandTime, cmd)) })
	if !listed.Known {
		return "", errors.New(listed.Why)
	}
	exit := listed.Value
	c.dependsOn(sv, strings.Fields(exit.Output)...)
	for line := range strings.Lines(exit.Output) {
		// glibc exits with 0 after "version `GLIBC_2.38' not found".
		if strings.Contains(line, "not found") && !strings.Contains(line, "weak version") || exit.Code != 0 && strings.Contains(line, "shared librar") {
			if c.loaderSearchesVolume() {
				return "", fmt.Errorf("%s may load libraries from a volume that ld.so.conf names", path)
			}
			return firstLine(line), nil
		}
	}
	if exit.Code != 0 {
		return "", fmt.Errorf("%s --list failed: %s", b.loader, firstLine(exit.Output))
	}
	return "", nil
}

func (c *collection) loaderSearchesVolume() bool {
	all, _ := c.files("/etc/ld.so.conf", "/etc/ld.so.conf.d/*.conf") // a file that cannot be read names no volume
	return slices.ContainsFunc(all, func(f file) bool {
		return slices.ContainsFunc(f.lines, func(dir string) bool { return filepath.IsAbs(dir) && c.volumeOf(c.resolve(dir)) != nil })
	})
}

// account is the identity with which a process opens files.
type account struct {
	name string
	uid  uint32
	gids []uint32
}

const (
	mayRead    = 4
	mayExecute = 1
)

func (c *collection) accountOf(p *cluster.ProcessSpec) (account, error) {
	if p.User == "" || p.User == "root" {
		return account{name: "root"}, nil
	}
	if slices.ContainsFunc(p.Capabilities, func(name string) bool { return strings.Contains(strings.ToUpper(name), "DAC_") }) {
		return account{}, errors.New("the process has a capability that overrides file permissions")
	}
	uid, gid, err := c.Env.LookupUser(p.User)
	if err != nil {
		return account{}, fmt.Errorf("cannot find user %s: %w", p.User, err)
	}
	a := account{p.User, uid, []uint32{gid}}
	for _, name := range append([]string{p.Group}, p.Groups...) {
		if gid, err := c.Env.LookupGroup(name); name != "" && err == nil {
			a.gids = append(a.gids, gid)
		}
	}
	ids, _ := (&user.User{Username: p.User, Gid: fmt.Sprint(gid)}).GroupIds() // without /etc/group, it has no further groups
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			a.gids = append(a.gids, uint32(n))
		}
	}
	return a, nil
}

// denied explains why the account may not use a path, or returns "".
func (a account) denied(path string, want uint32) (string, error) {
	for at := path; a.uid != 0; at, want = filepath.Dir(at), mayExecute {
		var st unix.Stat_t
		if err := unix.Stat(at, &st); err != nil {
			return "", fmt.Errorf("%s: %w", at, err)
		}
		bits := st.Mode
		if st.Uid == a.uid {
			bits >>= 6
		} else if slices.Contains(a.gids, st.Gid) {
			bits >>= 3
		}
		if bits&want == 0 {
			if n, _ := unix.Getxattr(at, "system.posix_acl_access", nil); n > 0 {
				return "", fmt.Errorf("%s has an access control list", at)
			}
			return fmt.Sprintf("user %s has no access to %s, which has mode %04o and owner %d:%d", a.name, at, st.Mode&0o777, st.Uid, st.Gid), nil
		}
		if at == filepath.Dir(at) {
			break
		}
	}
	return "", nil
}
