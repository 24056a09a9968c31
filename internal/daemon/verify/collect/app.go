package collect

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// app collects the facts of an application pack about one process.
type app struct {
	*collection
	ctx     context.Context
	service *cluster.ServiceSpec
	process *cluster.ProcessSpec
	argv    []string

	out      verify.App
	set      map[string]string // all settings, including secrets
	content  strings.Builder   // of the configuration outside the volumes
	missing  []string
	dataDirs []string
	binds    []netip.Addr
	read     int   // files
	err      error // the configuration is incomplete

	replicated string // PostgreSQL: a part of the configuration that is in a volume
}

var packs = map[string]func(*app){verify.Postgres: (*app).postgres, verify.MariaDB: (*app).mariadb, verify.Redis: (*app).redis, verify.Nginx: (*app).nginx,
	verify.HAProxy: (*app).haproxy, verify.BIND: (*app).bind, verify.Samba: (*app).samba, verify.Ganesha: (*app).ganesha, verify.Asterisk: (*app).asterisk, verify.Podman: func(*app) {}}

// reported are the settings that checks read. No other setting leaves the node.
var reported = []string{"wildcard", "fsync", "full_page_writes", "synchronous_commit", "innodb_flush_log_at_trx_commit", "appendonly", "appendfsync", "daemonize", "daemon",
	"netbiosname", "graceless", "grace_period", "lease_lifetime", "fsid_type", "filesystem_id", "lockmode"}

func (a *app) collect(kind string) *verify.App {
	a.out.Kind, a.out.Files, a.set = kind, map[string]string{}, map[string]string{}
	if a.process.Systemd != "" && slices.ContainsFunc(a.argv, func(arg string) bool { return strings.Contains(arg, "$") }) {
		a.err = fmt.Errorf("the command line of %s depends on environment variables", a.process.Systemd)
	} else {
		packs[kind](a)
	}
	if a.out.Missing = verify.Of(a.missing, a.err); len(a.missing) > 0 {
		a.out.Missing, a.err = verify.Known(a.missing), errors.New(a.missing[0]+" does not exist")
	}
	settings := map[string]string{}
	for _, key := range reported {
		if value, ok := a.set[key]; ok {
			settings[key] = firstLine(value)
		}
	}
	a.out.Settings, a.out.Digest = verify.Of(settings, a.err), verify.Of(digest(a.content.String()), a.err)
	a.out.DataDirs, a.out.Binds = verify.Of(a.dataDirs, a.err), verify.Of(a.binds, a.err)
	if a.err != nil {
		a.out.NoRunDir = verify.Of("", a.err)
	}
	return &a.out
}

// option returns the value of the last of some options, written as "-c VALUE", "-cVALUE" or "--config=VALUE".
func (a *app) option(names ...string) string {
	all := a.options(names...)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1]
}

func (a *app) options(names ...string) (values []string) {
	for i, arg := range a.argv {
		for _, name := range names {
			switch rest, ok := strings.CutPrefix(arg, name); {
			case !ok || i == 0:
			case rest == "" && i+1 < len(a.argv):
				values = append(values, a.argv[i+1])
			case strings.HasPrefix(rest, "="):
				values = append(values, rest[1:])
			case len(name) == 2 && rest != "":
				values = append(values, rest)
			}
		}
	}
	return values
}

func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join("/", dir, path)
}

// main sets the main configuration file, and reports whether to read it. The default location is only
// the distribution's, so its absence proves nothing about a program that was installed elsewhere.
func (a *app) main(given string, standard ...string) bool {
	if given != "" {
		a.out.Config = absolute(a.process.Dir, given)
		return true
	}
	packaged := strings.HasPrefix(a.argv[0], a.Root+"/usr/") && !strings.HasPrefix(a.argv[0], a.Root+"/usr/local/")
	if at := slices.IndexFunc(standard, a.exists); at >= 0 && packaged {
		a.out.Config = a.Root + standard[at]
		return true
	}
	a.err = fmt.Errorf("the command line does not name the configuration file of %s, and %s does not apply", a.out.Kind, standard[0])
	return false
}

// require notes a file that the application needs. A replica may be incomplete, so a file in a volume is never missing.
func (a *app) require(path string) {
	a.dependsOn(a.service, path)
	if real := a.resolve(path); a.volumeOf(real) == nil {
		if _, err := os.Stat(real); absent(err) && a.awaitsClone(path) {
			a.err = errors.New(a.service.Replication.DataDirectory + " does not contain the database yet")
		} else if absent(err) && !slices.Contains(a.missing, path) {
			a.missing = append(a.missing, path)
		}
	}
}

// awaitsClone reports whether a path is in the empty data directory of a replication block, which is filled from the primary.
func (a *app) awaitsClone(path string) bool {
	r := a.service.Replication
	if r == nil || !verify.Within(r.DataDirectory, path) {
		return false
	}
	entries, err := readDir(r.DataDirectory, 1)
	return absent(err) || err == nil && len(entries) == 0
}

const maxConfigFiles = 200

// load returns a configuration file without its comment lines.
func (a *app) load(path string, required bool) []string {
	lines, inVolume := a.readConfig(path, required)
	if !inVolume {
		a.content.WriteString(strings.Join(lines, "\n"))
	}
	return lines
}

// accessRules records the digest of a file that decides which clients may connect, and returns its lines.
func (a *app) accessRules(path string) []string {
	lines, inVolume := a.readConfig(path, false)
	if !inVolume && len(lines) > 0 {
		a.out.Files[path] = digest(strings.Join(lines, "\n"))
	}
	return lines
}

