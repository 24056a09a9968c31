package preflight

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// The judge of this file shares no code with the converter. It writes the compiled spec back as a unit, and has systemd-analyze parse
// and rate both that unit and the original.

var corpusPackages = strings.Fields(`apache2 beanstalkd bind9 caddy chrony coturn cron dnsmasq dovecot-core etcd-server freeradius haproxy influxdb kea-dhcp4-server knot
	lighttpd mariadb-server memcached mosquitto nats-server nginx-common nsd openssh-server openvpn pdns-server pgbouncer postfix postgresql-common proftpd-core
	prometheus-node-exporter rabbitmq-server redis-server rsync rsyslog samba snmpd squid tomcat10 tor unbound varnish vsftpd`)

// judgedHarmless are the directives that may be dropped without a report, each with the reason.
var judgedHarmless = map[string]string{
	"Description": "text for people", "Documentation": "text for people",
	"WantedBy": "used only by systemctl enable", "Alias": "used only by systemctl enable",
	"GuessMainPID": "hanode knows the process that it started",
}

// judgedProperties maps a directive that may be carried to the line of systemd's dump that must then be equal.
var judgedProperties = map[string]string{"User": "User", "Group": "Group", "SupplementaryGroups": "SupplementaryGroups", "UMask": "UMask", "WorkingDirectory": "WorkingDirectory",
	"KillSignal": "KillSignal", "KillMode": "KillMode", "TimeoutStartSec": "TimeoutStartSec", "TimeoutStopSec": "TimeoutStopSec", "LimitNOFILE": "LimitNOFILE",
	"LimitRTPRIO": "LimitRTPRIO", "LimitMEMLOCK": "LimitMEMLOCK",
	"EnvironmentFile": "EnvironmentFile", "AmbientCapabilities": "AmbientCapabilities", "RemainAfterExit": "RemainAfterExit", "RuntimeDirectoryPreserve": "RuntimeDirectoryPreserve"}

var (
	directiveLine = regexp.MustCompile(`(?m)^([A-Za-z]+) *= *(.*)$`)
	onlyBoot      = regexp.MustCompile(`^((network|network-online|local-fs|syslog)\.target *)+$`)
)

func TestCorpusOfDebianUnitsHasNoSilentDifference(t *testing.T) {
	if os.Getenv("HANODE_CONVERTERS") == "" {
		t.Skip("downloads 80 MB of Debian packages: make test-converters")
	}
	root := unpackCorpus(t)
	m := machine{units: []string{root + "/lib/systemd/system", root + "/usr/lib/systemd/system"}}
	host := spec.UnitHost{ReadFile: func(path string) ([]byte, error) { return os.ReadFile(root + path) }}
	var paths []string
	for _, dir := range m.units {
		found, _ := filepath.Glob(dir + "/*.service")
		paths = append(paths, found...)
	}
	units, direct, counts := 0, 0, map[string]int{}
	for _, path := range paths {
		if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() {
			continue // an alias
		}
		name := strings.Replace(filepath.Base(path), "@.", "@15-main.", 1)
		t.Run(name, func(t *testing.T) {
			c, err := m.convert(name, host)
			if err != nil {
				t.Fatal(err)
			}
			units++
			j := &unitJudge{T: t, name: name, text: c.Text, original: analyzeUnit(t, strings.Join(m.units, ":"), name)}
			if j.compile(c.Text); j.process.Systemd == "" {
				direct++
				j.privileges()
			} else if j.process.Systemd != name || len(j.hooks) > 0 {
				t.Errorf("the block runs more than the unit:\n%s", c.Text)
			} else {
				j.compile(c.Direct) // the report is about the form without systemd
			}
			for _, file := range slices.Concat(j.original.lines["Fragment Path"], j.original.lines["DropIn Path"]) {
				b, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				for _, d := range directiveLine.FindAllStringSubmatch(string(b), -1) {
					counts[j.directive(d[1], strings.TrimSpace(d[2]))]++
				}
			}
		})
	}
	t.Logf("%d units of %d packages: %d run without systemd, %d are left to systemd. Directives: %v", units, len(corpusPackages), direct, units-direct, counts)
	if units < 30 || direct < 10 {
		t.Error("the corpus is too small")
	}
}

// unpackCorpus returns a directory with the units and /etc/default of the packages. HANODE_DEBS keeps the downloads.
func unpackCorpus(t *testing.T) string {
	root, debs := t.TempDir(), filepath.Join(cmp.Or(os.Getenv("HANODE_DEBS"), t.TempDir()), "units")
	script := `mkdir -p "$0" && cd "$0" && root=$1 && shift && apt-get -qq download "$@" &&
		for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$root" --wildcards '*/systemd/system/*' '*/etc/default/*' 2>/dev/null; done; test -d "$root/etc/default"`
	if out, err := exec.Command("sh", append([]string{"-c", script, debs, root}, corpusPackages...)...).CombinedOutput(); err != nil {
		t.Fatalf("download and unpack the packages: %v\n%s", err, out)
	}
	return root
}

