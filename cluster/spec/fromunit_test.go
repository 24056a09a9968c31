package spec

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

var testHost = UnitHost{
	ReadFile: func(path string) ([]byte, error) {
		text, ok := map[string]string{
			"/etc/default/app": "# options\nOPTS=\"-v --port 80\"\nNAME=one\n",
			"/etc/default/odd": "export A=1\nB='two\nlines'\nC=a\\\nb  c  \r\nD=\"\\$x \\y\"\nE=it's\n; F=1\nNAME=two",
			"/etc/default/big": "BIG=" + strings.Repeat("x", 100_000),
		}[path]
		if path == "/etc/secret" {
			return nil, fs.ErrPermission
		} else if !ok {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	},
	IsProgram:    func(path string) bool { return path == "/usr/bin/app" },
	PrimaryGroup: func(user string) string { return map[string]string{"nobody": "nogroup"}[user] },
}

// converted converts a unit whose [Service] section has these lines, and compiles the result. The commands are returned without prlimit.
func converted(t *testing.T, lines string, dropIns ...string) (*UnitConversion, cluster.ServiceSpec) {
	t.Helper()
	c, err := ConvertUnit(`my-app@a-b\x20c.service`, unitFiles("unit", append([]string{"[Service]\n" + lines}, dropIns...)), testHost)
	if err != nil {
		t.Fatalf("%s: %v", lines, err)
	}
	sv := mustParse(t, c.Text).Services[0]
	p := &sv.Processes[0]
	p.Start, p.Stop = cluster.Program(p.Start), cluster.Program(p.Stop)
	for i := range sv.Hooks {
		sv.Hooks[i].Exec = cluster.Program(sv.Hooks[i].Exec)
	}
	return c, sv
}

func TestAConvertedUnitDoesNotInheritTheDaemonsLimits(t *testing.T) {
	for lines, want := range map[string]string{
		"": "--rtprio=0 --memlock=8388608",
		"LimitRTPRIO=5:10\nLimitMEMLOCK=infinity": "--rtprio=5:10 --memlock=unlimited",
		"LimitRTPRIO=infinity\nLimitMEMLOCK=0":    "--rtprio=20 --memlock=0",
		"LimitMEMLOCK=64K\nLimitMEMLOCK=2M:1M":    "--rtprio=0 --memlock=65536",
	} {
		c, _ := converted(t, "ExecStartPre=/bin/pre\nExecStart=app\nExecStop=/bin/stop\n"+lines)
		sv := mustParse(t, c.Text).Services[0]
		for program, argv := range map[string][]string{"/bin/pre": sv.Hooks[0].Exec, "/usr/bin/app": sv.Processes[0].Start, "/bin/stop": sv.Processes[0].Stop} {
			if got := strings.Join(argv, " "); got != "/usr/bin/prlimit "+want+" -- "+program {
				t.Errorf("%q: got %s, want %s", lines, got, want)
			}
		}
	}
}

func TestPrlimitAppliesTheConvertedLimits(t *testing.T) {
	if _, err := os.Stat(cluster.Prlimit); err != nil {
		t.Skip(err)
	}
	c, _ := converted(t, "ExecStart=/bin/cat /proc/self/limits\nLimitMEMLOCK=4K:8K")
	argv := mustParse(t, c.Text).Services[0].Processes[0].Start
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if got := strings.Join(strings.Fields(string(out)), " "); err != nil || !strings.Contains(got, "locked memory 4096 8192 ") || !strings.Contains(got, "realtime priority 0 0 ") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestAProgramBehindPrlimitIsValidated(t *testing.T) {
	c, _ := converted(t, "ExecStart=app")
	problems := Validate(mustParse(t, c.Text), NodeEnv{Name: "a", Executable: func(path, _ string) error {
		return map[string]error{"/usr/bin/app": fs.ErrNotExist}[path]
	}})
	if len(problems) != 1 || !strings.Contains(problems[0].What, "/usr/bin/app cannot be executed") {
		t.Errorf("%v", problems)
	}
}

func TestAUnitKeepsItsAccountEnvironmentAndLimits(t *testing.T) {
	c, sv := converted(t, `Type=notify
ExecStartPre=-/bin/rm /run/app/lock
ExecStartPre=+/bin/chown app /srv/app
ExecStart=/usr/bin/app \
# a comment between continued lines \
  --daemonize no
ExecStartPost=/usr/bin/app warm
ExecStopPost=/usr/bin/app clean
ExecStop=/bin/kill -s SIGINT $MAINPID
User=app
Group=app
SupplementaryGroups=adm
SupplementaryGroups=ssl-cert
UMask=7
NoNewPrivileges=on
AmbientCapabilities=CAP_NET_BIND_SERVICE
WorkingDirectory=/srv/app/
RuntimeDirectory=app
LogsDirectory=app
LogsDirectoryMode=750
Environment=LANG=C "GREETING=a ${b} c" NAME=overridden
EnvironmentFile=/etc/default/app
LimitNOFILE=65535
MemoryMax=2G
TimeoutStopSec=5
`, "[Service]\nTimeoutSec=1min 30.5s\nTimeoutStopSec=infinity\n")
	want := cluster.ProcessSpec{Name: "my-app-a-b-x20c", Start: []string{"/usr/bin/app", "--daemonize", "no"}, StopSignal: "INT", StopTimeout: 24 * time.Hour,
		StartTimeout: 90500 * time.Millisecond, Ready: "notify", Standby: "cold", User: "app", Group: "app", Groups: []string{"adm", "ssl-cert"}, Umask: "0007", NoNewPrivs: true,
		Dir: "/srv/app", EnvFile: "/etc/default/app", RuntimeDir: "/run/app", Capabilities: []string{"CAP_NET_BIND_SERVICE"}, MemoryMax: 2 << 30, FilesMax: 65535,
		Env: map[string]string{"LANG": "C", "GREETING": "a ${b} c", "RUNTIME_DIRECTORY": "/run/app", "LOGS_DIRECTORY": "/var/log/app"}}
	if !reflect.DeepEqual(sv.Processes[0], want) {
		t.Errorf("got  %+v\nwant %+v", sv.Processes[0], want)
	}
	var hooks []string
	for _, h := range sv.Hooks {
		hooks = append(hooks, fmt.Sprintf("%s %v user=%s process=%v may_fail=%v", h.At, h.Exec, h.User, h.Process != "", h.MayFail))
	}
	if !slices.Equal(hooks, []string{
		"before-start [/usr/bin/install -d -m 0750 -o app -g app /var/log/app] user= process=false may_fail=false",
		"before-start [/bin/rm /run/app/lock] user= process=true may_fail=true",
		"before-start [/bin/chown app /srv/app] user=root process=true may_fail=false",
		"after-start [/usr/bin/app warm] user= process=true may_fail=false",
		"after-stop [/usr/bin/app clean] user= process=true may_fail=false",
	}) {
		t.Errorf("hooks:\n%s", strings.Join(hooks, "\n"))
	}
	if !strings.Contains(c.Text, "TimeoutStopSec=infinity\n#     -> stop_timeout is limited to 24h") {
		t.Errorf("the limit of the timeout is not reported:\n%s", c.Text)
	}
}

func TestCommandLinesAreReadAsSystemdReadsThem(t *testing.T) {
	for lines, want := range map[string][]string{
		`ExecStart=app "a b" 'c"d' \x41\s\t \q \; ";" ""`:                                   {"a b", `c"d`, "A \t", `\q`, ";", ";", ""},
		`ExecStart=/usr/bin/app %i %I %p %j %t 100%% $$HOME ${A:-b}`:                        {`a-b\x20c`, "a/b c", "my-app", "app", "/run", "100%", "$HOME", "${A:-b}"},
		"Environment=\"T='a b' c\" E=\nExecStart=/usr/bin/app $T ${T} $E ${E} x$T $UNSET":   {"a b", "c", "'a b' c", "", "x$T"},
		"Environment=A=1\nExecStart=:/usr/bin/app $A ${A}":                                  {"$A", "${A}"},
		"Environment=A=1\nEnvironment=\nExecStart=/usr/bin/app $A":                          {},
		"ExecStart=@/usr/bin/app name $OPTS ${NAME}\nEnvironmentFile=-/etc/default/app":     {"-v", "--port", "80", "one"},
		"ExecStart=/bin/old\nExecStart=\nExecStart=/usr/bin/app new":                        {"new"},
		"ExecStart=/usr/bin/app a\\\\\nUMask=0077":                                          {`a\`},
		"ExecStart=/usr/bin/app a \\\r\n b\r\n":                                             {"a", "b"},
		"Type=forking\nExecStart=/usr/bin/app -g 'daemon on; master_process on;'":           {"-g", "daemon off; master_process on;"},
		"EnvironmentFile=/etc/default/odd\nExecStart=app ${A} ${B} ${C} ${D} ${E} ${F} end": {"", "two\nlines", "ab  c", `$x \y`, "it's", "", "end"},
	} {
		c, sv := converted(t, lines)
		if got := sv.Processes[0].Start; !slices.Equal(got, append([]string{"/usr/bin/app"}, want...)) {
			t.Errorf("%s\ngot %q, want the arguments %q\n%s", lines, got, want, c.Text)
		}
	}
	if _, sv := converted(t, "ExecStartPre=/bin/a ; -/bin/b\nExecStart=app\nUser=app\nPermissionsStartOnly=yes"); len(sv.Hooks) != 2 || sv.Hooks[0].MayFail || !sv.Hooks[1].MayFail || sv.Hooks[1].User != "root" {
		t.Errorf("two commands in one line: %+v", sv.Hooks)
	}
	if _, sv := converted(t, "EnvironmentFile=/etc/default/app\nEnvironmentFile=/etc/default/odd\nExecStart=app"); sv.Processes[0].Env["NAME"] != "two" || sv.Processes[0].EnvFile != "" {
		t.Errorf("the later environment file must win: %+v", sv.Processes[0])
	}
}

func TestAUnitThatWouldGainRightsOrNotStartIsLeftToSystemd(t *testing.T) {
	for _, lines := range []string{
		"DynamicUser=yes", "ProtectSystem=full", "CapabilityBoundingSet=", "CapabilityBoundingSet=CAP_CHOWN\nCapabilityBoundingSet=", "PrivateTmp=yes\nPrivateTmp=", "PrivateTmp=no\nPrivateTmp=yes",
		"RootDirectory=/jail", "SandboxOfTheFuture=yes", "user=app", "UnsetEnvironment=SECRET", "User=1000", "User=%H", "User=app\nGroup=other", "User=nobody\nGroup=nobody", "SupplementaryGroups=4",
		"UMask=0077\nUMask=u=rwx", "NoNewPrivileges=yes\nNoNewPrivileges=", "User=app\nAmbientCapabilities=CAP_CHOWN\nAmbientCapabilities=~CAP_CHOWN",
		"User=app\nNoNewPrivileges=yes\nExecStartPre=!/bin/true", "User=app\nStateDirectory=app app/sub", "User=app\nStateDirectory=../../etc", "RuntimeDirectory=a\nRuntimeDirectoryMode=rwx",
		"User=app\nExecStart=\nExecStart=+/usr/bin/app", "Type=forking", "WorkingDirectory=~", "EnvironmentFile=/etc/secret", "EnvironmentFile=-/etc/secret", "EnvironmentFile=-/etc/*.env",
		"ExecStartPost=/bin/kill -0 $MAINPID", "ExecStartPre=missing", "ExecStartPre=|/bin/true", "ExecStartPre=/bin/echo 'open", `ExecStartPre=/bin/echo \xff`, `ExecStartPre="/opt/my app/run"`,
		"Environment=HOST=%H", "EnvironmentFile=/etc/default/big\nExecStartPre=/bin/echo" + strings.Repeat(" $BIG", 10_000),
	} {
		c, sv := converted(t, "ExecStart=/usr/bin/app\n"+lines)
		if p := sv.Processes[0]; !c.NeedsSystemd || p.Systemd == "" || p.Start != nil || sv.Hooks != nil || !strings.Contains(c.Text, "LOST") {
			t.Errorf("%s is not left to systemd:\n%s", short(lines), c.Text)
		}
	}
	for _, lines := range []string{"DynamicUser=yes", "User=1000", "User=%H"} {
		if c, _ := converted(t, "ExecStart=app\n"+lines); mustParse(t, c.Direct).Services[0].Processes[0].User != "nobody" {
			t.Errorf("with %s, the form without systemd runs as root:\n%s", lines, c.Direct)
		}
	}
	for _, lines := range []string{"PrivateTmp=yes\nPrivateTmp=no", "SystemCallFilter=@system-service\nSystemCallFilter=", "User=nobody\nGroup=nogroup", "X-Vendor=1", "User=app\nExecStartPre=!!/bin/true"} {
		if c, sv := converted(t, "ExecStart=app\n"+lines); c.NeedsSystemd || len(sv.Hooks) > 0 && sv.Hooks[0].User != "" {
			t.Errorf("%s needs neither systemd nor root:\n%s", lines, c.Text)
		}
	}
}

func TestEveryOtherLineOfAUnitIsReported(t *testing.T) {
	reported := []string{"Nice=5", "LimitNOFILE=infinity", "MemoryMax=50%", "MemoryMax=2G", "LimitRTPRIO=99", "LimitMEMLOCK=lots", "KillSignal=SIGRTMIN+3", "TimeoutStartSec=soon", "ExecReload=/bin/true", "no equals sign",
		"ExecCondition=/bin/true", "Type=oneshot", "[Unit]\nRequires=db.service", "[Unit]\nConditionPathExists=/etc/app", "[Install]\nRequiredBy=x.target", "[service]\nUser=app", "EnvironmentFile=-/no"}
	for _, lines := range reported {
		c, _ := converted(t, "ExecStart=app\n"+lines)
		last := c.Directives[len(c.Directives)-1]
		if line := lines[strings.LastIndex(lines, "\n")+1:]; last.Result != UnitDiffers || !strings.Contains(c.Text, "#   "+line+"\n#     -> ") {
			t.Errorf("%s is %s:\n%s", line, last.Result, c.Text)
		}
	}
	c, _ := converted(t, "ExecStart=app\nSetCredential=key:hunter2\nNice=\x1b[2J")
	if strings.Contains(c.Text, "hunter2") || strings.Contains(c.Text, "\x1b") {
		t.Errorf("the report shows a secret or a control character:\n%q", c.Text)
	}
}

func TestAUnitThatCannotBeReadIsRefusedWithItsCause(t *testing.T) {
	const good = "[Service]\nExecStart=/bin/true\n"
	for text, want := range map[string]string{
		"[Unit]\nDescription=x\n":                  "has no ExecStart",
		good + "ExecStart=\n":                      "has no ExecStart",
		good + "[Install\n":                        "unit:3",
		"\xff\xfe[\x00S\x00":                       "UTF-16",
		good + "Description=\xe9\n":                "unit:3 is not valid UTF-8",
		good + strings.Repeat("#", MaxUnitBytes):   "larger than 1MiB",
		good + strings.Repeat("Nice=1\n", 100_000): "more than 2000 directives",
	} {
		if _, err := ConvertUnit("x.service", unitFiles("unit", []string{text}), testHost); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", short(text), err, want)
		}
	}
	if _, err := FromUnit("x@.service", []string{good}, nil); err == nil || !strings.Contains(err.Error(), "template") {
		t.Errorf("a template without an instance: %v", err)
	}
	plain, _ := FromUnit("x.service", []string{good}, nil)
	if saved, err := FromUnit("x.service", []string{"\ufeff[Service]\r\n\tExecStart = /bin/true \r\n"}, nil); err != nil || saved != plain {
		t.Errorf("a BOM, CRLF and blanks change the result: %v\n%s", err, saved)
	}
}

func FuzzConvertUnit(f *testing.F) {
	f.Add("User=app\nExecStart=-@app x $OPTS ; b\nEnvironmentFile=/etc/default/odd\nRuntimeDirectory=a b\nTimeoutSec=1y\n")
	f.Fuzz(func(t *testing.T, lines string) {
		c, err := ConvertUnit("a@b.service", unitFiles("unit", []string{"[Service]\n" + lines}), testHost)
		if err == nil {
			mustParse(t, c.Text)
		}
	})
}

func TestAConvertedStopCommandIsFollowedByTheSignal(t *testing.T) {
	c, _ := converted(t, "ExecStart=app\nExecStop=/bin/true")
	if !mustParse(t, c.Text).Services[0].Processes[0].SignalAfterStop {
		t.Errorf("signal_after_stop is not set:\n%s", c.Text)
	}
}
