package agent

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/textproto"
	"slices"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/failover/remedy"
)

// A probe wraps an error in one of these if the error's own type does not show the cause.
type (
	busy      struct{ error } // the server is at a limit
	refused   struct{ error } // the server rejects this client
	loading   struct{ error } // the server is loading its data
	notFound  struct{ error } // the server does not have what the check asks for
	cannotRun struct{ error }
)

// Any error message from a database shows that it is running. These lists have the exceptions, in which it reports a fault of its own.
var (
	// Prefixes of SQLSTATE: connection exception, insufficient resources, out of memory, shutdown, system error, internal error.
	postgresFaults = []string{"08", "53000", "53200", "57P", "58", "XX"}
	// Storage engine error, out of memory (3), Galera is not ready, shutdown, connection killed, and a proxy
	// without a server (5).
	mysqlFaults = []uint16{1030, 1037, 1038, 1041, 1047, 1053, 1927, 2002, 2003, 2006, 2013, 9001}
)

var (
	mysqlLimits = []uint16{1040, 1135, 1203, 1226} // too many connections or threads, or a limit of the user
	// The driver gives up if the server demands a login method that the data source name does not allow.
	mysqlLoginErrors = []error{mysql.ErrNoTLS, mysql.ErrCleartextPassword, mysql.ErrNativePassword, mysql.ErrOldPassword, mysql.ErrUnknownPlugin}
	localShortages   = []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM}
)

const (
	postgresTooManyConnections = "53300"
	postgresCannotConnectNow   = "57P03"
)

// causeOf classifies the error of a probe. atLimit marks the refusal of a server that is busy with other clients.
func causeOf(err error) (cause remedy.Cause, atLimit bool) {
	if isRecovering(err) {
		return remedy.Recovering, false
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && !slices.ContainsFunc(postgresFaults, func(p string) bool { return strings.HasPrefix(e.Code, p) }) {
		return remedy.Refusal, e.Code == postgresTooManyConnections
	}
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && !slices.Contains(mysqlFaults, e.Number) {
		return remedy.Refusal, slices.Contains(mysqlLimits, e.Number)
	}
	is := func(target error) bool { return errors.Is(err, target) }
	switch {
	case has[busy](err):
		return remedy.Refusal, true
	case has[notFound](err):
		return remedy.NotFound, false
	case has[refused](err), has[*textproto.Error](err), isTLSRefusal(err), slices.ContainsFunc(mysqlLoginErrors, is):
		return remedy.Refusal, false
	case has[cannotRun](err), has[*net.DNSError](err), slices.ContainsFunc(localShortages, is):
		return remedy.CannotRun, false
	}
	return remedy.Fault, false
}

func isRecovering(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		// A shutdown has the same code. If the message is translated, the shutdown gets as much time as a recovery.
		return e.Code == postgresCannotConnectNow && !strings.Contains(e.Message, "shutting down")
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Net == "unix" {
		return errors.Is(e, syscall.ENOENT) || errors.Is(e, syscall.EACCES)
	}
	return has[loading](err)
}

// isTLSRefusal reports whether either side has rejected the handshake.
func isTLSRefusal(err error) bool {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" { // crypto/tls has no exported type for a received alert
		return true
	}
	return has[*tls.CertificateVerificationError](err) || has[x509.CertificateInvalidError](err) || has[x509.UnknownAuthorityError](err)
}

func has[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