// analyzedUnit is what systemd makes of a unit.
type analyzedUnit struct {
	lines map[string][]string // of its dump; commands are under their directive
	safe  map[string]bool     // the tests of systemd-analyze security that it passes
}

func analyzeUnit(t *testing.T, unitPath, name string) analyzedUnit {
	t.Helper()
	// The exit status is not 0, because the unit's programs are not installed.
	run := func(level string, args ...string) []byte {
		cmd := exec.Command("systemd-analyze", append(args, name)...)
		cmd.Env = append(os.Environ(), "SYSTEMD_UNIT_PATH="+unitPath, "SYSTEMD_LOG_LEVEL="+level)
		out, _ := cmd.Output()
		return out
	}
	u, commands := analyzedUnit{map[string][]string{}, map[string]bool{}}, ""
	for line := range strings.Lines(string(run("debug", "verify", "--man=no"))) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		if directive, ok := strings.CutPrefix(key, "-> "); ok {
			commands = directive
			continue
		} else if key == "Command Line" {
			key = commands
		}
		u.lines[key] = append(u.lines[key], strings.TrimSpace(value))
	}
	var tests []struct {
		Name string
		Set  bool
	}
	if err := json.Unmarshal(run("err", "security", "--offline=true", "--json=short"), &tests); err != nil || len(tests) < 50 || len(u.lines["UMask"]) != 1 {
		t.Fatalf("systemd-analyze does not load %s: %v, %d tests, %v", name, err, len(tests), u.lines)
	}
	for _, x := range tests {
		u.safe[x.Name] = x.Set
	}
	return u
}

type unitJudge struct {
	*testing.T
	name, text        string
	original, rebuilt analyzedUnit
	process           cluster.ProcessSpec
	hooks             []cluster.HookSpec
}

// compile reads a block, and has systemd analyze the equivalent unit.
func (j *unitJudge) compile(text string) {
	s, wrong := spec.Parse(j.name, []byte(text))
	if wrong != nil || len(s.Services) != 1 {
		j.Fatalf("%v\n%s", wrong, text)
	}
	j.process, j.hooks = s.Services[0].Processes[0], s.Services[0].Hooks
	if j.process.Systemd != "" {
		return
	}
	limits := "" // what prlimit sets, as directives
	if program := cluster.Program(j.process.Start); len(program) < len(j.process.Start) {
		options := j.process.Start[1 : len(j.process.Start)-len(program)-1]
		limits = strings.NewReplacer("--rtprio", "LimitRTPRIO", "--memlock", "LimitMEMLOCK", "unlimited", "infinity").Replace(strings.Join(options, "\n")) + "\n"
		if stop := cluster.Program(j.process.Stop); len(stop) > 0 && !slices.Equal(j.process.Stop, slices.Concat(j.process.Start[:len(options)+2], stop)) {
			j.Errorf("the stop command has other limits than the program:\n%s", text)
		}
		j.process.Start, j.process.Stop = program, cluster.Program(j.process.Stop)
	} else {
		j.Errorf("the program inherits the daemon's limits:\n%s", text)
	}
	for i := range j.hooks {
		j.hooks[i].Exec = cluster.Program(j.hooks[i].Exec)
	}
	p := j.process
	unit := fmt.Sprintf("[Service]\nExecStart=%s\nExecStop=%s\nUser=%s\nGroup=%s\nSupplementaryGroups=%s\nUMask=%s\nNoNewPrivileges=%v\nAmbientCapabilities=%s\nWorkingDirectory=%s\n"+
		"KillSignal=SIG%s\nKillMode=mixed\nTimeoutStartSec=%v\nTimeoutStopSec=%v\nLimitNOFILE=%d\nEnvironmentFile=%s\nRuntimeDirectoryPreserve=yes\n",
		unitCommand(p.Start), unitCommand(p.Stop), strings.TrimPrefix(p.User, "root"), p.Group, strings.Join(p.Groups, " "), cmp.Or(p.Umask, "0022"), p.NoNewPrivs, strings.Join(p.Capabilities, " "), p.Dir,
		p.StopSignal, p.StartTimeout.Seconds(), p.StopTimeout.Seconds(), p.FilesMax, p.EnvFile)
	dir := j.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rebuilt.service"), []byte(unit+limits), 0o644); err != nil {
		j.Fatal(err)
	}
	j.rebuilt = analyzeUnit(j.T, dir, "rebuilt.service")
}

// unitCommand quotes a command for a unit file.
func unitCommand(argv []string) string {
	var words []string
	for _, a := range argv {
		words = append(words, strings.ReplaceAll(fmt.Sprintf("%q", a), "%", "%%"))
	}
	return strings.Join(words, " ")
}

