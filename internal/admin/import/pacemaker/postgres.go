package pacemaker

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var postgresParameters = byName(map[string]fate{
	`node_list master_ip repuser primary_conninfo_opt restart_on_promote replication_slot_name tmpdir xlog_check_count crm_attr_timeout check_wal_receiver
	 recovery_template`: notNeeded("hanode connects, compares and promotes the standbys itself"),
	"psql pglibs pgdb ctl_opt monitor_user monitor_password stop_escalate stop_escalate_in_slave": notNeeded("hanode starts, checks and stops PostgreSQL itself"),
	"logfile":         {convert.Otherwise, "the server's output goes to hanode service logs"},
	"maxlag":          {convert.Otherwise, "only a standby that is in sync is promoted"},
	"restore_command": missing("standbys do not read the archive, and are cloned if they fall behind by more than max_retained_wal"),
	"archive_cleanup_command recovery_end_command": missing("set it in postgresql.conf on every node"),
})

var postgresVersion = lazyregexp.New(`(?:postgres(?:ql)?|pgsql)[-/]?(\d{1,2})(?:\.\d+)?(?:/|$)`)

// database converts a promotable clone of the agent pgsql or pgsqlms (PAF).
func (c *converter) database(s *service, r *resource) {
	p := r.params
	bin := cmp.Or(p.value("bindir"), path.Dir(cmp.Or(p.value("pgctl"), "/usr/bin/pg_ctl")))
	pgdata, user := cmp.Or(p.value("pgdata"), "/var/lib/pgsql/data"), cmp.Or(p.value("system_user", "pgdba"), "postgres")
	port, badPort := strconv.Atoi(cmp.Or(p.value("pgport"), "5432"))
	options, socket := p.value("start_opts", "start_opt"), cmp.Or(p.value("socketdir"), "/var/run/postgresql")
	for _, dir := range []string{bin, pgdata} {
		if m := postgresVersion.FindStringSubmatch(dir); m != nil {
			if version, _ := strconv.Atoi(m[1]); version < 15 {
				r.refuse("a replication block needs PostgreSQL 15 or later, and its paths name version " + m[1] + ". Upgrade first, or keep the data on a volume")
			}
		}
	}
	switch {
	case r.agent == "pgsql" && !oneOf(p.value("rep_mode"), "sync async"):
		r.refuse("its rep_mode is neither sync nor async, so it has no streaming standby to promote")
	case badPort != nil:
		r.refuse("its pgport is not a number")
	case strings.ContainsAny(options, `"'\$`+"`") || isSecret("", options):
		r.refuse("its start options contain quoting or a password. Move them to postgresql.conf")
	case !plainWord.MatchString(user) || !plainWord.MatchString(socket):
		r.refuse("its user or socket directory has special characters")
	}
	if r.why != "" || len(s.nodes) == 0 {
		return
	}
	start := []string{path.Join(bin, "postgres"), "-D", pgdata}
	if config := p.value("config"); config != "" {
		start = append(start, "-c", "config_file="+config)
	}
	if p["pgport"] != nil {
		start = append(start, "-p", strconv.Itoa(port))
	}
	if host := p.value("pghost"); strings.HasPrefix(host, "/") && plainWord.MatchString(host) {
		socket = host
		c.carry(r, "the check of PostgreSQL", "pghost")
	} else {
		c.tell(p["pghost"], convert.Missing, "standbys connect to the nodes' own addresses. Make sure that listen_addresses includes them")
	}
	start = append(start, strings.Fields(options)...)
	mode, datadir := cmp.Or(p.value("rep_mode"), "sync"), path.Clean(cmp.Or(p.value("datadir"), pgdata))
	password := "/etc/hanode/" + s.name + "-replication.password"
	r.name, s.processes[r] = s.label("process", "postgres"), true
	s.write(r, fmt.Sprintf("replication {\nengine = \"postgres\"\ndata_directory = %s\npassword_file = %q\nmode = %q\nport = %d\n}\n\n"+
		"process %q {\nstart = %s\nuser = %q\nstandby = \"hot\"\nstop_signal = \"INT\"\nstart_timeout = \"10m\"\n}\n\ncheck %q {\npostgres = %q\ntimeout = \"5s\"\n}",
		convert.Quote(datadir), password, mode, port,
		r.name, convert.QuoteList(start), user, s.label("check", "sql"), fmt.Sprintf("host=%s port=%d user=%s", socket, port, user)))
	how := "replication in service " + convert.Quote(s.name)
	if r.agent == "pgsqlms" {
		c.tell(r.element, convert.Otherwise, how+`, with mode = "sync". The CIB does not show whether commits waited for a standby. Write "async" if they should not`)
	} else {
		c.tell(r.element, convert.Otherwise, how+", which promotes only a standby that is in sync, and rewinds the former primary")
	}
	c.carry(r, how, "bindir", "pgctl", "pgdata", "datadir", "system_user", "pgdba", "pgport", "start_opts", "start_opt", "config", "socketdir", "rep_mode")
	c.parameterFates(r, postgresParameters)
	c.skipOperations(r, "hanode starts, checks and promotes PostgreSQL itself")
	s.setup = append(s.setup, Step{"On every node of " + s.name + ", write the same new password to " + password + `. Add the line "host postgres,replication hanode_replication samenet scram-sha-256" ` +
		"to pg_hba.conf, before any line that rejects replication. Remove primary_conninfo, synchronous_standby_names and the agent's include file from postgresql.conf.",
		[]string{"install -D -m 600 /dev/null " + password, "editor " + password}},
		Step{"On " + s.nodes[0].name + ", promote the database if the agent has demoted it before stopping it. hanode does not adopt a standby.",
			[]string{promoteCommand(user, bin, pgdata, datadir, start[3:])}})
}

