package spec

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// This file converts the account, directories and limits of a unit (systemd.exec(5)).

// fallbackUser replaces a user that the spec cannot name, so that the program never runs as root by accident.
const fallbackUser = "nobody"

// account converts the directives that say with which rights the program runs.
func (c *converter) account() {
	p := &c.process
	if a := c.last("User"); a != nil {
		if p.User = c.accountName(a, c.expand(a, a.value)); p.User == "" {
			p.User = fallbackUser
		} else if p.User == "root" {
			p.User = ""
		}
	}
	if len(c.service["DynamicUser"]) > 0 && p.User == "" {
		p.User = fallbackUser
	}
	if a := c.last("Group"); a != nil {
		p.Group = c.accountName(a, c.expand(a, a.value))
		if primary := c.primaryGroup(); p.User != "" && p.Group != "" && p.Group != primary {
			c.record(a, UnitNeedsSystemd, fmt.Sprintf("under hanode the program would also keep the primary group of %s", p.User))
		}
	}
	for _, a := range c.service["SupplementaryGroups"] {
		for _, w := range c.words(a, false) {
			if g := c.accountName(a, w); g != "" && !contains(p.Groups, g) {
				p.Groups = append(p.Groups, g)
			}
		}
	}
	c.each("UMask", UnitNeedsSystemd, func(v string) bool {
		n, err := strconv.ParseUint(v, 8, 9)
		if err == nil {
			p.Umask = fmt.Sprintf("%04o", n)
		}
		return err == nil
	})
	c.flag("NoNewPrivileges", &p.NoNewPrivs)
	c.flag("PermissionsStartOnly", &c.rootHooks)
	c.capabilities()
}

func (c *converter) accountName(a *assignment, name string) string {
	if !userRE.MatchString(name) {
		c.record(a, UnitNeedsSystemd, fmt.Sprintf("a spec requires the name of a user or group, not %q", short(name)))
		return ""
	}
	return name
}

// primaryGroup is that of the process's user. For a user that this machine does not have, it is the group of the same name.
func (c *converter) primaryGroup() string {
	user := cmp.Or(c.process.User, "root")
	if c.host.PrimaryGroup == nil {
		return user
	}
	return cmp.Or(c.host.PrimaryGroup(user), user)
}

func (c *converter) capabilities() {
	var caps []string
	exact := true
	for _, a := range c.service["AmbientCapabilities"] {
		for _, w := range c.words(a, false) {
			if w = strings.ToUpper(w); !contains(cluster.Capabilities, w) {
				c.record(a, UnitNeedsSystemd, "capabilities must be a list of known capability names")
				exact = false
			} else if !contains(caps, w) {
				caps = append(caps, w)
			}
		}
	}
	if exact && c.process.User != "" { // root has all of them anyway
		c.process.Capabilities = caps
	}
}

// unitDirectories are the directives that create directories, each with its parent and its environment variable.
var unitDirectories = []struct{ key, name, parent, variable string }{
	{"RuntimeDirectory", "run", "/run/", "RUNTIME_DIRECTORY"},
	{"StateDirectory", "state", "/var/lib/", "STATE_DIRECTORY"},
	{"CacheDirectory", "cache", "/var/cache/", "CACHE_DIRECTORY"},
	{"LogsDirectory", "logs", "/var/log/", "LOGS_DIRECTORY"},
	{"ConfigurationDirectory", "config", "/etc/", "CONFIGURATION_DIRECTORY"},
}

// directories converts WorkingDirectory= and the directories that systemd creates before the first command.
func (c *converter) directories() {
	p := &c.process
	if a := c.last("WorkingDirectory"); a != nil {
		dir, optional := strings.CutPrefix(c.expand(a, a.value), "-")
		if !path.IsAbs(dir) {
			c.record(a, UnitNeedsSystemd, "dir must be an absolute path")
		} else if p.Dir = path.Clean(dir); optional {
			c.record(a, UnitDiffers, "the directory is no longer optional: it must exist on every node")
		}
	}
	for _, d := range unitDirectories {
		mode := "0755"
		c.each(d.key+"Mode", UnitNeedsSystemd, func(v string) bool {
			n, err := strconv.ParseUint(v, 8, 12)
			if err == nil {
				mode = fmt.Sprintf("%04o", n)
			}
			return err == nil
		})
		var dirs []string
		for _, a := range c.service[d.key] {
			for _, name := range c.words(a, false) {
				dir := path.Clean(d.parent + name)
				if !strings.HasPrefix(dir, d.parent) || strings.Contains(name, ":") || strings.Contains(name, "..") || path.IsAbs(name) {
					c.record(a, UnitNeedsSystemd, "hanode creates only plain directories below "+d.parent)
					continue
				}
				if path.Dir(dir)+"/" != d.parent && p.User != "" {
					c.record(a, UnitNeedsSystemd, "a user who can write to the parent directory could redirect the change of ownership with a symbolic link")
				}
				dirs = append(dirs, dir)
				c.directory(a, fmt.Sprintf("%s-%d", d.name, len(dirs)), dir, mode)
			}
		}
		if dirs != nil {
			c.setVariable(nil, d.variable, strings.Join(dirs, ":"))
		}
	}
}

