package spec

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// signals are the stop signals, by the names of signal(7) without SIG.
var signals = []string{"TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "WINCH", "ABRT", "KILL"}

func processBlock() *Block {
	type P = cluster.ProcessSpec
	agents := []string{"systemd", "ocf"}
	b := &Block{
		Name: "process", Label: NameLabel, Level: 3, Class: NeedsStop, order: true, Doc: "A long-running program. Processes start in the order of the file and stop in reverse order.",
		Keys: []Key{
			{Name: "start", Kind: true, Type: Argv, Class: NeedsStop, Example: `["/usr/bin/app", "--listen", ":80"]`, Doc: "Command that starts the process.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Start })},
			{Name: "systemd", Kind: true, Type: String, Class: NeedsStop, Example: `"app.service"`, Doc: "A systemd unit to run instead of a command. systemd starts and stops it, and reports when it is ready. The unit must not be enabled at boot.", syntax: unitSyntax,
				Level: 4, Scope: PerBlock, ungated: true, field: at(func(p *P) any { return &p.Systemd })},
			{Name: "ocf", Kind: true, Type: String, Class: NeedsStop, Example: `"heartbeat:pgsql"`, Doc: "An OCF resource agent, as provider:name. hanode runs its start, monitor and stop actions.", syntax: ocfSyntax,
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.OCF })},
			{Name: "params", Type: Map, Class: NeedsStop, Example: `{ pgctl = "/usr/bin/pg_ctl" }`, Only: &Cond{"ocf", nil}, Doc: "Parameters of the OCF resource agent.",
				syntax: textSyntax,
				Level:  5, Scope: PerBlock, field: at(func(p *P) any { return &p.Params })},
			{Name: "effect", Type: Word, Values: []string{"processes", "persistent"}, Class: NeedsStop, Example: `"processes"`, Only: &Cond{"ocf", nil},
				Doc:   "What the agent leaves behind when its processes are killed: nothing (processes), or something such as a mount (persistent). hanode knows this for the standard agents, and assumes persistent for others.",
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.Effect })},
			{Name: "monitor_every", Type: Duration, Min: 100 * ms, Max: day, Class: NeedsStop, Example: `"10s"`, Only: &Cond{"ocf", nil},
				Doc:   "Interval between runs of the agent's monitor action. Defaults to the interval that the agent's metadata advises.",
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.MonitorEvery })},
			{Name: "monitor_timeout", Type: Duration, Min: 100 * ms, Max: hour, Class: NeedsStop, Example: `"20s"`, Only: &Cond{"ocf", nil},
				Doc:   "Time limit for the agent's monitor action. Defaults to the timeout that the agent's metadata advises.",
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.MonitorTimeout })},
			{Name: "stop", Type: Argv, NotWith: agents, Class: NeedsStop, Example: `["/usr/bin/app", "stop"]`, Doc: "Command that stops the process. By default, hanode sends `stop_signal`.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Stop })},
			{Name: "stop_signal", Type: Word, Default: "TERM", Values: signals, NotWith: agents, Class: NeedsStop, Doc: "Signal that is sent to the main process to stop it.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.StopSignal })},
			{Name: "signal_after_stop", Type: Bool, NotWith: agents, Class: NeedsStop, Example: "true",
				Doc:   "Sends `stop_signal` as soon as the `stop` command has returned, as systemd does. By default, the signal is sent only if that command fails.",
				Level: 6, Scope: PerBlock, field: at(func(p *P) any { return &p.SignalAfterStop })},
			{Name: "stop_timeout", Type: Duration, Default: 30 * time.Second, Max: day, Class: NeedsStop, Doc: "How long to wait for a graceful stop before the cgroup of the process is killed.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.StopTimeout })},
			{Name: "start_timeout", Type: Duration, Default: time.Minute, Min: ms, Max: 7 * day, Class: NeedsStop, Doc: "How long to wait for the process to become ready.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.StartTimeout })},
			{Name: "ready", Type: Word, Default: "checks", Values: []string{"checks", "started", "notify"}, Class: NeedsStop,
				Doc:   "When the process is considered ready: when the checks succeed, as soon as it has started, or when it sends READY=1 to NOTIFY_SOCKET.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Ready })},
			{Name: "standby", Type: Word, Default: "cold", Values: []string{"cold", "hot"}, NotWith: []string{"systemd"}, Class: NeedsStop,
				Doc:   "With hot, the process also runs on the standby and is promoted there without a restart. If a hot process exits, it is first restarted on the same node after one second. Set `on_failure { restarts = 0 }` to fail over immediately instead.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Standby })},
			{Name: "promote", Type: Argv, Class: NeedsStop, Example: `["/usr/bin/app", "promote"]`, Only: &Cond{"standby", []string{"hot"}},
				Doc:   "Command that notifies a hot standby process that it has been promoted.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Promote })},
			{Name: "user", Type: String, Default: "root", NotWith: agents, Class: NeedsStop, Example: `"postgres"`, Doc: "User that the process runs as.", syntax: userSyntax,
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.User })},
			{Name: "group", Type: String, NotWith: agents, Class: NeedsStop, Example: `"postgres"`, Doc: "Group that the process runs as. Defaults to the user's primary group.", syntax: userSyntax,
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Group })},
			{Name: "groups", Type: List, NotWith: agents, Class: NeedsStop, Example: `["ssl-cert"]`, Doc: "Supplementary groups, in addition to the user's groups in /etc/group.", syntax: userSyntax,
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.Groups })},
			{Name: "umask", Type: String, NotWith: agents, Class: NeedsStop, Example: `"0077"`, Doc: "File mode creation mask, in octal. Defaults to 0022.", syntax: umaskSyntax,
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.Umask })},
			{Name: "no_new_privileges", Type: Bool, NotWith: agents, Class: NeedsStop, Example: "true", Doc: "Prevents the process from gaining privileges through set-user-ID programs or file capabilities.",
				Level: 5, Scope: PerBlock, field: at(func(p *P) any { return &p.NoNewPrivs })},
			{Name: "dir", Type: String, Default: "/", NotWith: agents, Class: NeedsStop, Example: `"/srv/app"`, Doc: "Working directory.", syntax: pathSyntax,
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Dir })},
			{Name: "env", Type: Map, NotWith: agents, Class: NeedsStop, Example: `{ LANG = "C" }`, Doc: "Additional environment variables.", syntax: textSyntax,
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.Env })},
			{Name: "environment_file", Type: String, NotWith: agents, Class: NeedsStop, Example: `"/etc/default/app"`, Doc: "File of NAME=value lines that is read at each start. Variables in `env` take precedence.", syntax: pathSyntax,
				Level: 4, Scope: PerBlock, ungated: true, field: at(func(p *P) any { return &p.EnvFile })},
			{Name: "runtime_directory", Type: String, NotWith: agents, Class: NeedsStop, Example: `"/run/app"`, Doc: "Directory below /run that is created before each start and is owned by the user of the process.", syntax: runSyntax,
				Level: 4, Scope: PerBlock, ungated: true, field: at(func(p *P) any { return &p.RuntimeDir })},
			{Name: "capabilities", Type: List, Values: cluster.Capabilities, NotWith: agents, Class: NeedsStop, Example: `["CAP_NET_BIND_SERVICE"]`, Doc: "Linux capabilities that the process keeps when it runs as a user other than root.",
				Level: 4, Scope: PerBlock, ungated: true, field: at(func(p *P) any { return &p.Capabilities })},
			{Name: "memory_max", Type: Size, Min: 1 << 20, Max: 1 << 50, NotWith: []string{"systemd"}, Class: NeedsStop, Example: `"4GiB"`, Doc: "Memory limit of the process and its children. 0 means unlimited. It requires the memory controller of cgroup v2.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.MemoryMax })},
			{Name: "files_max", Type: Int, Max: 1 << 30, NotWith: []string{"systemd"}, Class: NeedsStop, Example: "65536", Doc: "Maximum number of open files. 0 keeps the system default.",
				Level: 3, Scope: PerBlock, field: at(func(p *P) any { return &p.FilesMax })},
			allowUnfencedKey(func(p *P) any { return &p.AllowUnfenced }),
		},
	}
	return listed(b, func(s *cluster.ServiceSpec) *[]P { return &s.Processes }, func(p *P) *string { return &p.Name })
}

