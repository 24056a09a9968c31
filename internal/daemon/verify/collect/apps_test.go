package collect

import (
	"os"
	"strings"
)

// The programs here are scripts with the names of the real ones. TestVerifyFindsNoFailureInTheExamples in the lab runs the real ones.

// runs makes the process an application with one configuration file, etc/main.
func runs(program, script, config string, args ...string) func(*bed) {
	return func(b *bed) {
		b.p.Start, b.p.EnvFile = []string{b.script("bin/"+program, script)}, ""
		b.file("etc/main", config)
		for _, arg := range args {
			b.p.Start = append(b.p.Start, strings.ReplaceAll(arg, "@DIR@", b.dir))
		}
	}
}

func appended(name, text string) func(*bed) {
	return func(b *bed) {
		old, _ := os.ReadFile(b.dir + "/" + name) // it may be new
		b.file(name, string(old)+"\n"+text+"\n")
	}
}

func configured(text string) func(*bed) { return appended("etc/main", text) }

func stateless(b *bed) { b.sv.Volumes = nil }

const (
	mainConfig   = "@DIR@/etc/main"
	rejectsBogus = `for last; do :; done; ! grep bogus "$last"`
)

func postgres(b *bed) {
	runs("postgres", "echo 'postgres (PostgreSQL) 15.4 (Debian 15.4-1)'", "data_directory = '@DIR@/vol/pg' # comment\ninclude_dir 'conf.d'\nlisten_addresses = '*'\n"+
		"unix_socket_directories = '@DIR@/run'\nfsync = off\nfsync = on", "-D", "@DIR@/etc", "-c", "config_file="+mainConfig)(b)
	b.file("etc/pg_hba.conf", "")
	b.file("backing/tree/pg/PG_VERSION", "15\n")
	b.file("backing/tree/pg/postmaster.pid", "77\n/data\n")
	b.chmod("backing/tree/pg", 0o700)
	b.mkdir("etc/conf.d")
	b.mkdir("run")
}

func postgresRejects(why string) func(*bed) {
	return appended("bin/postgres", `[ "$1" != -C ] || { echo 'LOG:  `+why+`'; exit 1; }`)
}

// tool installs a configuration test on both nodes.
func tool(name string) func(*bed) {
	return func(b *bed) { b.script("a/usr/bin/"+name, rejectsBogus); b.script("b/usr/bin/"+name, rejectsBogus) }
}

var (
	mariadb = runs("mariadbd", "", "[client]\ndatadir=/wrong\n[mysqld]\ndatadir = @DIR@/vol/mysql\n!includedir @DIR@/etc/conf.d/", "--defaults-file="+mainConfig)
	redis   = runs("redis-server", "", "dir @DIR@/vol\nbind * -::*\nappendonly yes\nappendfsync always\ndaemonize yes\nrequirepass hunter2", mainConfig, "--daemonize", "no")
	nginx   = runs("nginx", "", "http { # include nothing;\n include sites/*; server { listen 80; ssl_certificate $name; } }", "-c", mainConfig, "-g", "daemon off;")
	haproxy = runs("haproxy", rejectsBogus, "frontend web\n bind :80,10.0.0.50:443", "-W", "-f", mainConfig)
	named   = runs("named", "", "options { directory \"@DIR@/vol\"; }; /* zone \"x\" {\n file \"/x\"; allow-update { any; }; }; */\n"+
		"zone \"a\" { file \"a.zone\"; allow-update { key k; }; }; // comment\nzone \"b\" { allow-update { none; }; file \"/etc/b.zone\"; };", "-f", "-c", mainConfig)
	samba    = runs("smbd", "", "[files]\n path = @DIR@/vol/files\n read only = no\n[docs]\n path = /usr/share\n[global]\n NetBIOS Name = files\n private dir = @DIR@/vol/private", "-s", mainConfig)
	ganesha  = runs("ganesha.nfsd", "", "NFSv4 { Grace_Period = 15; Lease_Lifetime = 10; RecoveryRoot = @DIR@/vol/.ganesha; }\nEXPORT { Path = @DIR@/vol; Filesystem_Id = 1.1; FSAL { Name = VFS; fsid_type = Major64; } }", "-f", mainConfig)
	asterisk = runs("asterisk", "", "[directories]\nastdbdir => @DIR@/vol/lib\nastspooldir => @DIR@/vol/spool ; comment\n[options]\nlockmode = flock", "-f", "-C", mainConfig)
	podman   = runs("podman", "", "", "run", "--name=site", "--env=PASSWORD=hunter2", "--pull", "never", "--replace")
)

func withoutArgs(n int) func(*bed) {
	return func(b *bed) { b.p.Start = b.p.Start[:len(b.p.Start)-n] }
}

