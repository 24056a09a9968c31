package lab

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

// aptScript is apt on the bare hosts. It asks nobody for anything: a package comes from the files that HANODE_DEBS has for it, in a directory of its name; or it
// is one that this machine has, and is set up anew by its own scripts; or, where the test has written one, a small program stands in for it at the same places.
const aptScript = `#!/bin/bash
for p; do :; done
export DEBIAN_FRONTEND=noninteractive
case $p in
postgresql) all="postgresql-common postgresql-15" units="postgresql postgresql@15-main" ;;
nginx) all="nginx-common nginx" units=nginx; mkdir -p /etc/nginx/conf.d ;;
redis-server) units=redis-server ;;
mariadb-server) units=mariadb ;;
samba) units="smbd nmbd" ;;
bind9) units=named ;;
nfs-ganesha-vfs) units=nfs-ganesha ;;
haproxy | asterisk) units=$p ;;
esac
if [ -d @LAB@/debs/$p ]; then
  dpkg --force-depends --force-confnew -i @LAB@/debs/$p/*.deb || exit
elif [ -e /var/lib/dpkg/info/${all##* }.list ]; then
  for s in $all; do
    grep -h '^/var/\|^/etc/' /var/lib/dpkg/info/$s.list | grep -v '\.' | xargs -r mkdir -p 2>/dev/null
    [ ! -e /var/lib/dpkg/info/$s.postinst ] || DPKG_MAINTSCRIPT_PACKAGE=$s sh -c 'db_stop() { :; }; db_get() { RET=; }; set -- configure; . "$0"' /var/lib/dpkg/info/$s.postinst
  done
else
  . @LAB@/standins/$p
fi
[ -z "$units" ] || { systemctl enable $units; systemctl start $units; } || true # one that needs a configuration first
`

var standIns = map[string]string{
	"nginx": `mkdir -p /var/www/html; echo 'Welcome to nginx!' > /var/www/html/index.html
printf '#!/bin/sh\nexec /usr/bin/python3 -m http.server 80 --directory /var/www/html\n' > /usr/sbin/nginx; chmod 755 /usr/sbin/nginx
printf '[Service]\nExecStart=/usr/sbin/nginx -g "daemon on;"\n' > /usr/lib/systemd/system/nginx.service
`,
}

// recipes have each program installed as its page says, make a service of it and move it.
var recipes = []playedPage{{"Replicating data", postgresRecipe}, {"From an example", exampleRecipe}}

// brings lets machines install a package, and says whether it is the real program that they get.
func (o *office) brings(name string, hosts ...string) (real bool) {
	o.Helper()
	lab := o.world.Dir()
	must(o.T, os.MkdirAll(filepath.Join(lab, "standins"), 0o755))
	must(o.T, os.WriteFile(filepath.Join(lab, "standins", name), []byte(standIns[name]), 0o644))
	debs, _ := filepath.Glob(filepath.Join(os.Getenv("HANODE_DEBS"), name, "*.deb"))
	for _, deb := range debs {
		must(o.T, os.MkdirAll(filepath.Join(lab, "debs", name), 0o755))
		must(o.T, copyFile(deb, filepath.Join(lab, "debs", name, filepath.Base(deb))))
	}
	for _, host := range hosts {
		o.sh(host, "rm -f /usr/bin/apt")
		must(o.T, os.WriteFile(o.at(host, "/root/apt"), []byte(strings.ReplaceAll(aptScript, "@LAB@", lab)), 0o755))
		o.types(host, "install apt /usr/bin/apt")
	}
	return len(debs) > 0
}

// bringsApt lets both nodes install what a recipe needs.
func (r *reader) bringsApt(name, program string) {
	r.Helper()
	if _, err := os.Stat(program); !r.brings(name, nodeA, nodeB) && err != nil {
		r.Logf("%s is not installed here, and HANODE_DEBS has no package of it: a small program stands in for it", program)
	}
}

// bootsBare switches a node on again on which packages were installed: what they want of /run is made, and of all units only hanode's is started.
func (o *office) bootsBare(host string) {
	o.Helper()
	o.on(host)
	o.sh(host, "systemd-tmpfiles --create --prefix=/run") // it complains of lines that a machine of the lab cannot carry out
	o.types(host, "systemctl start hanode")
}

func exampleRecipe(r *reader) {
	r.bringsApt("nginx", "/usr/sbin/nginx")
	r.rest()
	if out := r.types(witnessHost, "curl -s --max-time 5 http://10.0.0.52/"); !strings.Contains(out, "Welcome to nginx!") {
		r.Errorf("the address answers %q", out)
	}
}

func postgresRecipe(r *reader) {
	if _, err := os.Stat("/usr/lib/postgresql/15/bin/postgres"); err != nil {
		r.left = nil
		r.Skip("PostgreSQL 15 is not installed here (apt install postgresql): its recipe is not tried")
	}
	r.bringsApt("postgresql", "/usr/lib/postgresql/15/bin/postgres")
	r.next(1)
	sql := func(host, text string) string {
		r.Helper()
		return r.types(host, `su postgres -c "/usr/lib/postgresql/15/bin/psql -qAtc '`+text+`'"`)
	}
	sql(nodeA, "create table kept as select 42 as n")
	r.rest()
	r.types(nodeA, "hanode switchover db --to b")
	if out := sql(nodeB, "select n from kept"); out != "42\n" {
		r.Errorf("after a switchover: %s", out)
	}
	r.types(witnessHost, "/usr/lib/postgresql/15/bin/pg_isready -h 10.0.0.51")
	r.types(nodeA, "hanode wait db --for protected --timeout 50s")
	r.dies(nodeB)
	r.sees(nodeA, `su postgres -c "/usr/lib/postgresql/15/bin/psql -qAtc 'select n from kept'"`, "42", 30*time.Second)
	r.bootsBare(nodeB)
	r.types(nodeA, "hanode wait db --for protected --timeout 50s")
}
