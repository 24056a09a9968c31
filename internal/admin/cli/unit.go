package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Where units stand that an administrator installs, and those of packages (systemd.unit(5)).
const (
	unitDir     = "/etc/systemd/system"
	packagedDir = "/usr/lib/systemd/system"
)

// separateLimits lets the daemon set limits for each service. One service may use three quarters of TasksMax, which leaves
// systemd's default of 15% for the rest. internal/base/cgroup/subgroup.go explains the environment and ExecStopPost.
//
// Delegate=yes would enable the CPU controller for the whole machine. All services together would then get the share of one unit,
// and systemd as much as all units. When memory runs out, that prolongs the thrashing before the OOM killer acts.
const separateLimits = "Delegate=memory pids\nEnvironment=HANODE_SUBGROUP=1\nExecStopPost=-/usr/bin/hanode reset-cgroup\nTasksMax=60%\n"

// Unit is a systemd unit of one of the daemons.
type Unit struct {
	Name        string // "hanode"
	Description string
	Exec        []string
	Runtime     string // directory below /run
	Node        bool   // it has children: volume servers, guards and applications
}

// Text is the unit file. A node's applications and its guard must outlive the daemon for a moment (KillMode=process),
// live in cgroups that the daemon makes (Delegate), and a stop hands the services over first (TimeoutStopSec).
func (u Unit) Text() string {
	var b strings.Builder
	p := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	p("[Unit]")
	p("Description=%s", u.Description)
	p("After=network-online.target time-sync.target")
	p("Wants=network-online.target")
	p("StartLimitIntervalSec=0")
	p("")
	p("[Service]")
	p("Type=notify")
	p("ExecStart=%s", strings.Join(quoted(u.Exec), " "))
	p("Restart=always")
	p("RestartSec=1")
	p("RuntimeDirectory=%s", u.Runtime)
	p("RuntimeDirectoryMode=0755")
	p("OOMScoreAdjust=-1000")
	p("LimitRTPRIO=20")
	p("LimitMEMLOCK=infinity")
	p("LimitNOFILE=65536")
	if u.Node {
		p("RestartPreventExitStatus=%d", api.ExitRefused) // the node was removed from its cluster
		b.WriteString(separateLimits)
		p("KillMode=process")
		p("TimeoutStopSec=150")
	} else {
		p("TimeoutStopSec=20")
		p("NoNewPrivileges=yes")
		p("ProtectSystem=full")
		p("ProtectHome=yes")
		p("PrivateTmp=yes")
	}
	p("")
	p("[Install]")
	p("WantedBy=multi-user.target")
	return b.String()
}

// quoted writes arguments as systemd.service(5) reads them.
func quoted(args []string) []string {
	out := make([]string, len(args))
	for i, a := range args {
		a = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$").Replace(a)
		if strings.ContainsAny(a, " \t'\"\\;") || a == "" {
			a = `"` + a + `"`
		}
		out[i] = a
	}
	return out
}

// Install writes the unit below root ("" is the real one) and returns its path. A unit that is there already is not
// touched unless this or an earlier version wrote it. Where a package has the same unit, that one serves, and its later versions take effect.
// It also writes the rule for needrestart.
func (u Unit) Install(root string) (string, error) {
	if err := u.exemptFromNeedrestart(root); err != nil {
		return "", err
	}
	packaged := filepath.Join(root, packagedDir, u.Name+".service")
	if b, err := os.ReadFile(packaged); err == nil && string(b) == u.Text() {
		if _, err := os.Stat(filepath.Join(root, unitDir, u.Name+".service")); os.IsNotExist(err) {
			return packaged, nil
		}
	}
	path := filepath.Join(root, unitDir, u.Name+".service")
	earlier := strings.Replace(u.Text(), separateLimits, "Delegate=yes\n", 1)
	if old, err := os.ReadFile(path); err == nil && string(old) != u.Text() && string(old) != earlier {
		return "", fmt.Errorf("%s already exists with different content: remove it, or omit --unit to keep it", path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", fmt.Errorf("cannot write the systemd unit: %w", err)
	}
	if err := os.WriteFile(path, []byte(u.Text()), 0o644); err != nil {
		return "", fmt.Errorf("cannot write the systemd unit: %w", err)
	}
	return path, nil
}
