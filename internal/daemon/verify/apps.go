package verify

import (
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// Applications that have a pack.
const (
	Asterisk = "Asterisk"
	BIND     = "BIND"
	Ganesha  = "NFS-Ganesha"
	HAProxy  = "HAProxy"
	MariaDB  = "MariaDB"
	Nginx    = "nginx"
	Podman   = "Podman"
	Postgres = "PostgreSQL"
	Redis    = "Redis"
	Samba    = "Samba"
)

var appOfProgram = map[string]string{"asterisk": Asterisk, "named": BIND, "ganesha.nfsd": Ganesha, "haproxy": HAProxy, "mariadbd": MariaDB, "mysqld": MariaDB,
	"nginx": Nginx, "podman": Podman, "postgres": Postgres, "postmaster": Postgres, "redis-server": Redis, "valkey-server": Redis, "smbd": Samba}

// AppOf returns the application that a command starts, or "" if there is no pack for it.
func AppOf(argv []string) string {
	if argv = cluster.Program(argv); len(argv) == 0 {
		return ""
	}
	return appOfProgram[path.Base(argv[0])]
}

// Within reports whether a path is a directory or lies below it.
func Within(dir, p string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }

// InVolume reports whether a path lies in a volume or on a shared disk of the service.
func InVolume(sv *cluster.ServiceSpec, p string) bool {
	return slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return Within(v.Path, p) }) ||
		slices.ContainsFunc(sv.Disks, func(d cluster.DiskSpec) bool { return Within(d.Path, p) })
}

// appProcess is a process that a pack knows.
type appProcess struct {
	*Subject
	*App
	process *cluster.ProcessSpec
	argv    []string
}

func (a *appProcess) setting(key string) string { return need(a.Subject, a.Settings)[key] }

func (a *appProcess) settingIs(key string, values ...string) bool {
	return slices.Contains(values, strings.ToLower(a.setting(key)))
}

// direct reports whether the spec has the command line, and not a unit, which may prepare the start and let the program fork.
func (a *appProcess) direct() bool { return len(a.process.Start) > 0 }

// uncertain reports whether something that precedes the start may provide what is missing now.
func (a *appProcess) uncertain() bool { return !a.direct() || a.preparedFor(a.process) }

func (s *Subject) apps(kinds []string) (out []appProcess) {
	for i := range s.Service.Processes {
		spec := &s.Service.Processes[i]
		p := s.program(spec.Name)
		a := appProcess{s, p.App, spec, p.Argv}
		if a.App == nil {
			a.App = &App{Kind: s.appOf(spec)} // all of its facts are unknown
			a.argv = spec.Start
		}
		if slices.Contains(kinds, a.Kind) {
			out = append(out, a)
		}
	}
	return out
}

// appOf returns the application of a process. Only the nodes know the program of a unit.
func (s *Subject) appOf(p *cluster.ProcessSpec) string {
	if p.Systemd != "" {
		for _, d := range s.deployments() {
			if app := d.program(p.Name).App; app != nil {
				return app.Kind
			}
		}
	}
	return AppOf(p.Start)
}

// pack makes a row for the processes of some applications.
func pack(id, summary, remedy string, kind Kind, f func(*appProcess) Result, kinds ...string) Check {
	scope := eachDeployment.where("that runs "+strings.Join(kinds, ", "), func(s *Subject) bool { return len(s.apps(kinds)) > 0 })
	return Check{id, summary, remedy, kind, scope, func(s *Subject) Result { return each(s, s.apps(kinds), f) }}
}

func dataOnVolume(a *appProcess) Result {
	local := slices.DeleteFunc(slices.Clone(need(a.Subject, a.DataDirs)), func(dir string) bool {
		return slices.ContainsFunc(a.Spec.Services, func(sv cluster.ServiceSpec) bool { return InVolume(&sv, dir) }) ||
			a.Service.Replication != nil && (a.Kind == Postgres || Within(a.Service.Replication.DataDirectory, dir))
	})
	// A service without volumes may use shared storage, or the application's own replication.
	return failIf(len(local) > 0, "%s keeps data in %s, which is not replicated", a.Kind, list(local)).onlyWarnIf(!hasVolumes(a.Subject) || a.Kind == Samba || a.Kind == BIND)
}

