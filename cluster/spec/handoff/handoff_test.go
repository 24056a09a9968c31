package handoff

import (
	"fmt"
	"strings"
	"testing"
)

var scripts = map[string]string{
	"/opt/app/ctl": `#!/bin/bash
# This used to be: docker run app
. "$(dirname "$0")/lib.sh"
ENGINE=${ENGINE:-/usr/bin/docker}
usage() { echo "try: systemctl start app"; cat <<-END
	at now
	END
}
install() { systemctl enable --now app; }
case "$1" in
  install) install ;;
  container|c) $ENGINE run --rm app ;;
  vm) boot guest ;;
  run) systemctl is-active -q db && exec /opt/app/server ;;
  *) usage ;;
esac
`,
	"/opt/app/lib.sh":    "boot() {\n  virsh -c qemu:///system start \"$1\"\n}\n",
	"/opt/app/windows":   "\ufeff#!/bin/sh\r\n\tdocker start -a app\r\n",
	"/opt/app/python":    "#!/usr/bin/python3\nat = 1\n",
	"/opt/app/perl":      "#!/usr/bin/perl\n# system('docker run x');\nprint 'at now';\nsystem(\"systemctl\", \"start\", \"app\"); system('if (');\n",
	"/opt/app/bus.py":    "import dbus\nmanager.StartUnit('app.service', 'replace')\n",
	"/opt/app/batch":     "#!/bin/sh\nsleep 1\n",
	"/opt/app/flock":     "#!/bin/sh\nsystemctl start app\n",
	"/opt/app/loop":      "#!/bin/sh\nf() { f; }\nf\n/opt/app/ctl c\n",
	"/opt/app/broken":    "#!/bin/sh\nif then (\n",
	"/etc/init.d/lsb":    "#!/bin/sh\n. /lib/lsb/init-functions\n",
	"/etc/init.d/vendor": "#!/bin/sh\ncase $1 in start) su - app -c '/opt/app/server &';; esac\n",
}

func readScript(name string, _ bool) (string, string, error) { return scripts[name], name, nil }

func summary(all []Finding) string {
	var out []string
	for _, x := range all {
		out = append(out, map[Kind]string{Daemon: "daemon ", Leaves: "leaves ", Suspected: "suspected ", Unread: "unread "}[x.Kind]+x.Command)
	}
	return strings.Join(out, ", ")
}

func TestCommandsAreClassified(t *testing.T) {
	for line, want := range map[string]string{
		`/usr/bin/docker run --rm app`:                           "daemon docker run",
		`docker -H unix:///x container start -a app`:             "daemon docker start",
		`docker compose -f start up`:                             "daemon docker up",
		`docker-compose -p run up -d`:                            "daemon docker-compose up",
		`docker exec app server`:                                 "daemon docker exec",
		`systemctl --no-block start app`:                         "daemon systemctl start",
		`service app restart`:                                    "daemon service restart",
		`systemd-run --unit=x /bin/app --scope`:                  "daemon systemd-run",
		`echo app | at now`:                                      "daemon at",
		`id=$(batch <job)`:                                       "daemon batch",
		`machinectl start box; lxc start box`:                    "daemon machinectl start, daemon lxc start",
		`ssh -p 22 -i key app@localhost server`:                  "daemon ssh localhost",
		`ssh $(hostname) server`:                                 "daemon ssh localhost",
		`pg_ctlcluster 15 main start`:                            "daemon pg_ctlcluster start",
		`podman --remote run app`:                                "daemon podman --remote run",
		`/etc/init.d/lsb start`:                                  "daemon /etc/init.d/lsb start",
		`env A=1 nice -n 5 timeout 1h sudo -u app docker run x`:  "daemon docker run",
		`flock /run/lock -c "docker run x"`:                      "daemon docker run",
		`D=$(command -v docker); cmd="$D run x"; eval "$cmd"`:    "daemon docker run",
		`cmd=(docker run); cmd+=(x); exec "${cmd[@]}"`:           "daemon docker run",
		`bash -ec 'exec "$@"' - docker run x`:                    "daemon docker run",
		`a=1; [ -e x ] && a=2; case $a in 1) at now;; esac`:      "daemon at",
		`su - app -c "docker run x"`:                             "leaves su, daemon docker run",
		`runuser -u app -- docker run x`:                         "daemon docker run",
		`/opt/app/ctl container`:                                 "daemon docker run",
		`sh /opt/app/ctl vm`:                                     "daemon virsh start",
		`/opt/app/ctl "$UNKNOWN"`:                                "daemon systemctl enable --now, daemon docker run, daemon virsh start",
		`/opt/app/windows`:                                       "daemon docker start",
		`/opt/app/loop`:                                          "daemon docker run",
		`/etc/init.d/vendor start`:                               "leaves su",
		`runuser -l app -c server; sudo -iu app server`:          "leaves runuser -l, leaves sudo -i",
		`systemd-run --scope -p MemoryMax=1G server`:             "leaves systemd-run --scope",
		`podman run --rm app`:                                    "leaves podman run",
		`podman run --cgroups=split app; podman rm -f app`:       "",
		`podman run --cgroups disabled app`:                      "",
		`/opt/app/ctl run; /opt/app/ctl; /opt/app/python`:        "",
		`systemctl is-active start; systemctl reload nginx`:      "",
		`docker ps; docker rm -f run; docker compose down`:       "",
		`echo docker run; logger "at now" # systemctl start app`: "",
		`command -v at; which systemd-run; at -l`:                "",
		`ssh router reload; ssh -N -L 1:localhost:1 localhost`:   "",
		`pg_ctlcluster --foreground 15 main start`:               "",
		`runuser -u postgres -- pg_ctlcluster 15 main start`:     "",
		`/etc/init.d/lsb status; service app status`:             "",
		`SYSTEMCTL_SKIP_REDIRECT=1 /etc/init.d/lsb start`:        "",
		`eval "x=\${$(pick)}"`:                                   "",
		"su - root <<EOF\nsystemctl start app\nEOF":              "leaves su, daemon systemctl start",
		"D=docker; sudo -s <<-END\n\t$D run x\n\tEND":            "daemon docker run",
		"cat <<'E' | tee log | bash -s start\nservice app $1\nE": "daemon service start",
		"ssh localhost <<E\nserver\nE":                           "daemon ssh localhost",
		"cat >notes <<E\nsystemctl start app\nE\nsh":             "",
		"su app -c sqlplus <<E\nat now\nE":                       "leaves su",
		"cat <<E\n$(docker run x)\nE":                            "daemon docker run",
		`echo "systemctl start app" | su app`:                    "leaves su, daemon systemctl start",
		`{ echo cd; printf '%s\n' id "at now"; } | sh`:           "daemon at",
		`bash <<<"docker run x"`:                                 "daemon docker run",
		`sh </opt/app/windows`:                                   "daemon docker start",
		`cat /opt/app/windows | sh`:                              "daemon docker start",
		`echo "docker run x" | logger; grep x </opt/app/windows`: "",
		`trap 'systemctl restart app' HUP`:                       "daemon systemctl restart",
		`busctl call a /b c.Manager StartUnit ss app replace`:    "daemon busctl StartUnit",
		`dbus-send --system /b c.Manager.RestartUnit string:a`:   "daemon dbus-send RestartUnit",
		`gdbus call -m org.freedesktop.systemd1.Unit.Start x`:    "daemon gdbus systemd1.Unit.Start",
		`busctl call a /b c.Manager TryRestartUnit ss app fail`:  "",
		`/opt/app/perl`:                                          "suspected systemctl start",
		`python3 -u /opt/app/bus.py`:                             "suspected StartUnit",
		`perl -e 'system("docker run x")'`:                       "suspected docker run",
		`/opt/app/batch; /opt/app/flock`:                         "daemon systemctl start",
		`sudo -u app setsid server -i`:                           "",
	} {
		if got := summary(Find(Command{Argv: []string{"/bin/sh", "-c", line}}, readScript)); got != want {
			t.Errorf("%s\n got %q\nwant %q", line, got, want)
		}
	}
}

