package ssh

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// Manifest is what a file of ours says of itself.
type Manifest struct {
	Cargo
	Name    string // hanode, hanode-witness
	Arch    string // as Go calls it
	Version string // as the program says it; of one that was built for another kind of machine, as its package says it, or ""
	Size    int64
}

// debian are the names of architectures that are not Go's, nor uname's.
var debian = map[string]string{"i386": "386", "armhf": "arm", "ppc64el": "ppc64le"}

// Read finds out what a file is: a program of ours, or a package with one.
func Read(ctx context.Context, file string) (*Manifest, error) {
	s, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	m := &Manifest{Cargo: Cargo{File: file, Kind: "program"}, Size: s.Size()}
	var ask []string
	switch filepath.Ext(file) {
	case ".deb":
		m.Kind, ask = "dpkg", []string{"dpkg-deb", "-W", "--showformat=${Package} ${Architecture} ${Version}", file}
	case ".rpm":
		m.Kind, ask = "rpm", []string{"rpm", "-qp", "--nosignature", "--qf", "%{NAME} %{ARCH} %{VERSION}", file}
	default:
		return m, m.program(ctx, file)
	}
	out, err := exec.CommandContext(ctx, ask[0], ask[1:]...).Output()
	if err != nil {
		return nil, fmt.Errorf("%s cannot read %s: %w", ask[0], file, err)
	}
	w := strings.Fields(string(out))
	if len(w) != 3 || w[0] != Unit("node") && w[0] != Unit("witness") {
		return nil, fmt.Errorf("%s contains the package %q, not hanode or hanode-witness", file, out)
	}
	m.Name, m.Arch, m.Version = w[0], w[1], w[2]
	if a := debian[m.Arch]; a != "" {
		m.Arch = a
	}
	for arch := range arches {
		if Runs(m.Arch, arch) {
			m.Arch = arch
		}
	}
	if m.Arch == runtime.GOARCH {
		return m, m.packed(ctx)
	}
	return m, nil
}

// packed asks the program in a package for its version: it says more than that of the package.
func (m *Manifest) packed(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "hanode-package-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	unpack := `dpkg-deb --fsys-tarfile "$1" | tar -xO "./usr/bin/$2"`
	if m.Kind == "rpm" {
		unpack = `rpm2cpio "$1" | cpio -i --quiet --to-stdout "./usr/bin/$2"`
	}
	program := filepath.Join(dir, m.Name)
	if out, err := exec.CommandContext(ctx, "/bin/sh", "-c", unpack+` > "$3" && chmod 700 "$3"`, "sh", m.File, m.Name, program).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot unpack %s: %w: %s", m.File, err, bytes.TrimSpace(out))
	}
	m.Version = VersionOf(ctx, program)
	return nil
}

// program is run only if it is ours, and built for this kind of machine.
func (m *Manifest) program(ctx context.Context, file string) error {
	info, err := buildinfo.ReadFile(file)
	if err != nil || !strings.HasPrefix(info.Path, "github.com/hanode/hanode/") {
		return errors.Join(fmt.Errorf("%s is not a hanode binary", file), err)
	}
	for _, s := range info.Settings {
		if s.Key == "GOARCH" {
			m.Arch = s.Value
		}
	}
	if m.Arch == runtime.GOARCH {
		m.Version = VersionOf(ctx, file)
	}
	return ctx.Err() // or the missing version would be taken for another architecture
}

// VersionOf asks a program of ours for its version: "" if it does not say.
func VersionOf(ctx context.Context, path string) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "version", "--json")
	cmd.Env = append(os.Environ(), "HANODE_SOCKET="+os.DevNull) // no daemon is to answer
	out, err := cmd.Output()
	var v struct {
		Version string
		Command struct{ Version string }
	}
	if err != nil || json.Unmarshal(out, &v) != nil {
		return ""
	}
	return v.Version + v.Command.Version
}