func rejected(a *appProcess) Result {
	why := need(a.Subject, a.Rejected)
	// The configuration may refer to files in a volume, which a standby has not mounted.
	return failIf(why != "", "%s rejects its configuration: %s", a.Kind, why).onlyWarnIf(a.uncertain() || len(a.Service.Volumes)+len(a.Service.Disks)+len(a.Service.Requires) > 0 && !a.Here.Active)
}

// sameAccessRules fails if the clients of the active node may be refused here.
func sameAccessRules(a *appProcess) Result {
	there := a.active().program(a.process.Name).App
	if there == nil {
		return skip("the active node has not reported its configuration")
	}
	need(a.Subject, a.Digest) // it is unknown if a file is missing or unreadable
	need(a.Subject, there.Digest)
	if a.Files == nil || there.Files == nil {
		return result(api.VerifySkipped, a.Kind == Postgres || a.Kind == Redis, "a node with an older version does not report the access rules of %s", a.Kind)
	}
	both := maps.Clone(a.Files)
	maps.Copy(both, there.Files)
	differing := slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(file string) bool { return a.Files[file] == there.Files[file] })
	return failIf(len(differing) > 0, "%s not the same as on the active node", listIs(differing))
}

func (a *appProcess) hasArg(names ...string) bool {
	return slices.ContainsFunc(a.argv, func(arg string) bool { return slices.Contains(names, arg) })
}

var configured = []string{Asterisk, BIND, Ganesha, HAProxy, MariaDB, Nginx, Postgres, Redis, Samba}

const moveData = "move the directory into a volume (hanode volume adopt)"

