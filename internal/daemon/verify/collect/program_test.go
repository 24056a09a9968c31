package collect

import (
	"cmp"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// elfImage is a minimal dynamically linked program. Its section headers come last, and are not part of a segment.
type elfImage struct {
	Header                  elf.Header64
	Segments                [2]elf.Prog64
	_                       [80]byte
	Loader, Names, Path, ID [256]byte // at the offsets 256, 512, 768 and 1024
	Dynamic                 elf.Dyn64
	Sections                [5]elf.Section64
}

const sectionsAt = 1296

func elfProgram(loader, runPath string) []byte {
	const table = uint32(elf.SHT_STRTAB)
	e := elfImage{
		Header: elf.Header64{Ident: [16]byte{0x7f, 'E', 'L', 'F', 2, 1, 1}, Machine: uint16(elf.EM_X86_64), Version: 1,
			Phoff: 64, Phentsize: 56, Phnum: 2, Shoff: sectionsAt, Shentsize: 64, Shnum: 5, Shstrndx: 1},
		Segments: [2]elf.Prog64{{Type: uint32(elf.PT_INTERP), Off: 256, Filesz: 256}, {Type: uint32(elf.PT_LOAD), Filesz: sectionsAt}},
		Dynamic:  elf.Dyn64{Tag: int64(elf.DT_RUNPATH)},
		Sections: [5]elf.Section64{{}, {Type: table, Off: 512, Size: 256}, {Name: 1, Type: table, Off: 768, Size: 256},
			{Name: 9, Type: uint32(elf.SHT_NOTE), Off: 1024, Size: 24}, {Type: uint32(elf.SHT_DYNAMIC), Off: 1280, Size: 16, Link: 2}}}
	copy(e.Loader[:], loader)
	copy(e.Names[:], "\x00.dynstr\x00.note.gnu.build-id")
	copy(e.Path[:], runPath)
	copy(e.ID[18:], "\x01\x02\x03\x04\x05\x06")
	out, _ := binary.Append(nil, binary.LittleEndian, e) // the type has a fixed size
	return out
}

var emulators = []string{"/proc/sys/fs/binfmt_misc/register", "/proc/sys/fs/binfmt_misc/status", "/proc/sys/fs/binfmt_misc/qemu"}

// programFacts collects the facts of a process, which starts @/app unless it has a command.
func (n *node) programFacts(p cluster.ProcessSpec) verify.Program {
	if p.Start == nil {
		p.Start = []string{n.Root + "/app"}
	}
	n.UnitCommand = func(string) []string { return p.Start }
	return n.program(n.files.Context(), n.sv, &p)
}

func TestWhatKeepsACompiledProgramFromStartingIsFound(t *testing.T) {
	const arm = "/proc/sys/kernel/arch=aarch64"
	notFound := verify.Exit{Output: "libc.so => /lib\nlibq.so => not found"}
	for _, c := range []struct {
		want, loader, runPath string
		files                 []string
		size                  int
		exit                  verify.Exit
	}{
		{want: "Build=010203040506 | Format= | Libraries= | Interpreter=", runPath: "$ORIGIN:/opt"},
		{want: "Format~built for EM_X86_64", files: []string{arm}},
		{want: "Format?may emulate it", files: append([]string{arm}, emulators...)},
		{want: "Format~is truncated | Libraries?cannot parse", size: 20},
		{want: "Format~is truncated", size: sectionsAt - 1},
		{want: "Format?cannot parse", size: sectionsAt},
		{want: "Libraries~needs the dynamic loader @/missing", loader: "@/missing"},
		{want: "Libraries?from a volume", runPath: "@/vol/lib"},
		{want: "Libraries=libq.so => not found", exit: notFound},
		{want: "Libraries?ld.so.conf names", exit: notFound, files: []string{"/etc/ld.so.conf=@/vol/lib"}},
		{want: "Libraries?--list failed: usage", exit: verify.Exit{Code: 1, Output: "usage"}},
	} {
		n := nodeWith(t, append([]string{"/ld.so", "/proc/sys/kernel/arch=x86_64"}, c.files...)...)
		content := elfProgram(n.expand(cmp.Or(c.loader, "@/ld.so")), n.expand(c.runPath))
		n.files.executable("app", string(content[:cmp.Or(c.size, len(content))]))
		n.exit = c.exit
		n.want(n.programFacts(cluster.ProcessSpec{User: "7", Env: map[string]string{"LD_LIBRARY_PATH": "/own"}}), c.want)
		for _, cmd := range n.ran {
			if cmd.User != "7" || !slices.Contains(cmd.Env, "LD_LIBRARY_PATH=/own") {
				t.Errorf("the loader runs as %+v", cmd)
			}
		}
	}
}

func TestWhatKeepsAScriptFromStartingIsFound(t *testing.T) {
	for _, c := range [][]string{
		{"Format?no such file | Access?no such file | EnvFile=@/env does not exist"},
		{"Format?is in a volume | EnvFile?not a regular", "/app->vol/app", "/env/"},
		{"Interpreter= | Format= | Writable= | EnvFile=", "/app=#!@/sh -e", "/sh", "/env"},
		{"Interpreter~names no interpreter", "/app=#! "},
		{"Interpreter~is not installed", "/app=#!@/sh"},
		{"Interpreter?is relative", "/app=#!sh"},
		{"Interpreter?through PATH", "/app=#!@/env ruby", "/env"},
		{"Interpreter=", "/app=#!@/env ruby", "/env", "/usr/bin/ruby"},
		{"Format~neither an ELF | NoExec~noexec", "/app=MZ", "/proc/self/mountinfo=1 0 8:1 / / noexec - ext4 a rw"},
		append([]string{"Format?binfmt_misc", "/app=MZ"}, emulators...),
	} {
		n := nodeWith(t, c[1:]...)
		n.want(n.programFacts(cluster.ProcessSpec{EnvFile: n.Root + "/env"}), c[0])
	}
}

func TestAccessFollowsTheAccountOfTheProcess(t *testing.T) {
	n := nodeWith(t, "/app", "/private/work/")
	n.files.chmod("app", 0o750)
	n.files.chmod("private", 0o700)
	owner, group := os.Getuid(), os.Getgid()
	if owner == 0 && os.Chown(n.Root+"/app", 5, 6) == nil {
		owner, group = 5, 6
	}
	for want, p := range map[string]cluster.ProcessSpec{
		"Access= | WorkDir=":                 {Dir: "@/private/work"},
		"Access= | WorkDir?is in a volume":   {Dir: "@/vol", User: fmt.Sprint(owner)},
		"Access= | WorkDir~to @/private, ":   {Dir: "@/private/work", User: "4242", Groups: []string{fmt.Sprint(group)}},
		"Access~mode 0750 | WorkDir?no such": {Dir: "@/missing", User: "4242"},
		"Access?cannot find user bob":        {User: "bob"},
		"Access?has a capability":            {User: "4242", Capabilities: []string{"cap_dac_override"}},
		"Access?systemd starts the program":  {Systemd: "app.service"},
	} {
		p.Dir = n.expand(p.Dir)
		n.want(n.programFacts(p), want)
	}

	// The entries are those of the owner, the user 4242, the group, the mask and the others. See acl(5).
	acl, _ := binary.Append(nil, binary.LittleEndian, []uint32{2, 7<<16 | 1, 0, 5<<16 | 2, 4242, 4, 0, 5<<16 | 0x10, 0, 0x20, 0})
	if unix.Setxattr(n.Root+"/app", "system.posix_acl_access", acl, 0) == nil {
		n.want(n.programFacts(cluster.ProcessSpec{User: "4242"}), "Access?access control list")
	}
}
