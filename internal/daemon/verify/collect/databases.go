package collect

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/daemon/verify"
)

func (a *app) postgres() {
	overrides := map[string]string{}
	for i, arg := range a.argv {
		if setting, ok := strings.CutPrefix(arg, "--"); ok || i > 0 && a.argv[i-1] == "-c" {
			key, value, _ := strings.Cut(setting, "=")
			overrides[strings.ReplaceAll(key, "-", "_")] = value
		}
	}
	for option, key := range map[string]string{"-h": "listen_addresses", "-k": "unix_socket_directories"} {
		if values := a.options(option); len(values) > 0 {
			overrides[key] = values[len(values)-1]
		}
	}
	if slices.Contains(a.argv, "-F") {
		overrides["fsync"] = "off"
	}
	if slices.Contains(a.argv, "-i") {
		overrides["listen_addresses"] = "*"
	}
	dir := cmp.Or(a.option("-D"), a.process.Env["PGDATA"])
	if dir == "" && overrides["config_file"] == "" {
		a.err = errors.New("the command line does not name the data directory of PostgreSQL")
		a.out.Versions.Why, a.out.DataMode.Why, a.out.PIDReused.Why = a.err.Error(), a.err.Error(), a.err.Error()
		a.out.Rejected.Why = a.err.Error()
		return
	}
	dir = absolute(a.process.Dir, dir)
	a.main(cmp.Or(overrides["config_file"], dir+"/postgresql.conf"))
	a.set["listen_addresses"] = "localhost"
	a.postgresFile(a.out.Config, true)
	data := absolute(a.process.Dir, cmp.Or(overrides["data_directory"], a.set["data_directory"], dir))
	a.testPostgres(data)
	shared := a.content.String()
	if a.postgresFile(data+"/postgresql.auto.conf", false); a.service.Replication != nil { // that file depends on the node's role
		a.content.Reset()
		a.content.WriteString(shared)
	}
	for key, value := range overrides {
		a.set[key] = value
	}
	hba := absolute(data, cmp.Or(a.set["hba_file"], filepath.Dir(a.out.Config)+"/pg_hba.conf"))
	a.require(hba)
	a.postgresRules(hba)
	a.postgresRules(absolute(data, cmp.Or(a.set["ident_file"], filepath.Dir(a.out.Config)+"/pg_ident.conf")))
	if slices.Contains([]string{"on", "true", "yes", "1"}, a.set["ssl"]) {
		a.require(absolute(data, cmp.Or(a.set["ssl_cert_file"], "server.crt")))
		a.require(absolute(data, cmp.Or(a.set["ssl_key_file"], "server.key")))
	}
	a.data(data, data+"/pg_wal")
	tablespaces, _ := readDir(a.stored(a.resolve(data+"/pg_tblspc")), 100) // a replica that is still empty has none
	for _, e := range tablespaces {
		a.data(data + "/pg_tblspc/" + e.Name())
	}
	for _, word := range splitList(a.set["listen_addresses"]) {
		a.listen(word)
	}
	// The server starts as long as it can create one of its sockets.
	dirs := splitList(a.set["unix_socket_directories"])
	if a.socketDirs(dirs...); slices.ContainsFunc(dirs, func(d string) bool { return isDir(a.stored(a.resolve(d))) }) {
		a.out.NoRunDir.Value = ""
	}
	stored := a.stored(a.resolve(data))
	a.out.Versions, a.out.DataMode, a.out.PIDReused = verify.Of(a.postgresVersions(stored)), verify.Of(modeOf(stored)), verify.Of(a.reusedPID(stored))
}

func (a *app) noteReplicated(path string) {
	if a.volumeOf(path) != nil || a.volumeOf(a.resolve(filepath.Dir(path))) != nil || a.volumeOf(a.resolve(path)) != nil {
		a.replicated = cmp.Or(a.replicated, path)
	}
}

var postgresError = lazyregexp.New(`(?:LOG:  |FATAL:  |^postgres: |^postmaster: )(.+)`)