func checkBlock() *Block {
	type C = cluster.CheckSpec
	target := at(func(c *C) any { return &c.Target })
	kind := func(name string, level uint64, example, doc string, syntax func(string) (string, *wrong)) Key {
		return Key{Name: name, Kind: true, Type: String, Class: Live, Example: example, Doc: doc, syntax: syntax,
			Level: level, Scope: PerBlock, field: target}
	}
	b := &Block{
		Name: "check", Label: NameLabel, Level: 3, Class: Live, Doc: "A health check of the service.",
		kind:   func(v any) *string { return &v.(*C).Kind },
		preset: checkPreset,
		Keys: []Key{
			kind("tcp", 3, `"127.0.0.1:5432"`, "Succeeds if a TCP connection to host:port is accepted.", hostPortSyntax),
			kind("http", 3, `"http://127.0.0.1/health"`, "Succeeds if the URL returns a successful HTTP status.", httpSyntax),
			kind("postgres", 3, `"host=/run/postgresql user=postgres"`, "Succeeds if the PostgreSQL server at this connection string answers a query.", postgresSyntax),
			kind("mysql", 5, `"check@unix(/run/mysqld/mysqld.sock)/"`, "Succeeds if the MySQL server at this data source name answers a query.", mysqlSyntax),
			kind("redis", 6, `"127.0.0.1:6379"`, "Succeeds if the Redis server at host:port answers PING.", hostPortSyntax),
			kind("dns", 3, `"example.org@127.0.0.1:53"`, "Succeeds if the DNS server answers a query for the name, given as name@server:port.", dnsSyntax),
			kind("smtp", 3, `"127.0.0.1:25"`, "Succeeds if the SMTP server at host:port sends its greeting.", hostPortSyntax),
			kind("rpc", 5, `"127.0.0.1:111"`, "Succeeds if the RPC server at host:port answers a call to the null procedure.", hostPortSyntax),
			kind("ping", 3, `"10.0.0.1"`, "Succeeds if the host answers an ICMP echo request.", hostSyntax),
			{Name: "exec", Kind: true, Type: Argv, Class: Live, Example: `["/usr/local/bin/check-app"]`, Doc: "Succeeds if the command exits with status 0.",
				Level: 3, Scope: PerBlock, field: at(func(c *C) any { return &c.Argv })},
			kind("systemd", 4, `"app.service"`, "Succeeds if the systemd unit is active or reloading.", unitSyntax),
			kind("ocf", 5, `"heartbeat:pgsql"`, "Succeeds if the monitor action of the OCF resource agent succeeds.", ocfSyntax),
			kind("heartbeat", 3, `"app"`, "Succeeds if the named process sends a heartbeat at least once per `timeout`.", nameSyntax),
			{Name: "plugin", Kind: true, Type: Argv, Class: Live, Example: `["/usr/lib/nagios/plugins/check_load", "-w", "8", "-c", "32"]`,
				Doc:   "Runs a monitoring plug-in. WARNING raises an alarm, CRITICAL is a failure, and UNKNOWN counts as not run.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.Argv })},
			kind("file", 5, `"/srv/app/ready"`, "Succeeds if the file exists and can be read.", pathSyntax),
			kind("disk", 5, `"/srv/app"`, "Succeeds if the file system of this directory is writable, or if this block device can be read.", diskCheckSyntax),
			kind("raid", 5, `"/dev/md0"`, "Succeeds if the Linux software RAID array is active. A degraded array raises an alarm.", pathSyntax),
			{Name: "params", Type: Map, Class: Live, Example: `{ pgdata = "/srv/db" }`, Only: &Cond{"ocf", nil}, syntax: textSyntax,
				Doc:   "Parameters of the OCF resource agent. Defaults to those of the service's process with the same agent.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.Params })},
			{Name: "depth", Type: Int, Max: 100, Class: Live, Example: "10", Only: &Cond{"ocf", nil}, Doc: "How thorough the monitor action is (OCF_CHECK_LEVEL), usually 0, 10 or 20.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.Depth })},
			{Name: "password_file", Type: String, Class: Live, Example: `"/etc/hanode/mysql.password"`, Only: &Cond{"mysql or redis", nil}, syntax: pathSyntax,
				Doc:   "File on each node whose first line is the password, or a Redis configuration file with `requirepass`. It is read at each run.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.PasswordFile })},
			{Name: "program", Type: String, Class: Live, Example: `"nfs"`, Only: &Cond{"rpc", nil}, syntax: rpcProgramSyntax,
				Doc:   "RPC program that must answer, as a name or a number. If host:port is rpcbind, the check calls the port that is registered there.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.Program })},
			{Name: "max_age", Type: Duration, Min: 1000 * ms, Max: 365 * day, Class: Live, Example: `"5m"`, Only: &Cond{"file", nil}, Doc: "The check fails if the file was last modified longer ago than this.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.MaxAge })},
			{Name: "min_free", Type: Size, Min: 1, Max: 1 << 50, Class: Live, Example: `"1GiB"`, Only: &Cond{"disk", nil}, Doc: "The check raises an alarm if the file system has less free space than this.",
				Level: 5, Scope: PerBlock, field: at(func(c *C) any { return &c.MinFree })},
			{Name: "every", Type: Duration, Default: time.Second, Min: 10 * ms, Max: day, Class: Live, Doc: "Interval between runs of the check.",
				Level: 3, Scope: PerBlock, field: at(func(c *C) any { return &c.Every })},
			{Name: "timeout", Type: Duration, Default: time.Second, Min: ms, Max: hour, Class: Live, Doc: "Time limit for one run of the check.",
				Level: 3, Scope: PerBlock, field: at(func(c *C) any { return &c.Timeout })},
			{Name: "failures", Type: Int, Default: 3, Min: 1, Max: 1000, Class: Live, Doc: "Number of consecutive failures before the check is marked as failed.",
				Level: 3, Scope: PerBlock, field: at(func(c *C) any { return &c.Failures })},
			{Name: "for", Type: Duration, Min: ms, Max: day, NotWith: []string{"failures"}, Class: Live, Example: `"30s"`, Doc: "Marks the check as failed after it has been failing for this long. Use it instead of `failures`.",
				Level: 3, Scope: PerBlock, field: at(func(c *C) any { return &c.For })},
			{Name: "strict", Type: Bool, Class: Live, Example: "true",
				Doc:   "Applies `on_failure` even if a restart is unlikely to help: when the server refuses the check, the check cannot start, or a ping or a disk fails.",
				Level: 6, Scope: PerBlock, field: at(func(c *C) any { return &c.Strict })},
			{Name: "from", Type: List, Default: []string{"active"}, Values: []string{"active", "standby", "witness", cluster.FromDrill}, Class: Live, Example: `["active", "standby"]`,
				Doc:   "Members that run the check. A drill runs the checks of the active node, and also those that list drill. Use drill alone for a check that writes.",
				Level: 3, Scope: PerBlock, valueLevel: valuesAt(5, cluster.FromDrill),
				field: at(func(c *C) any { return &c.From })},
		},
		Blocks: []*Block{{
			Name: "on_failure", Level: 3, Class: Live, Doc: "What to do when this check fails.", Keys: onFailureKeys(Live), done: onFailureDone,
			make: func(any) any { return new(cluster.OnFailure) },
			put:  func(parent any, _ string, v any) { parent.(*C).OnFailure = v.(*cluster.OnFailure) },
			each: func(parent any, f func(any)) {
				if o := parent.(*C).OnFailure; o != nil {
					f(o)
				}
			},
		}},
	}
	b.key("systemd").ungated = true
	allow := allowUnfencedKey(func(c *C) any { return &c.AllowUnfenced })
	allow.Only = &Cond{"exec or plugin", nil}
	b.Keys = append(b.Keys, allow)
	b.Keys = append(b.Keys, accountKeys(allow.Only, func(c *C) *cluster.Account { return &c.Account })...)
	return listed(b, func(s *cluster.ServiceSpec) *[]C { return &s.Checks }, func(c *C) *string { return &c.Name })
}

func allowUnfencedKey[B any](of func(*B) any) Key {
	return Key{Name: "allow_unfenced", Type: Bool, Class: Live, Example: "true",
		Level: 5, Scope: PerBlock, field: at(of),
		Doc: "Allows commands that start work that hanode cannot fence, such as `docker run` or `systemctl start`. That work may run on two nodes at once (split brain)."}
}

// accountKeys are user and group of a block that runs a short program.
func accountKeys[B any](only *Cond, of func(*B) *cluster.Account) []Key {
	return []Key{
		{Name: "user", Type: String, Only: only, Class: Live, Example: `"nobody"`, Doc: "User that the command runs as. Defaults to root.", syntax: userSyntax,
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).User })},
		{Name: "group", Type: String, Only: only, Class: Live, Example: `"nogroup"`, Doc: "Group that the command runs as. Defaults to the user's primary group.", syntax: userSyntax,
			Level: 5, Scope: PerBlock, field: at(func(b *B) any { return &of(b).Group })},
	}
}

// backoffMax is where the doubling of on_failure's backoff ends.
const backoffMax = 30 * time.Second

func onFailureDone(v any) {
	o := v.(*cluster.OnFailure)
	o.BackoffMax = max(backoffMax, o.Backoff)
}

// The class is that of the block: the supervision of the processes takes it over only as they start, the checks at once.
func onFailureKeys(class Class) []Key {
	type O = cluster.OnFailure
	return []Key{
		{Name: "restarts", Type: Int, Default: 2, Max: 1000, Class: class, Doc: "Maximum number of restarts on the same node in the time window `within`.",
			Level: 3, Scope: PerBlock, field: at(func(o *O) any { return &o.Restarts })},
		{Name: "within", Type: Duration, Default: 10 * time.Minute, Min: 1000 * ms, Max: 30 * day, Class: class, Doc: "Time window in which restarts are counted.",
			Level: 3, Scope: PerBlock, field: at(func(o *O) any { return &o.Within })},
		{Name: "backoff", Type: Duration, Default: time.Second, Max: hour, Class: class, Doc: "Minimum delay before a restart. It doubles with each further restart, up to 30s, less the time for which the program ran.",
			Level: 3, Scope: PerBlock, field: at(func(o *O) any { return &o.Backoff })},
		{Name: "then", Type: Word, Default: "failover", Values: []string{"failover", "stop", "ignore"}, Class: class, Doc: "What to do when the restart limit is reached.",
			Level: 3, Scope: PerBlock, field: at(func(o *O) any { return &o.Then })},
	}
}

func hookLevel(at string) uint64 {
	return max(valuesAt(4, "before-site", "after-site")(at), valuesAt(5, cluster.BeforeMark, cluster.AfterMark)(at))
}

func hookBlock() *Block {
	type H = cluster.HookSpec
	var moments []string
	for _, m := range []string{"start", "stop", "announce", "failover", "site", "mark"} {
		moments = append(moments, "before-"+m, "after-"+m)
	}
	return listed(&Block{
		Name: "hook", Label: NameLabel, Level: 3, Class: Live, order: true, Doc: "A command that runs before or after an event in the life cycle of the service.",
		Keys: append([]Key{
			{Name: "at", Type: Word, Required: true, Values: moments, Class: Live, Example: `"after-start"`, Doc: "When the hook runs.",
				Level: 3, Scope: PerBlock, valueLevel: hookLevel, field: at(func(h *H) any { return &h.At })},
			{Name: "exec", Type: Argv, Required: true, Class: Live, Example: `["/usr/local/bin/hook"]`, Doc: "Command to run.",
				Level: 3, Scope: PerBlock, field: at(func(h *H) any { return &h.Exec })},
			{Name: "timeout", Type: Duration, Default: 10 * time.Second, Min: ms, Max: hour, Class: Live, Doc: "Time limit for the command.",
				Level: 3, Scope: PerBlock, field: at(func(h *H) any { return &h.Timeout })},
			{Name: "may_fail", Type: Bool, Class: Live, Example: "true", Doc: "Only logs a failure or timeout of the hook. It raises no alarm and does not prevent the service from starting.",
				Level: 5, Scope: PerBlock, field: at(func(h *H) any { return &h.MayFail })},
			{Name: "process", Type: String, Class: Live, Example: `"app"`, syntax: nameSyntax,
				Doc:   "Runs the hook with the account, privileges, environment, umask and working directory of this process, after creating its `runtime_directory`. If the hook sets `user`, the account and privileges of the process do not apply.",
				Level: 5, Scope: PerBlock, field: at(func(h *H) any { return &h.Process })},
			allowUnfencedKey(func(h *H) any { return &h.AllowUnfenced }),
		}, accountKeys(nil, func(h *H) *cluster.Account { return &h.Account })...),
	}, func(s *cluster.ServiceSpec) *[]H { return &s.Hooks }, func(h *H) *string { return &h.Name })
}

func alertBlock[P any](slice func(*P) *[]cluster.AlertSpec) *Block {
	type A = cluster.AlertSpec
	target := at(func(a *A) any { return &a.Target })
	return listed(&Block{
		Name: "alert", Label: NameLabel, Level: 3, Class: Live, Doc: "A destination for alarm notifications.",
		kind: func(v any) *string { return &v.(*A).Kind },
		Keys: append([]Key{
			{Name: "exec", Kind: true, Type: Argv, Class: Live, Example: `["/usr/local/bin/page"]`, Doc: "Command to run for each notification.",
				Level: 3, Scope: PerBlock, field: at(func(a *A) any { return &a.Argv })},
			{Name: "mail", Kind: true, Type: String, Class: Live, Example: `"oncall@example.org"`, Doc: "Email address to notify.", syntax: mailSyntax,
				Level: 3, Scope: PerBlock, field: target},
			{Name: "webhook", Kind: true, Type: String, Class: Live, Example: `"https://example.org/alarm"`, Doc: "URL that receives each notification as an HTTP POST request.", syntax: httpSyntax,
				Level: 3, Scope: PerBlock, field: target},
			{Name: "syslog", Kind: true, Type: String, Class: Live, Example: `"local"`, Doc: "Syslog destination: local, udp://HOST:PORT or tcp://HOST:PORT.", syntax: syslogSyntax,
				Level: 3, Scope: PerBlock, field: target},
			{Name: "console", Kind: true, Type: String, Class: Live, Example: `"/dev/console"`, Doc: "System console or other terminal device on which each notification is displayed.", syntax: consoleSyntax,
				Level: 5, Scope: PerBlock, field: target},
			{Name: "severity", Type: Word, Default: "warn", Values: []string{"info", "warn", "crit"}, Class: Live, Doc: "Minimum severity of the alarms to send.",
				Level: 3, Scope: PerBlock, field: at(func(a *A) any { return &a.Severity })},
			{Name: "repeat", Type: Duration, Default: time.Hour, Min: 1000 * ms, Max: 30 * day, Class: Live, Doc: "Interval at which the notification is repeated until the alarm is acknowledged.",
				Level: 3, Scope: PerBlock, field: at(func(a *A) any { return &a.Repeat })},
			{Name: "combine", Type: Bool, Class: Live, Example: "true",
				Doc:   "Makes a top-level exec or webhook alert combine the alarms of an incident into one notification. Other top-level alerts always do, and those of a service never do.",
				Level: 6, Scope: PerBlock, field: at(func(a *A) any { return &a.Combine })},
		}, accountKeys(&Cond{"exec", nil}, func(a *A) *cluster.Account { return &a.Account })...),
	}, slice, func(a *A) *string { return &a.Name })
}
