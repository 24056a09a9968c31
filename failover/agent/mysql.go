package agent

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"

	"github.com/hanode/hanode/cluster"
)

// queryMySQL succeeds if a MySQL or MariaDB server answers a query. On a Unix socket it connects as the system user with the name of the
// database user, as socket authentication requires.
func queryMySQL(ctx context.Context, spec *cluster.CheckSpec) (_ string, err error) {
	defer survivePanic(&err)
	cfg, err := mysql.ParseDSN(spec.Target)
	if err != nil {
		return "", err
	}
	if spec.PasswordFile != "" {
		text, err := readPasswordFile(spec.PasswordFile)
		if err != nil {
			return "", err
		}
		cfg.Passwd = firstLine(text)
	}
	cfg.Logger, cfg.AllowAllFiles, cfg.DialFunc = &mysql.NopLogger{}, false, dialLocallyAs(cfg.User, dial)
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return "", err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	var version string
	if err := db.QueryRowContext(ctx, "select version()").Scan(&version); err != nil {
		return "", err
	}
	return "server " + version + " is responding", nil
}

func checkDSN(dsn string) (err error) {
	defer survivePanic(&err)
	_, err = mysql.ParseDSN(dsn)
	return err
}

// survivePanic turns a panic of the driver into an error. The option "strict" causes one, and so can a malformed reply.
func survivePanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the MySQL driver failed: %v", p)
	}
}

func firstLine(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	return strings.TrimSuffix(first, "\r")
}

const maxPasswordFile = 1 << 20

func readPasswordFile(path string) (_ string, err error) {
	defer func() {
		if err != nil {
			err = cannotRun{fmt.Errorf("cannot read password_file: %w", err)}
		}
	}()
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", errors.New(path + " is not a regular file")
	}
	b, err := io.ReadAll(io.LimitReader(f, maxPasswordFile))
	return string(b), err
}