// testPostgres runs postgres -C, which parses the configuration, prints one setting and exits. For config_file, it writes
// nothing, loads no library, and reads only postgresql.auto.conf from the data directory, which need not exist.
func (a *app) testPostgres(data string) {
	switch {
	case a.replicated != "":
		a.out.Rejected.Why = a.replicated + " is in a volume, where the configuration test cannot read it on a standby"
		return
	case a.awaitsClone(a.out.Config):
		a.out.Rejected.Why = a.out.Config + " does not exist yet"
		return
	case len(a.missing) > 0:
		a.out.Rejected.Why = a.missing[0] + " does not exist"
		return
	}
	// The server may start although the test rejects these settings. The first depends on the limits of the process.
	undecided := []string{"max_stack_depth"}
	if data = a.resolve(data); a.volumeOf(data) != nil {
		overrides, _ := readFile(a.stored(data + "/postgresql.auto.conf")) // it is optional
		for _, line := range codeLines(overrides) {
			key, _, _ := strings.Cut(line, "=")
			undecided = append(undecided, strings.TrimSpace(key))
		}
		data = "/nonexistent"
	}
	output := a.test(slices.Concat([]string{a.argv[0], "-C", "config_file"}, a.argv[1:], []string{"-D", filepath.Dir(a.out.Config),
		"--config_file=" + a.out.Config, "--data_directory=" + data,
		"--lc_messages=C", "--log_destination=stderr", "--log_min_messages=log", "--log_error_verbosity=terse"})...)
	if a.out.Rejected.Value == "" {
		return
	}
	why := a.out.Rejected.Value
	for line := range strings.SplitSeq(output, "\n") {
		switch m := postgresError.FindStringSubmatch(line); {
		case m == nil, strings.HasPrefix(m[1], "skipping missing"), strings.HasSuffix(m[1], "contains errors"):
		case slices.ContainsFunc(undecided, func(key string) bool { return strings.Contains(m[1], `parameter "`+key+`"`) }):
			why = firstLine(m[1])
		default:
			a.out.Rejected.Value, a.out.Unreadable = firstLine(m[1]), strings.HasPrefix(m[1], "could not ")
			return
		}
	}
	a.out.Rejected = verify.Of("", errors.New("the configuration test is inconclusive: "+why))
}

// postgresRules reads pg_hba.conf or pg_ident.conf, with the files that it includes by a directive or as @FILE.
func (a *app) postgresRules(path string) {
	for _, line := range a.accessRules(path) {
		words := strings.Fields(strings.ReplaceAll(uncomment(line, "#"), ",", " "))
		for i, word := range words {
			file := absolute(filepath.Dir(path), unquote(strings.TrimPrefix(word, "@")))
			switch {
			case i == 1 && words[0] == "include_dir":
				for _, p := range a.matching(file + "/*.conf") {
					a.postgresRules(p)
				}
			case i == 1 && (words[0] == "include" || words[0] == "include_if_exists"), len(word) > 1 && word[0] == '@':
				a.postgresRules(file)
			}
		}
	}
}

func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

func (a *app) postgresFile(path string, required bool) {
	a.noteReplicated(path)
	for _, line := range a.load(path, required) {
		line = uncomment(line, "#")
		at := strings.IndexAny(line, " \t=")
		if at < 0 {
			continue
		}
		switch key, value := strings.ToLower(line[:at]), unquote(strings.TrimLeft(line[at:], " \t=")); key {
		case "include", "include_if_exists":
			a.postgresFile(absolute(filepath.Dir(path), value), key == "include")
		case "include_dir":
			dir := absolute(filepath.Dir(path), value)
			a.require(dir)
			a.noteReplicated(dir)
			for _, p := range a.matching(dir + "/*.conf") {
				a.postgresFile(p, true)
			}
		default:
			a.set[key] = value
		}
	}
}

var (
	serverVersion = lazyregexp.New(`\(PostgreSQL\) (9\.\d|\d+)`)
	dataVersion   = lazyregexp.New(`^(9\.\d|\d{2,3})\n?$`)
)

func (a *app) postgresVersions(data string) (v [2]string, _ error) {
	text, err := readFile(data + "/PG_VERSION")
	if err != nil || !dataVersion.MatchString(text) {
		return v, cmp.Or(err, errors.New("PG_VERSION does not contain a version"))
	}
	if a.volumeOf(a.resolve(a.argv[0])) != nil {
		return v, fmt.Errorf("%s is in a volume", a.argv[0])
	}
	as := cluster.Account{User: a.process.User, Group: a.process.Group}
	if a.process.Systemd != "" { // the program may belong to the unit's user, so it must not run as root
		as = cluster.Account{User: "nobody"}
	}
	exit, err := a.run(a.ctx, commandTime, Command{Argv: []string{a.argv[0], "--version"}, Account: as})
	m := serverVersion.FindStringSubmatch(exit.Output)
	if m == nil {
		return v, cmp.Or(err, fmt.Errorf("%s --version prints no version", a.argv[0]))
	}
	return [2]string{m[1], strings.TrimSpace(text)}, nil
}