var appChecks = []Check{
	pack("app.config-present", "The configuration and the files that it refers to exist", "copy the files to that node", Blocking, func(a *appProcess) Result {
		missing := need(a.Subject, a.Missing)
		return failIf(len(missing) > 0, "%s needs %s, which does not exist", a.Kind, list(missing)).onlyWarnIf(a.uncertain())
	}, configured...),
	pack("app.config-same", "The main configuration file, its includes, and any pg_hba.conf, pg_ident.conf or Redis ACL file match the active node's", "copy the correct version to the other nodes, and add it to same_files", Advisory, func(a *appProcess) Result {
		there := a.active().program(a.process.Name).App
		if there == nil {
			return skip("the active node has not reported its configuration")
		}
		main := warnIf(need(a.Subject, a.Digest) != need(a.Subject, there.Digest), "%s, or a file that it includes, differs from the active node's", a.Config)
		return worst(main, sameAccessRules(a).onlyWarnIf(true))
	}, configured...),
	pack("app.access-rules", "pg_hba.conf, pg_ident.conf and the Redis ACL file match the active node's, apart from comment lines", "copy the correct version to the other nodes, or add this check to verify_ignore", Blocking, func(a *appProcess) Result {
		// Servers that replicate their own data have rules that name each other.
		return sameAccessRules(a).onlyWarnIf(len(a.Service.Volumes)+len(a.Service.Disks) == 0)
	}, Postgres, Redis),
	pack("app.listen-address", "The addresses that the application binds to exist", "bind to all addresses, or set the sysctl ip_nonlocal_bind = 1", Advisory, func(a *appProcess) Result {
		return each(a.Subject, need(a.Subject, a.Binds), func(addr *netip.Addr) Result {
			vip := slices.Contains(cluster.AddressesOf(slices.Concat(a.Service.VIPs, a.Service.FarVIPs)), *addr)
			if addr.IsLoopback() || vip && a.process.Standby != "hot" || !vip && interfaceWith(need(a.Subject, a.Node.Host.Interfaces), *addr) != nil {
				return pass
			}
			sysctl := NonlocalBind
			if addr.Is6() {
				sysctl = NonlocalBind6
			}
			return failIf(a.kernel(sysctl, 0) == 0, "%s binds to %s, which the node does not have when the process starts", a.Kind, addr)
		})
	}, HAProxy, MariaDB, Nginx, Postgres, Redis),
	pack("app.reachable", "The application listens on more than the loopback address", "make it listen on all addresses", Advisory, func(a *appProcess) Result {
		binds := need(a.Subject, a.Binds)
		onlyLoopback := len(binds) > 0 && a.setting("wildcard") == "" && !slices.ContainsFunc(binds, func(b netip.Addr) bool { return !b.IsLoopback() })
		return failIf(onlyLoopback && hasVIPs(a.Subject), "%s listens only on the loopback address, so clients cannot reach it at the virtual IP", a.Kind).onlyWarnIf(len(a.Service.Processes) > 1)
	}, MariaDB, Postgres, Redis),
	pack("app.socket-directory", "The directory of the Unix socket exists, or is created before the start", "set runtime_directory, or create it in a before-start hook", Blocking, func(a *appProcess) Result {
		dir := need(a.Subject, a.NoRunDir)
		missing := dir != "" && a.process.RuntimeDir == ""
		if missing && a.uncertain() {
			return skip("%s does not exist, but it may be created before %s starts", dir, a.Kind)
		}
		return failIf(missing, "%s does not exist, so %s cannot create its socket", dir, a.Kind)
	}, MariaDB, Postgres),

	pack("postgres.data-replicated", "The data directory, WAL and tablespaces are in a volume", moveData, Advisory, dataOnVolume, Postgres),
	pack("postgres.version", "The server has the major version of the data directory", "install the same major version on all nodes", Blocking, func(a *appProcess) Result {
		v := need(a.Subject, a.Versions)
		return failIf(v[0] != v[1], "the server is PostgreSQL %s, but the data directory is for version %s", v[0], v[1])
	}, Postgres),
	pack("postgres.config", "postgres -C accepts the configuration files outside the volumes", "correct the configuration on that node", Blocking, func(a *appProcess) Result {
		// The test needs no volume. A hook may make a file readable, but is unlikely to correct a setting.
		why := need(a.Subject, a.Rejected)
		return failIf(why != "", "%s rejects its configuration: %s", a.Kind, why).onlyWarnIf(a.uncertain() && a.App.Unreadable)
	}, Postgres),
	pack("postgres.data-mode", "The data directory has mode 0700 or 0750", "run chmod 700 on it on the active node; the server does not start otherwise", Advisory, func(a *appProcess) Result {
		return failIf(need(a.Subject, a.DataMode)&0o027 != 0, "the data directory has mode %04o", a.DataMode.Value)
	}, Postgres),
	pack("postgres.stale-pid", "postmaster.pid cannot block the start after a failover", "add the hook stale-pid from hanode spec example postgres", Advisory, func(a *appProcess) Result {
		if a.prepared() || !hasVolumes(a.Subject) || a.Here.Active {
			return pass
		}
		pid := need(a.Subject, a.PIDReused)
		return worst(failIf(pid != 0, "postmaster.pid names PID %d, which another process of the same user has on this node, so the server would refuse to start", pid),
			warnIf(true, "no hook removes postmaster.pid, so the server refuses to start after a failover if its PID is in use on this node"))
	}, Postgres),
	pack("postgres.durability", "fsync, full_page_writes and synchronous_commit are on", "remove the setting", Advisory, func(a *appProcess) Result {
		off := func(key string) bool { return a.settingIs(key, "off", "false", "no", "0") }
		return worst(failIf(off("fsync"), "fsync is off, so a failover can corrupt the database"), warnIf(off("full_page_writes"), "full_page_writes is off, so a crash can leave torn pages"),
			warnIf(off("synchronous_commit"), "synchronous_commit is off, so a failover can lose commits"))
	}, Postgres),

	pack("mariadb.data-replicated", "The data directory and the logs are in a volume", moveData, Advisory, dataOnVolume, MariaDB),
	pack("mariadb.durability", "InnoDB flushes its log at each commit", "set innodb_flush_log_at_trx_commit = 1", Advisory, func(a *appProcess) Result {
		return warnIf(a.settingIs("innodb_flush_log_at_trx_commit", "0", "2"), "innodb_flush_log_at_trx_commit is %s, so a failover can lose commits", a.setting("innodb_flush_log_at_trx_commit"))
	}, MariaDB),

	pack("redis.data-replicated", "The working directory is in a volume", moveData, Advisory, dataOnVolume, Redis),
	pack("redis.durability", "Each write is synced to the append-only file", "set appendonly yes and appendfsync always", Advisory, func(a *appProcess) Result {
		return warnIf(!a.settingIs("appendonly", "yes") || !a.settingIs("appendfsync", "always"), "Redis acknowledges writes before it syncs them, so a failover can lose them")
	}, Redis),
	pack("redis.foreground", "Redis stays in the foreground", "add --daemonize no to the start command", Advisory, func(a *appProcess) Result {
		return warnIf(a.direct() && a.settingIs("daemonize", "yes"), "daemonize is on, so the process that hanode supervises exits")
	}, Redis),

	pack("nginx.foreground", "nginx stays in the foreground", `add "-g", "daemon off;" to the start command`, Advisory, func(a *appProcess) Result {
		return warnIf(a.direct() && !a.settingIs("daemon", "off"), "daemon is on, so the process that hanode supervises exits")
	}, Nginx),
	pack("haproxy.config", "haproxy -c accepts the configuration", "correct the configuration on that node", Blocking, rejected, HAProxy),
	pack("bind.config", "named-checkconf accepts the configuration", "correct the configuration on that node", Blocking, rejected, BIND),
	pack("bind.zones-replicated", "Zones that accept dynamic updates are in a volume", moveData, Advisory, dataOnVolume, BIND),
	pack("samba.config", "testparm accepts the configuration", "correct the configuration on that node", Blocking, rejected, Samba),
	pack("samba.data-replicated", "Writable shares and the account database are in a volume", moveData, Advisory, dataOnVolume, Samba),
	pack("samba.server-name", "The server name does not depend on the node", "set netbios name in smb.conf", Advisory, func(a *appProcess) Result {
		return warnIf(a.setting("netbiosname") == "", "netbios name defaults to the host name, so the server's SID changes with each move")
	}, Samba),
	pack("nfs.data-replicated", "The exports and the client recovery records are in a volume", "move the exports into a volume, and set RecoveryRoot to a directory in it", Advisory, dataOnVolume, Ganesha),
	pack("nfs.stable-handles", "File handles stay valid on another node", "set fsid_type = Major64 in the FSAL block and Filesystem_Id in the export; clients must then mount again once", Advisory, func(a *appProcess) Result {
		return warnIf(hasVolumes(a.Subject) && (!a.settingIs("fsid_type", "major64") || a.setting("filesystem_id") == ""),
			"file handles contain the device number of the volume, so clients get stale file handles after a failover")
	}, Ganesha),
	pack("nfs.grace-period", "Clients have time to reclaim their locks", "set Grace_Period to at least Lease_Lifetime, and remove Graceless", Advisory, func(a *appProcess) Result {
		seconds := func(key string, standard int) int {
			if n, err := strconv.Atoi(a.setting(key)); err == nil {
				return n
			}
			return standard
		}
		return warnIf(a.settingIs("graceless", "true") || seconds("grace_period", 90) < seconds("lease_lifetime", 60), "the grace period is shorter than a lease, so clients can lose their locks in a failover")
	}, Ganesha),
	pack("asterisk.data-replicated", "The database and the spool directory are in a volume", moveData, Advisory, dataOnVolume, Asterisk),
	pack("asterisk.lock-mode", "Mailbox locks do not survive a failover", "set lockmode = flock in asterisk.conf", Advisory, func(a *appProcess) Result {
		return warnIf(!a.settingIs("lockmode", "flock"), "a lock file from a failed node would keep a mailbox locked")
	}, Asterisk),
	pack("podman.replace", "A leftover container does not block the start", "add --replace to podman run", Advisory, func(a *appProcess) Result {
		named := slices.ContainsFunc(a.argv, func(arg string) bool { return arg == "--name" || strings.HasPrefix(arg, "--name=") })
		return warnIf(named && !a.hasArg("--replace", "--replace=true"), "after fencing, the name of the container is still in use, so podman run fails")
	}, Podman),
	pack("podman.no-pull", "A start does not depend on the registry", "pull the image on all nodes, and add --pull=never", Advisory, func(a *appProcess) Result {
		return warnIf(a.hasArg("run") && !strings.Contains(strings.Join(a.argv, "="), "--pull=never"), "podman may pull the image during a failover")
	}, Podman),
}
