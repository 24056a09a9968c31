package agent

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/hanode/hanode/cluster"
)

// Kinds are the kinds of checks that this version can run.
func Kinds() []string {
	return []string{"tcp", "http", "exec", "heartbeat", "postgres", "dns", "smtp", "ping", "systemd", "mysql", "redis", "rpc", "ocf", "plugin", "file", "disk", "raid"}
}

// Check says whether this version can run a check of the spec; it names everything that is wrong. Whether the program of
// an exec check is there is not looked at: it may lie on a volume that is not mounted.
func Check(spec cluster.CheckSpec) error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("check %q: "+format, append([]any{spec.Name}, args...)...))
	}
	switch spec.Kind {
	case "tcp":
		if host, port, err := net.SplitHostPort(spec.Target); err != nil || host == "" || port == "" {
			bad("invalid value tcp = %q: expected host:port, such as 127.0.0.1:5432", spec.Target)
		}
	case "http":
		if u, err := url.Parse(spec.Target); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
			bad("invalid value http = %q: expected a full URL, such as http://127.0.0.1:8080/health", spec.Target)
		}
	case "postgres":
		if _, err := pgconn.ParseConfig(spec.Target); err != nil {
			bad("postgres = %q: %v", spec.Target, err)
		}
	case "dns":
		if name, server, ok := strings.Cut(spec.Target, "@"); !ok || name == "" || server == "" {
			bad("invalid value dns = %q: expected name@server:port, such as example.org@127.0.0.1:53", spec.Target)
		}
	case "smtp":
		if host, port, err := net.SplitHostPort(spec.Target); err != nil || host == "" || port == "" {
			bad("invalid value smtp = %q: expected host:port, such as 127.0.0.1:25", spec.Target)
		}
	case "ping":
		if spec.Target == "" {
			bad("ping is empty; specify an address")
		}
	case "exec", "plugin":
		if len(spec.Argv) == 0 || spec.Argv[0] == "" {
			bad("%s is empty; specify the program and its arguments as a list", spec.Kind)
		}
	case "mysql":
		if err := checkDSN(spec.Target); err != nil {
			bad("invalid value of mysql: %v", err)
		}
	case "redis":
		if _, _, err := net.SplitHostPort(spec.Target); err != nil {
			bad("invalid value redis = %q: expected host:port, such as 127.0.0.1:6379", spec.Target)
		}
	case "rpc":
		if _, _, err := net.SplitHostPort(spec.Target); err != nil {
			bad("invalid value rpc = %q: expected host:port, such as 127.0.0.1:111", spec.Target)
		}
		if _, ok := cluster.RPCProgram(spec.Program); !ok && spec.Program != "" {
			bad("unknown RPC program %q; use its number", spec.Program)
		}
	case "ocf", "file", "disk", "raid":
		if spec.Target == "" {
			bad("%s is empty; specify what to check", spec.Kind)
		}
	case "systemd":
		if spec.Target == "" {
			bad("systemd is empty; specify a unit, such as app.service")
		}
	case "heartbeat":
		if spec.Target == "" {
			bad("heartbeat is empty; specify the process that sends heartbeats")
		}
	default:
		bad("%s checks are not supported by this version; use one of %v (an exec check can run any program)", spec.Kind, Kinds())
	}
	if spec.Every <= 0 || spec.Timeout <= 0 {
		bad("every = %v and timeout = %v must both be greater than 0", spec.Every, spec.Timeout)
	}
	if spec.Failures < 1 && spec.For <= 0 {
		bad("neither failures nor for is set; set failures to at least 1, or set for to a duration")
	}
	for _, f := range spec.From {
		if !slices.Contains([]string{"active", "standby", "witness", cluster.FromDrill}, f) {
			bad("invalid value from = %q: expected active, standby, witness or drill", f)
		}
	}
	return errors.Join(errs...)
}