// reusedPID returns the PID in postmaster.pid if a process of the server's user has it here. The server would take that for a running instance.
func (a *app) reusedPID(data string) (int, error) {
	text, err := readFile(data + "/postmaster.pid")
	if absent(err) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(firstLine(text))
	if err != nil {
		return 0, errors.New("postmaster.pid does not begin with a PID")
	}
	owner, err := a.field(fmt.Sprintf("/proc/%d/status", pid), "Uid:", 0)
	if absent(err) {
		return 0, nil
	}
	as, other := a.accountOf(a.process)
	if owner != int64(as.uid) {
		pid = 0
	}
	return pid, errors.Join(err, other)
}

func (a *app) mariadb() {
	if !slices.Contains(a.argv, "--no-defaults") && a.main(a.option("--defaults-file"), "/etc/mysql/my.cnf", "/etc/my.cnf") {
		a.mariadbFile(a.out.Config, true)
	}
	if extra := a.option("--defaults-extra-file"); extra != "" {
		a.mariadbFile(absolute(a.process.Dir, extra), true)
	}
	for _, arg := range a.argv {
		if setting, ok := strings.CutPrefix(arg, "--"); ok {
			a.mariadbSetting(setting)
		}
	}
	data := absolute(a.process.Dir, cmp.Or(a.option("--datadir", "-h"), a.set["datadir"], a.Root+"/var/lib/mysql"))
	a.data(data)
	for _, key := range []string{"innodb_log_group_home_dir", "innodb_data_home_dir", "innodb_undo_directory", "aria_log_dir_path"} {
		a.data(absolute(data, a.set[key]))
	}
	a.data(absolute(data, filepath.Dir(a.set["log_bin"])))
	for _, word := range splitList(a.set["bind_address"]) {
		a.listen(word)
	}
	a.socketDirs(filepath.Dir(a.set["socket"]), filepath.Dir(a.set["pid_file"]))
}

func (a *app) mariadbSetting(line string) {
	key, value, _ := strings.Cut(line, "=")
	a.set[strings.ReplaceAll(strings.TrimSpace(key), "-", "_")] = unquote(value)
}

func (a *app) mariadbFile(path string, required bool) {
	server := false
	for _, line := range a.load(path, required) {
		switch word, rest, _ := strings.Cut(uncomment(line, "#"), " "); {
		case word == "!include":
			a.mariadbFile(absolute(filepath.Dir(path), strings.TrimSpace(rest)), false)
		case word == "!includedir":
			for _, p := range a.matching(absolute(filepath.Dir(path), strings.TrimSpace(rest)) + "/*.cnf") {
				a.mariadbFile(p, false)
			}
		case strings.HasPrefix(word, "["):
			server = slices.Contains([]string{"mysqld", "mariadb", "mariadbd", "server", "client-server"}, strings.Trim(word, "[]"))
		case server:
			a.mariadbSetting(uncomment(line, "#"))
		}
	}
}

func (a *app) redis() {
	if len(a.argv) > 1 && !strings.HasPrefix(a.argv[1], "-") {
		a.main(a.argv[1])
		a.redisFile(a.out.Config)
	}
	for _, setting := range strings.Split(strings.Join(a.argv, " "), " --")[1:] {
		key, value, _ := strings.Cut(setting, " ")
		a.set[key] = value
	}
	a.data(absolute(a.process.Dir, a.set["dir"]))
	if acl := a.set["aclfile"]; acl != "" {
		acl = absolute(absolute(a.process.Dir, a.set["dir"]), acl)
		a.require(acl)
		a.accessRules(acl)
	}
	for word := range strings.FieldsSeq(a.set["bind"]) {
		optional, ok := strings.CutPrefix(word, "-") // Redis starts without such an address
		if !ok || optional == "::1" {
			a.listen(optional)
		} else {
			a.set["wildcard"] = "yes"
		}
	}
}

func (a *app) redisFile(path string) {
	for _, line := range a.load(path, true) {
		words := strings.Fields(line)
		key, value := strings.ToLower(words[0]), unquote(strings.Join(words[1:], " "))
		if a.set[key] = value; key == "include" {
			for _, p := range a.matching(absolute(cmp.Or(a.set["dir"], a.process.Dir), value)) {
				a.redisFile(p)
			}
		}
	}
}