// privileges fails if the block passes fewer security tests than the unit, or runs a command as root that the unit does not.
func (j *unitJudge) privileges() {
	for test, safe := range j.original.safe {
		if safe && !j.rebuilt.safe[test] {
			j.Errorf("the unit passes %s and the block does not:\n%s", test, j.text)
		}
	}
	for _, key := range []string{"User", "Group", "SupplementaryGroups", "UMask", "DynamicUser", "RootDirectory"} {
		if !slices.Equal(j.original.lines[key], j.rebuilt.lines[key]) {
			j.Errorf("%s is %v in the unit and %v in the block", key, j.original.lines[key], j.rebuilt.lines[key])
		}
	}
	b, _ := os.ReadFile(j.original.lines["Fragment Path"][0])
	for _, h := range j.hooks {
		asProcess := h.Process == j.process.Name && h.User == ""
		makesDirectory := h.Process == "" && (h.Exec[0] == "/usr/bin/install" || h.Exec[0] == "/bin/mkdir")
		rootInUnit := regexp.MustCompile(`(?m)^Exec\w+=-?[+!]`+regexp.QuoteMeta(h.Exec[0])).Match(b) || j.original.lines["PermissionsStartOnly"][0] == "yes"
		if !asProcess && !makesDirectory && !rootInUnit {
			j.Errorf("hook %s runs as root, and its command in the unit does not", h.Name)
		}
	}
}

// directive returns what has become of a line, and fails if that is unknown.
func (j *unitJudge) directive(key, value string) string {
	switch {
	case strings.Contains(j.text, "\n#   "+key+"="+strings.TrimSuffix(value[:min(len(value), 40)], `\`)), key == "Environment" && strings.Contains(j.text, "\n#   Environment=..."):
		return "reported"
	case judgedHarmless[key] != "", slices.Contains([]string{"After", "Wants", "Requires"}, key) && onlyBoot.MatchString(value):
		return "harmless"
	case j.carried(key, value):
		return "carried"
	}
	j.Errorf("%s=%s is neither carried, harmless nor reported:\n%s", key, value, j.text)
	return "silent"
}

func (j *unitJudge) carried(key, value string) bool {
	original := j.original.lines
	if property := judgedProperties[key]; property != "" {
		return slices.Equal(original[property], j.rebuilt.lines[property])
	}
	switch kind := strings.TrimSuffix(key, "Mode"); {
	case key == "ExecStart":
		return j.sameCommand()
	case key == "ExecStop": // systemd signals the processes that the command leaves
		return slices.Equal(original[key], j.rebuilt.lines[key]) && j.process.SignalAfterStop
	case key == "Type":
		return (value == "notify") == (j.process.Ready == "notify") && value != "forking" && value != "oneshot"
	case key == "NoNewPrivileges":
		return j.original.safe["NoNewPrivileges="] == j.rebuilt.safe["NoNewPrivileges="]
	case key == "PermissionsStartOnly":
		return !slices.ContainsFunc(j.hooks, func(h cluster.HookSpec) bool { return h.Process != "" && h.User != "root" })
	case key == "Environment":
		return !slices.ContainsFunc(original[key], func(v string) bool {
			name, want, _ := strings.Cut(v, "=")
			got, set := j.process.Env[name]
			return set && got != want || !set && j.process.EnvFile == "" // the file may override it
		})
	case strings.HasSuffix(kind, "Directory"):
		return !slices.ContainsFunc(original[kind], func(dir string) bool {
			mode := original[kind+"Mode"][0]
			return !(j.process.RuntimeDir == "/run/"+dir && mode == "0755") && !slices.ContainsFunc(j.hooks, func(h cluster.HookSpec) bool {
				return strings.HasSuffix(h.Exec[len(h.Exec)-1], "/"+dir) && slices.Contains(h.Exec, mode)
			})
		})
	}
	// A switch that is off, or a list that is empty, is what hanode does anyway.
	return (value == "" || value == "no" || value == "false") && slices.Equal(original[key], j.rebuilt.lines[key])
}

// sameCommand compares the start command. systemd's dump has variables unexpanded, so a shell expands them.
func (j *unitJudge) sameCommand() bool {
	all := j.original.lines["ExecStart"]
	if slices.Equal(all, j.rebuilt.lines["ExecStart"]) || strings.Contains(j.text, `was changed to "daemon off;"`) {
		return true
	}
	line := regexp.MustCompile(`"\\\$(\w+)"`).ReplaceAllString(all[len(all)-1], "$$$1")
	cmd := exec.Command("sh", "-fc", `printf '%s\0' `+line)
	cmd.Env = append([]string{}, j.original.lines["Environment"]...)
	out, err := cmd.Output()
	return err == nil && string(out) == strings.Join(j.process.Start, "\x00")+"\x00"
}
