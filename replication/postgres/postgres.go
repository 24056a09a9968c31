// Package postgres observes and controls one PostgreSQL server for package native. It decides nothing.
//
// It connects as the database's own user through the Unix socket, runs PostgreSQL's tools from the directory of the server's
// program, and accesses files only with that user's permissions. Its settings are in postgresql.auto.conf.
//
// A Driver is not safe for concurrent use, except for Checkpoint and ProbeDisk.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/replication/native"
)

// Role is the database role with which standbys connect to the primary.
const Role = "hanode_replication"

const (
	minVersion   = 15
	queryTimeout = 2 * time.Second
)

// Config describes one server.
type Config struct {
	Self cluster.MemberNo
	Spec func() *cluster.ServiceSpec // with a replication block

	// Run runs a program as the database's user, and returns its output and exit status.
	Run func(ctx context.Context, argv []string) (output []byte, status int, err error)
	// Dial connects to a Unix socket as a user.
	Dial func(ctx context.Context, user, path string) (net.Conn, error)
}

// Driver controls one server.
type Driver struct {
	Config
	conn     *pgconn.PgConn // to the local server; nil: none is open
	prepared bool           // prepareSQL has run on conn

	waits      native.Waits
	order      []cluster.MemberNo // of the standbys in synchronous_standby_names
	accepted   []string           // the values of that setting that may be in effect
	senders    []string           // the PIDs of the WAL senders that have used a standby's slot
	namesake   error              // another client has the name of a standby
	nudgeUntil time.Time
	password   string // that the role was last given
	reload     bool   // the server has not read its changed settings yet
	gapEnd     uint64 // the last segment of a standby that cannot continue
	gapSince   time.Time
}

// New returns a driver. It does not access the server.
func New(c Config) *Driver { return &Driver{Config: c} }

// Close closes the connection to the server.
func (d *Driver) Close() {
	if d.conn != nil {
		hangUp(d.conn)
		d.conn, d.prepared = nil, false
	}
}

func hangUp(c *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = c.Close(ctx) // the socket is closed in any case
}

func (d *Driver) user() string { return d.Spec().Database().User }

func (d *Driver) dataDir() string { return d.Spec().Replication.DataDirectory }

// workDir has the password file, clones in progress and divergent data.
func (d *Driver) workDir() string { return d.dataDir() + ".hanode" }

// tool runs one of PostgreSQL's programs, which must succeed.
func (d *Driver) tool(ctx context.Context, name string, args ...string) (string, error) {
	out, status, err := d.tryTool(ctx, name, args...)
	if err == nil && status != 0 {
		lines := strings.Split(strings.TrimSpace(out), "\n")
		err = fmt.Errorf("%s exited with status %d: %s", name, status, strings.Join(lines[max(len(lines)-3, 0):], "; "))
	}
	return out, err
}

func (d *Driver) tryTool(ctx context.Context, name string, args ...string) (output string, status int, err error) {
	program, err := filepath.EvalSymlinks(d.Spec().Database().Start[0])
	if err != nil {
		return "", 0, err
	}
	out, status, err := d.Run(ctx, append([]string{filepath.Join(filepath.Dir(program), name)}, args...))
	return string(out), status, err
}

// sessionSettings keep the defaults of the database from affecting hanode's queries, and those queries out of its log.
func (d *Driver) sessionSettings() map[string]string {
	settings := map[string]string{"application_name": "hanode", "search_path": "pg_catalog",
		"default_transaction_read_only": "off", "default_transaction_isolation": "read committed", "standard_conforming_strings": "on",
		"log_statement": "none", "log_min_duration_statement": "-1", "log_duration": "off", "log_min_error_statement": "panic"}
	for _, name := range d.timeouts() {
		settings[name] = "0"
	}
	return settings
}

