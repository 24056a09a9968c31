package machine

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

const sourceRoot = "../../.."

// downloadPackages copies the root $1 to $2, and fills apt's cache there so that the remaining arguments can be installed without a network.
const downloadPackages = `set -e
base=$1 root=$2; shift 2
cp -a --reflink=auto "$base" "$root"
export LC_ALL=C.UTF-8 TMPDIR=/tmp
echo 'APT::Install-Recommends "false";' >"$root/etc/apt/apt.conf.d/no-recommends"
chroot "$root" apt-get -qq -o Acquire::Languages=none update
chroot "$root" apt-get -qq --download-only install "$@"`

// shop is the machines a, b and w with the manual's addresses, and an operator who types the manual's commands.
type shop struct {
	t       *testing.T
	a, b, w *Machine
	on      map[string]*Machine
}

func newShop(t *testing.T) *shop {
	ms := create(t, Bookworm, nil, "a", "b", "w")
	base := ms[0].base
	withCache := cached(t, Bookworm, []string{filepath.Base(base), "download nginx postgresql"}, func(dir string) []string {
		return []string{"sh", "-c", downloadPackages, "sh", base, dir, "nginx", "postgresql"}
	})
	s := &shop{t: t, a: ms[0], b: ms[1], w: ms[2], on: map[string]*Machine{}}
	for _, m := range ms {
		m.base, s.on[m.Name] = withCache, m
	}
	bootAll(t, ms)
	for _, m := range ms {
		s.configure(m)
	}
	s.a.Sh("ssh-keygen -y -f /root/.ssh/id_ecdsa > /root/.ssh/id_ecdsa.pub")
	return s
}

func (s *shop) configure(m *Machine) {
	m.Sh(fmt.Sprintf("ip address add 10.0.0.%d/24 dev eth0", 11+m.number))
}

// reinstall gives a machine that is off an empty disk and a new host key.
func (s *shop) reinstall(m *Machine) {
	login := key{private: s.a.Sh("cat /root/.ssh/id_ecdsa"), public: s.a.Sh("cat /root/.ssh/authorized_keys")}
	m.dir = s.t.TempDir()
	m.furnish(s.a.Sh("cat /etc/hosts"), login)
	m.Boot()
	s.configure(m)
}

// section returns the text below a heading of a page, up to the next heading of that level.
func section(t *testing.T, page, heading string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(sourceRoot, page))
	_, rest, found := strings.Cut(string(text), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q (%v)", page, heading, err)
	}
	rest, _, _ = strings.Cut(rest, "\n## ")
	return rest
}

var (
	promptLine = regexp.MustCompile(`(?m)^ {4,}((?:[abw]# )+) (.*)$`)
	question   = regexp.MustCompile(`(?:\[y/N\]|Type "([^"]*)" to continue:) $`)
)

// commands returns the lines of a text that begin with prompts, as in "a# b#  hanode status".
func commands(text string) []string { return promptLine.FindAllString(text, -1) }

// follow types lines with prompts. Each must succeed. It returns all output.
func (s *shop) follow(lines ...string) (all string) {
	s.t.Helper()
	for _, line := range lines {
		parts := promptLine.FindStringSubmatch("    " + line)
		for _, prompt := range strings.Fields(parts[1]) {
			m := s.on[prompt[:1]]
			began := time.Now()
			out, err := atTerminal(m, parts[2])
			s.t.Logf("%s %s (%.1f s)\n%s", prompt, parts[2], time.Since(began).Seconds(), out)
			if strings.HasPrefix(parts[2], "systemctl poweroff") { // the shutdown may end the terminal
				m.Off(time.Minute)
			} else if err != nil {
				s.t.Fatalf("%s %s: %v", prompt, parts[2], err)
			}
			all += out
		}
	}
	return all
}

// atTerminal runs a line on a pseudo-terminal, and confirms every question.
func atTerminal(m *Machine, line string) (string, error) {
	cmd := m.Command("script", "--quiet", "--return", "--command", "cd; export DEBIAN_FRONTEND=noninteractive PAGER=cat\n"+line, "/dev/null")
	keyboard, err := cmd.StdinPipe()
	if err != nil {
		return "", err
	}
	var screen strings.Builder
	cmd.Stdout = &screenWriter{func(b []byte) {
		screen.Write(b)
		if q := question.FindStringSubmatch(screen.String()); q != nil && q[1] != "" {
			fmt.Fprintln(keyboard, q[1])
		} else if q != nil {
			fmt.Fprintln(keyboard, "y")
		}
	}}
	cmd.Stderr, cmd.WaitDelay = cmd.Stdout, time.Second
	if err := cmd.Start(); err != nil {
		return "", err
	}
	defer time.AfterFunc(2*runLimit, func() { cmd.Process.Kill() }).Stop()
	err = cmd.Wait()
	return strings.ReplaceAll(screen.String(), "\r\n", "\n"), err
}

type screenWriter struct{ each func([]byte) }

func (w *screenWriter) Write(b []byte) (int, error) { w.each(b); return len(b), nil }

// debOf builds the packages of a version, and returns the node's deb.
func debOf(t *testing.T, version string) string {
	t.Helper()
	dist := t.TempDir()
	if out, err := exec.Command("make", "-C", sourceRoot, "packages", "VERSION="+version, "DIST="+dist).CombinedOutput(); err != nil {
		t.Fatalf("make packages: %v\n%s", err, out)
	}
	debs, _ := filepath.Glob(filepath.Join(dist, "hanode_*.deb"))
	if len(debs) != 1 {
		t.Fatalf("make packages has built %v", debs)
	}
	return debs[0]
}

// expect checks that a line of shell prints a text, apart from surrounding white space.
func (s *shop) expect(m *Machine, line, want string) {
	s.t.Helper()
	if got, _ := m.Try("sh", "-c", line); strings.TrimSpace(got) != want {
		s.t.Errorf("%s# %s\nprints %q, want %q", m.Name, line, got, want)
	}
}

// refused checks that a command exits with status 3 and prints a phrase.
func (s *shop) refused(m *Machine, line, phrase string) {
	s.t.Helper()
	out := m.Sh(line + " 2>&1 || echo status $?")
	s.t.Logf("%s# %s\n%s", m.Name, line, out)
	if !strings.HasSuffix(out, "status 3\n") || !strings.Contains(strings.Join(strings.Fields(out), " "), phrase) {
		s.t.Errorf("%s# %s is not refused with %q", m.Name, line, phrase)
	}
}

// isClean checks that a machine has nothing of hanode, apart from the given paths.
func (s *shop) isClean(m *Machine, except ...string) {
	s.t.Helper()
	s.expect(m, `find /etc /run /srv /tmp /usr /var -path /run/systemd/propagate -prune -o -path /run/systemd/units -prune -o -iname '*hanode*' -print -prune | sort`, strings.Join(except, "\n"))
	s.expect(m, `find /etc /run /srv /var -name ca.key -o -name node.key`, "")
	s.expect(m, `lsattr -Ra /srv /var/lib 2>/dev/null | grep '^....i'`, "")
	s.expect(m, `cut -d ' ' -f 1-3 /proc/mounts | grep hanode; nft list ruleset; pgrep -a hanode; ip -o address | grep '10\.0\.0\.5'`, "")
	s.expect(m, `systemctl show --value -p DropInPaths nginx`, "")
}