// promoteCommand returns a shell command that turns a stopped standby into a stopped primary, without admitting clients.
// Removing standby.signal is not enough, because the control file also records the recovery.
func promoteCommand(user, bin, pgdata, datadir string, options []string) string {
	var serverOptions []string
	for _, option := range options {
		serverOptions = append(serverOptions, shellWord(option)) // pg_ctl passes them to a shell
	}
	serverOptions = append(serverOptions, "-c listen_addresses=")
	control := "runuser -u " + user + " -- " + shellWord(path.Join(bin, "pg_ctl")) + " -t 3600 -D "
	return fmt.Sprintf("[ ! -e %s ] || { %s%s -o %s start && %[2]s%[5]s promote && %[2]s%[5]s stop; }", shellWord(path.Join(datadir, "standby.signal")),
		control, shellWord(pgdata), shellWord(strings.Join(serverOptions, " ")), shellWord(datadir))
}

// followsStandby converts a rule that places a service by the node attribute in which the agent pgsql publishes the state of a standby.
func (c *converter) followsStandby(rule *element, services []*service) bool {
	if len(rule.Children) == 0 {
		return false
	}
	id, isStatus := strings.CutSuffix(rule.Children[0].Get("attribute"), "-status")
	db := c.resources[id]
	if !isStatus || db == nil || db.kind != kindDatabase || slices.Contains(services, db.service) {
		return false
	}
	// The rules that follow the preference for a standby describe the fallback to the primary.
	x := rule.Children[0]
	points, _ := score(rule.Get("score"))
	prefers := points > 0 && x.Get("operation") == "eq" && strings.HasPrefix(x.Get("value"), "HS:")
	if !prefers && slices.ContainsFunc(services, func(s *service) bool { return s.reads != db.service }) {
		for _, s := range services {
			s.block(rule, "a rule places it by the state of "+db.id+". Add requires or readers")
		}
		return false
	}
	for _, s := range services {
		s.reads, db.service.dependents = db.service, append(db.service.dependents, dependent{s, rule})
	}
	c.tellAll(rule, convert.Otherwise, "readers, which keeps the service on a current standby, or else on the primary's node")
	return true
}