func (c *converter) directory(a *assignment, hook, dir, mode string) {
	p := &c.process
	argv := []string{"/usr/bin/install", "-d", "-m", mode, "-o", cmp.Or(p.User, "root"), "-g", cmp.Or(p.Group, c.primaryGroup()), dir}
	switch a.key {
	case "RuntimeDirectory":
		if keep := c.service["RuntimeDirectoryPreserve"]; len(keep) > 0 && keep[len(keep)-1].value == "yes" {
			c.last("RuntimeDirectoryPreserve")
		} else {
			c.record(a, UnitDiffers, "the directory is not removed when the service stops")
		}
		if _, wrong := runSyntax(dir); wrong == nil && mode == "0755" && p.RuntimeDir == "" {
			p.RuntimeDir = dir
			return
		}
	case "StateDirectory":
		c.state = append(c.state, dir)
	case "ConfigurationDirectory": // systemd leaves its owner, and the mode of an existing one, unchanged
		argv = []string{"/bin/mkdir", "-p", "-m", mode, dir}
	}
	c.addHook(cluster.HookSpec{Name: hook, At: "before-start", Exec: argv}, a)
}

// defaultUnitTimeout is systemd's default for DefaultTimeoutStartSec= and DefaultTimeoutStopSec=.
const defaultUnitTimeout = 90 * time.Second

// timeouts converts TimeoutSec=, TimeoutStartSec= and TimeoutStopSec=. The last one that applies wins.
func (c *converter) timeouts() {
	one := func(directive, key string) time.Duration {
		d, from := defaultUnitTimeout, (*assignment)(nil)
		for _, a := range c.all {
			if a.section != "Service" || a.key != directive && a.key != "TimeoutSec" {
				continue
			}
			if v, ok := unitTimeout(a.value); ok {
				d, from = v, a
				c.record(a, UnitCarried, "")
			} else {
				c.record(a, UnitDiffers, invalidValue)
			}
		}
		if most := time.Duration(processBlock().key(key).Max); d > most {
			d = most
			c.record(from, UnitDiffers, fmt.Sprintf("%s is limited to %s", key, cluster.FormatDuration(most)))
			c.capped = append(c.capped, from)
		}
		return max(d, time.Millisecond)
	}
	c.process.StartTimeout, c.process.StopTimeout = one("TimeoutStartSec", "start_timeout"), one("TimeoutStopSec", "stop_timeout")
}

var unitSize = lazyregexp.New(`^(\d{1,15})([KMGT]?)$`)

// limits converts LimitNOFILE= and MemoryMax=. Values that the spec cannot express are left for classify to report.
func (c *converter) limits() {
	if all := c.service["LimitNOFILE"]; len(all) > 0 {
		soft, hard, both := strings.Cut(all[len(all)-1].value, ":")
		if n, err := strconv.Atoi(soft); err == nil && n > 0 && processBlock().key("files_max").within(int64(n)) {
			c.process.FilesMax = n
			if a := c.last("LimitNOFILE"); both && hard != soft {
				c.record(a, UnitDiffers, "files_max sets both the soft and the hard limit to "+soft)
			}
		}
	}
	if all := c.service["MemoryMax"]; len(all) > 0 {
		if m := unitSize.FindStringSubmatch(all[len(all)-1].value); m != nil {
			n, wrong := parseSize(m[1] + strings.TrimPrefix(m[2]+"iB", "i"))
			if wrong == nil && n > 0 && processBlock().key("memory_max").within(n) {
				c.process.MemoryMax = n
				c.record(c.last("MemoryMax"), UnitDiffers, "converted to memory_max, which requires the memory controller of cgroup v2")
			}
		}
	}
}