func (a *app) readConfig(path string, required bool) (lines []string, inVolume bool) {
	if a.read++; a.read > maxConfigFiles || a.content.Len() > maxFile {
		a.err = fmt.Errorf("the configuration of %s has more than %d files or %s", a.out.Kind, maxConfigFiles, human.Bytes(maxFile))
		return nil, false
	}
	a.dependsOn(a.service, path)
	real := a.resolve(path)
	text, err := readFile(a.stored(real))
	inVolume = a.volumeOf(real) != nil
	switch {
	case absent(err) && !required:
	case absent(err) && !inVolume:
		a.require(path)
	case err != nil:
		a.err = err
	}
	return codeLines(text), inVolume
}

// matching expands a pattern with a wildcard in its last element.
func (a *app) matching(pattern string) (paths []string) {
	if !strings.ContainsAny(pattern, "*?[") {
		return []string{pattern}
	}
	dir := filepath.Dir(pattern)
	a.dependsOn(a.service, dir+"/")
	found, _ := filepath.Glob(filepath.Join(a.stored(a.resolve(dir)), filepath.Base(pattern))) // a malformed pattern matches nothing
	for _, p := range found {
		if name := filepath.Base(p); name[0] != '.' && !isDir(p) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

func (a *app) data(dirs ...string) {
	for _, dir := range dirs {
		if dir = a.resolve(dir); !slices.Contains(a.dataDirs, dir) && !slices.ContainsFunc(a.dataDirs, func(have string) bool { return verify.Within(have, dir) }) {
			a.dataDirs = append(a.dataDirs, dir)
		}
	}
}

// listen notes an address, with or without a port. Host names count as any address.
func (a *app) listen(word string) {
	if at, err := netip.ParseAddrPort(word); err == nil {
		word = at.Addr().String()
	}
	addr, err := netip.ParseAddr(word)
	if word == "localhost" {
		addr, err = netip.MustParseAddr("127.0.0.1"), nil
	}
	if err != nil || addr.IsUnspecified() {
		a.set["wildcard"] = "yes"
	} else if !slices.Contains(a.binds, addr) {
		a.binds = append(a.binds, addr)
	}
}

func (a *app) socketDirs(dirs ...string) {
	a.out.NoRunDir = verify.Known("")
	for _, dir := range dirs {
		a.dependsOn(a.service, dir)
		if real := a.resolve(dir); filepath.IsAbs(dir) && a.volumeOf(real) == nil && !isDir(real) {
			a.out.NoRunDir.Value = dir
		}
	}
}

// test runs the application's own configuration test, as the user of the process, and returns its output.
func (a *app) test(argv ...string) (output string) {
	if argv[0] == "" {
		a.out.Rejected.Why = "the configuration test of " + a.out.Kind + " is not installed"
		return ""
	}
	if a.process.EnvFile != "" || a.process.Systemd != "" || a.volumeOf(a.resolve(argv[0])) != nil {
		a.out.Rejected.Why = "the configuration test would not have the environment of the process"
		return ""
	}
	cmd := Command{Argv: argv, Dir: a.process.Dir, Account: cluster.Account{User: a.process.User, Group: a.process.Group}, Groups: a.process.Groups}
	if a.volumeOf(a.resolve(cmd.Dir)) != nil {
		cmd.Dir = ""
	}
	for key, value := range a.process.Env {
		cmd.Env = append(cmd.Env, key+"="+value)
	}
	exit, err := a.run(a.ctx, commandTime, cmd)
	if a.out.Rejected = verify.Of("", err); err == nil && exit.Code != 0 {
		lines := slices.DeleteFunc(strings.Split(exit.Output, "\n"), func(line string) bool {
			return strings.HasPrefix(line, "[NOTICE]") || strings.HasPrefix(line, "Load smb") || strings.HasPrefix(line, "Loaded services") || strings.HasPrefix(line, "Weak crypto")
		})
		a.out.Rejected.Value = firstLine(strings.Join(lines, "\n") + fmt.Sprintf("\nexit status %d", exit.Code))
	}
	return exit.Output
}

// uncomment removes a comment from the end of a line.
func uncomment(line string, markers ...string) string {
	var quote byte
	for i := range len(line) {
		switch ch := line[i]; {
		case ch == quote:
			quote = 0
		case quote != 0:
		case ch == '"' || ch == '\'':
			quote = ch
		case slices.ContainsFunc(markers, func(m string) bool { return strings.HasPrefix(line[i:], m) }):
			return strings.TrimSpace(line[:i])
		}
	}
	return line
}

// statements splits the syntax of nginx, BIND and NFS-Ganesha into words. A brace is the last word of its statement.
func statements(lines []string, comments ...string) (out [][]string) {
	var current []string
	var word strings.Builder
	var quote rune
	inComment := false
	for _, line := range lines {
		if inComment {
			_, line, inComment = strings.Cut(line, "*/")
			inComment = !inComment
		}
		if before, after, ok := strings.Cut(line, "/*"); ok && slices.Contains(comments, "//") {
			_, after, ok = strings.Cut(after, "*/")
			line, inComment = before+after, !ok
		}
		for _, r := range uncomment(line, comments...) + " " {
			switch {
			case r == quote:
				quote = 0
			case quote != 0:
				word.WriteRune(r)
			case r == '"' || r == '\'':
				quote = r
			case !strings.ContainsRune(" \t=;{}", r):
				word.WriteRune(r)
			default:
				if word.Len() > 0 {
					current = append(current, word.String())
					word.Reset()
				}
				if r == '{' || r == '}' {
					current = append(current, string(r))
				}
				if strings.ContainsRune(";{}", r) && len(current) > 0 {
					out, current = append(out, current), nil
				}
			}
		}
	}
	return out
}