var appFaults = []fault{
	planted("app.config-present", refuse, func(b *bed) { b.remove("etc/pg_hba.conf") }, postgres),
	planted("app.config-present", refuse, appended("etc/sites/shop", "server { ssl_certificate_key\n \"shop.key\"; }"), nginx),
	planted("app.config-present", refuse, func(b *bed) { b.remove("etc/main") }, redis),
	planted("app.access-rules", refuse, appended("etc/pg_hba.conf", "host all all 10.0.0.0/24 md5"), postgres),
	planted("app.config-same", warn, appended("etc/pg_hba.conf", "host all all 10.0.0.0/24 md5"), postgres),
	planted("app.config-same", warn, func(b *bed) { b.file("etc/pg_ident.conf", "map root postgres") }, postgres),
	planted("app.config-same", warn, func(b *bed) { b.file("etc/admins", "eve") }, postgres, appended("etc/pg_hba.conf", "local all @admins peer")),
	planted("app.config-same", warn, appended("etc/acl", "user eve on"), redis, func(b *bed) { b.file("etc/acl", "") }, configured("aclfile @DIR@/etc/acl")),
	planted("app.config-same", warn, appended("etc/conf.d/tuning.conf", "shared_buffers = 1GB"), postgres),
	planted("app.listen-address", fail, func(b *bed) { b.p.Standby = "hot" }, haproxy),
	planted("app.listen-address", fail, appended("etc/sites/shop", "server { listen 10.0.0.11:80; }"), nginx),
	planted("app.reachable", fail, configured("listen_addresses = 'localhost'"), postgres),
	planted("app.reachable", fail, configured("bind 127.0.0.1 -::1"), redis),
	planted("app.socket-directory", refuse, func(b *bed) { b.remove("run") }, postgres),
	planted("app.socket-directory", refuse, configured("socket = @DIR@/run/mysqld.sock"), mariadb),
	planted("postgres.data-replicated", fail, func(b *bed) { b.must(os.Symlink(b.dir+"/work", b.dir+"/backing/tree/pg/pg_wal")) }, postgres),
	planted("postgres.data-replicated", fail, func(b *bed) { b.must(os.Symlink(b.dir+"/work", b.mkdir("backing/tree/pg/pg_tblspc")+"/16384")) }, postgres),
	planted("postgres.version", refuse, func(b *bed) { b.script("bin/postgres", "echo 'postgres (PostgreSQL) 16.1'") }, postgres),
	planted("postgres.config", refuse, postgresRejects("syntax error"), postgres, func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("postgres.config", warn, postgresRejects("could not open"), postgres, func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("postgres.data-mode", fail, func(b *bed) { b.chmod("backing/tree/pg", 0o755) }, postgres),
	planted("postgres.stale-pid", warn, func(b *bed) { b.sv.Hooks = nil }, postgres, sys("/proc/77/status", "Uid:\t0\t0\t0\t0"), func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("postgres.stale-pid", fail, func(b *bed) { b.sv.Hooks = nil }, postgres, sys("/proc/77/status", "Uid:\t4242\t4242"), func(b *bed) { b.sv.Hooks[0].At = "before-start" }),
	planted("postgres.durability", fail, appended("backing/tree/pg/postgresql.auto.conf", "fsync = 'off'"), postgres),
	planted("mariadb.data-replicated", fail, appended("etc/conf.d/log.cnf", "[mariadb]\nlog-bin = /var/log/mysql/bin"), mariadb),
	planted("mariadb.durability", warn, appended("etc/conf.d/fast.cnf", "[server]\ninnodb-flush-log-at-trx-commit=2 # faster"), mariadb),
	planted("redis.data-replicated", fail, configured("dir /var/lib/redis"), redis),
	planted("redis.durability", warn, configured("appendfsync everysec"), redis),
	planted("redis.foreground", warn, withoutArgs(2), redis),
	planted("nginx.foreground", warn, withoutArgs(2), nginx),
	planted("haproxy.config", refuse, configured("bogus"), haproxy, stateless),
	planted("haproxy.config", warn, configured("bogus"), haproxy), // the standby has not mounted the volume
	planted("bind.config", refuse, configured("bogus;"), named, tool("named-checkconf"), stateless),
	planted("bind.zones-replicated", warn, configured(`zone "c" { update-policy { grant k zonesub any; }; file "/var/lib/bind/c"; };`), named),
	planted("samba.config", refuse, configured("bogus"), samba, tool("testparm"), stateless),
	planted("samba.data-replicated", warn, configured("[docs]\nwritable = yes"), samba),
	planted("samba.server-name", warn, configured("netbios name ="), samba),
	planted("nfs.data-replicated", fail, configured("NFSv4 { RecoveryRoot = /var/lib/nfs; }"), ganesha),
	planted("nfs.stable-handles", warn, configured("EXPORT { FSAL { fsid_type = Device; } }"), ganesha),
	planted("nfs.grace-period", warn, configured("NFSv4 { Lease_Lifetime = 60; }"), ganesha),
	planted("asterisk.data-replicated", fail, configured("[directories]\nastspooldir => /var/spool/asterisk"), asterisk),
	planted("asterisk.lock-mode", warn, configured("lockmode = lockfile"), asterisk),
	planted("podman.replace", warn, withoutArgs(1), podman),
	planted("podman.no-pull", warn, withoutArgs(3), podman),
}