func TestWhoRunsACommandMatters(t *testing.T) {
	for _, c := range []Command{
		{Argv: []string{"/etc/init.d/lsb", "start"}, ByInit: true},
		{Argv: []string{"/etc/init.d/lsb", "start"}, Env: map[string]string{"SYSTEMCTL_SKIP_REDIRECT": "1"}},
		{Argv: []string{"pg_ctlcluster", "15", "main", "start"}, Unprivileged: true},
		{Argv: []string{"docker", "exec", "proxy", "nginx", "-s", "reload"}, Hook: true},
	} {
		if got := Find(c, readScript); got != nil {
			t.Errorf("%+v: %s", c, summary(got))
		}
	}
}

func TestAFindingNamesItsLine(t *testing.T) {
	for verb, want := range map[string]string{"c": "/opt/app/ctl:12", "vm": "/opt/app/lib.sh:2"} {
		got := Find(Command{Argv: []string{"/opt/app/ctl", verb}}, readScript)
		if len(got) != 1 || fmt.Sprintf("%s:%d", got[0].File, got[0].Line) != want {
			t.Errorf("%s: %+v", verb, got)
		}
	}
}

func TestWhatCannotBeExaminedIsReported(t *testing.T) {
	var calls strings.Builder
	for i := range 25 {
		fmt.Fprintf(&calls, "f%d() { f%d; f%[2]d; f%[2]d; }\n", i, i+1)
	}
	for want, text := range map[string]string{
		"cannot be parsed":  scripts["/opt/app/broken"],
		"nested too deeply": "#!/bin/sh\n" + strings.Repeat("$(", MaxScript/2),
		"too complex":       "#!/bin/sh\n" + calls.String() + "f0\n",
		"more than 32":      "#!/bin/sh\n/self\n/self\n/self\n",
	} {
		got := Find(Command{Argv: []string{"/self"}}, func(name string, _ bool) (string, string, error) {
			return map[string]string{"/self": text}[name], name, nil
		})
		if !strings.Contains(summary(got), want) || got[0].Kind != Unread {
			t.Errorf("want %q, got %s", want, summary(got))
		}
	}
}

func FuzzFind(f *testing.F) {
	for _, text := range scripts {
		f.Add(text)
	}
	f.Add(`a=x; a=$a$a; b=("$a" [1]=); ${b[@]:-} ${99999999999999999999} ${-1} "" ''; su -; sh -c; flock; case "" in "") ;& [) ;; esac`)
	f.Fuzz(func(t *testing.T, text string) { Find(Command{Argv: []string{"sh", "-c", text}}, readScript) })
}
