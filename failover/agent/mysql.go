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

// Error numbers with which a working server turns a client away. A restart or a failover would not help.
var (
	mysqlBusy   = map[uint16]bool{1040: true, 1203: true, 1226: true}                                     // too many connections, or a limit of the user
	mysqlDenied = map[uint16]bool{1044: true, 1045: true, 1129: true, 1130: true, 1698: true, 1862: true} // the account, its password or its host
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
		if cfg.Passwd, err = firstLine(spec.PasswordFile); err != nil {
			return "", notRun("cannot read password_file: " + err.Error())
		}
	}
	cfg.Logger, cfg.AllowAllFiles, cfg.DialFunc = &mysql.NopLogger{}, false, dialLocallyAs(cfg.User, dial)
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return "", err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	var version string
	err = db.QueryRowContext(ctx, "select version()").Scan(&version)
	var refusal *mysql.MySQLError
	switch {
	case err == nil:
		return "server " + version + " is responding", nil
	case errors.As(err, &refusal) && mysqlBusy[refusal.Number]:
		return "", warning(err.Error())
	case refusal != nil && mysqlDenied[refusal.Number]:
		return "", notRun(err.Error())
	}
	return "", err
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

func firstLine(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", errors.New(path + " is not a regular file")
	}
	b, err := io.ReadAll(io.LimitReader(f, 4096))
	first, _, _ := strings.Cut(string(b), "\n")
	return strings.TrimSuffix(first, "\r"), err
}