// timeouts lists the settings with which a server can end hanode's statements. A server refuses a connection with a setting
// that it does not know. All nodes have the same major version, and one without data only sends short queries.
func (d *Driver) timeouts() []string {
	names := []string{"statement_timeout", "lock_timeout", "idle_session_timeout"}
	if version, _ := d.readFile(filepath.Join(d.dataDir(), "PG_VERSION")); majorVersion(version) >= 17 {
		names = append(names, "transaction_timeout")
	}
	return names
}

// majorVersion parses the file PG_VERSION. It returns 0 for anything but a number.
func majorVersion(content []byte) int {
	major, _ := strconv.Atoi(strings.TrimSpace(string(content)))
	return major
}

// connect opens a connection to the local server, at the socket that postmaster.pid names.
func (d *Driver) connect(ctx context.Context) (*pgconn.PgConn, error) {
	pid, err := d.pidFile()
	switch {
	case err != nil:
		return nil, fmt.Errorf("PostgreSQL is not running in %s: %w", d.dataDir(), err)
	case len(pid) < 8 || strings.TrimSpace(pid[7]) == "starting": // a connection would only add an error to its log
		return nil, errors.New("PostgreSQL is starting")
	case !filepath.IsAbs(pid[4]):
		return nil, errors.New("PostgreSQL has no Unix socket yet; unix_socket_directories must begin with an absolute path")
	}
	cfg, err := pgconn.ParseConfig("host=/ dbname=postgres sslmode=disable user=" + quoteOption(d.user()))
	if err != nil {
		return nil, err
	}
	cfg.RuntimeParams = d.sessionSettings()
	cfg.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return d.Dial(ctx, d.user(), filepath.Join(pid[4], ".s.PGSQL."+pid[3]))
	}
	c, err := pgconn.ConnectConfig(ctx, cfg)
	if reply, ok := errors.AsType[*pgconn.PgError](err); ok && reply.Code != cannotConnectNow {
		return nil, fmt.Errorf("%w of user %s: %s", native.ErrRefused, d.user(), reply.Message)
	} else if ok {
		return nil, reply
	}
	return c, err
}

// cannotConnectNow is the SQLSTATE of a server that is starting or shutting down.
const cannotConnectNow = "57P03"

func (d *Driver) pidFile() (lines []string, err error) {
	content, err := d.readFile(filepath.Join(d.dataDir(), "postmaster.pid"))
	return strings.Split(string(content), "\n"), err
}

// query runs SQL on the local server, and returns the rows of all its statements. NULL is the empty string.
func (d *Driver) query(ctx context.Context, sql string) (rows [][]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if d.conn == nil {
		if d.conn, err = d.connect(ctx); err != nil {
			return nil, err
		}
	}
	if rows, err = queryOn(ctx, d.conn, sql); err != nil {
		d.Close()
	}
	return rows, err
}

func queryOn(ctx context.Context, c *pgconn.PgConn, sql string) (rows [][]string, err error) {
	results, err := c.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, result := range results {
		for _, values := range result.Rows {
			row := make([]string, len(values))
			for i, v := range values {
				row[i] = string(v)
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

func (d *Driver) readPassword() (string, error) {
	return smallfile.Password(d.Spec().Replication.PasswordFile)
}

// quoteOption quotes a value in a libpq connection string.
func quoteOption(s string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s) + "'"
}

// quoteSQL quotes a string literal.
func quoteSQL(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// parseLSN returns 0 for anything but a position in PostgreSQL's notation.
func parseLSN(s string) native.Position {
	high, low, _ := strings.Cut(s, "/")
	h, err := strconv.ParseUint(high, 16, 32)
	l, err2 := strconv.ParseUint(low, 16, 32)
	if err != nil || err2 != nil {
		return 0
	}
	return native.Position(h<<32 | l)
}

// Format writes a position in PostgreSQL's notation.
func (*Driver) Format(p native.Position) string {
	return fmt.Sprintf("%X/%X", uint64(p>>32), uint32(p))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
