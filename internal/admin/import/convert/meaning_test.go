package convert

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

// conf expands a short notation: | ends a line, and VI( begins an instance with one address.
func conf(text string) *keepalived.File {
	text = strings.NewReplacer(" | ", "\n", "VI(", "vrrp_instance v {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 192.0.2.1/24 }\n").Replace(text)
	return keepalived.Read(keepalived.Source{Name: "k.conf", Text: []byte(text)}, keepalived.Options{})
}

func fakeMachine(scripts map[string]string, users ...string) Machine {
	return Machine{
		Changeable: others,
		Script: func(_, path string) *Script {
			if text, ok := scripts[path]; ok {
				return &Script{Path: path, Text: []byte(text), Installed: true, Executable: path != "/plain"}
			}
			return nil
		},
		User: func(name string) *User {
			switch {
			case name == "dev":
				return &User{Group: "dev", Others: []string{"docker"}}
			case name == "nobody" || slices.Contains(users, name):
				return &User{Group: name}
			}
			return nil
		},
	}
}

// imported returns the spec with single spaces, the report and the diagnosis as one text, and the parsed spec.
func imported(t *testing.T, m Machine, files ...string) (string, *cluster.Spec) {
	t.Helper()
	nodes := []Node{{Name: "a"}, {Name: "b"}}
	for k, f := range files {
		if k == len(nodes) {
			nodes = append(nodes, Node{Name: "c"})
		}
		nodes[k].File = conf(f)
	}
	r := Keepalived(nodes, m)
	s, wrong := spec.Parse("", []byte(r.Spec))
	if len(wrong) > 0 {
		t.Fatalf("%v\n%s", wrong, r.Spec)
	}
	text := strings.Join(strings.Fields(r.Spec), " ")
	for _, x := range r.Told {
		text += fmt.Sprintf("\n%s: %s: %s", x.Kind, x.What, x.How)
	}
	for _, f := range Diagnose(nodes, m) {
		text += "\nfinding: " + f.What
	}
	return text, s
}

// expect checks that the text has each wanted part, and none of those that begin with !.
func expect(t *testing.T, name, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if part, absent := strings.CutPrefix(want, "!"); strings.Contains(text, part) == absent {
			t.Errorf("%s: want %s in\n%s", name, want, text)
		}
	}
}

const tracksC = " | VI( track_script { c } | }"

func TestNoScriptGainsAPrivilege(t *testing.T) {
	const check = "vrrp_script c { | script /bin/true | }"
	for _, c := range []struct {
		name, a, b string
		users      []string
		want       []string
	}{
		{"script_user", "global_defs { script_user nobody staff } | " + check + " | VI( track_script { c } | notify_master /m | }", "", nil,
			[]string{`["/bin/true"] user = "nobody" group = "staff"`, `["/m"] user = "nobody" group = "staff"`, `!"root"`}},
		{"the user of a check", "global_defs { script_user root } | vrrp_script c { | script /bin/true | user nobody | }" + tracksC, "", nil, []string{`user = "nobody"`, `!"root"`}},
		{"the user after a notify script", `VI( notify "/n x" nobody staff | }`, "", nil, []string{`"MASTER", "100"] user = "nobody" group = "staff"`, `!"root"`}},
		{"the default user exists", check + tracksC, "", []string{defaultUser}, []string{`user = "keepalived_script"`, `!"root"`}},
		{"the default user does not exist", check + tracksC, "", nil, []string{`user = "root"`, "otherwise: vrrp_script c: it runs as root"}},
		{"script security has no fallback to root", "global_defs { enable_script_security } | " + check + tracksC, "", nil, []string{`user = "keepalived_script"`, `!"root"`}},
		{"script_user after the script", "VI( notify_master /m | } | global_defs { script_user root }", "", []string{defaultUser}, []string{`user = "keepalived_script"`, `!"root"`}},
		{"script security refuses a writable script", "global_defs { | script_user root | enable_script_security | } | vrrp_script c { | script /srv/open/c | } | VI( track_script { c } | notify_master /srv/open/m | }", "", nil,
			[]string{"!exec =", "not-carried: c: every user", "not-carried: notify_master /srv/open/m: every user"}},
		{"supplementary groups", "VI( notify_master /m dev | }", "", nil, []string{`["/usr/sbin/runuser", "-u", "dev", "-g", "dev", "--", "/m"]`}},
		{"supplementary groups on request", "VI( notify_master /m dev : | }", "", nil, []string{`["/m"] user = "dev"`}},
		{"another user on each node", "VI( notify_master /m root | }", "VI( notify_master /m nobody | }", nil, []string{"a) exec /m;; b) exec /usr/sbin/runuser -u nobody -- /m;;"}},
		{"a script that only one node tracks", check + tracksC, check + " | VI( }", nil, []string{"a) exec /bin/true;; esac"}},
	} {
		files := slices.DeleteFunc([]string{c.a, c.b}, func(s string) bool { return s == "" })
		text, _ := imported(t, fakeMachine(nil, c.users...), files...)
		expect(t, c.name, text, c.want...)
	}
	m := fakeMachine(nil)
	m.ScriptUser = "nobody"
	text, _ := imported(t, m, check+tracksC)
	expect(t, "--script-user", text, `user = "nobody"`)
}

func TestCheckScriptsAreRead(t *testing.T) {
	const (
		stops      = "not-carried: vrrp_script c: it forces a failover by stopping keepalived"
		background = "not-carried: vrrp_script c: it starts a process in the background"
		service    = "otherwise: vrrp_script c: it starts a service"
	)
	for body, want := range map[string]string{
		"pidof x || systemctl stop keepalived.service":          stops + " (systemctl at /c:2)",
		"if ! pidof x; then\n  /etc/init.d/keepalived stop\nfi": stops + " (keepalived at /c:3)",
		"sudo -u root pkill -9 keepalived":                      stops,
		`kill "$(cat /run/keepalived.pid)"`:                     stops,
		"P=`pidof keepalived`\nkill $P":                         stops,
		"ps ax | grep keepalived | cut -c1-6 | xargs kill":      stops,
		"/other":                                                     stops + " (service at /other:3)",
		"systemctl stop keepalived\nexit 1":                          "otherwise: vrrp_script c: it stops keepalived",
		"nohup /opt/server >/dev/null 2>&1 &":                        background,
		"( /opt/server ) &":                                          background,
		"setsid --fork server":                                       background,
		"N=/usr/local/sbin/nginx\n$N -c /etc/n.conf":                 background + " (nginx at /c:3)",
		"su - pg -c 'pg_ctl start'":                                  background,
		"systemctl restart haproxy":                                  service,
		"service haproxy start":                                      service,
		"pidof x &>/dev/null":                                        "it runs bash syntax with sh (&> at /c:2)",
		"# systemctl stop keepalived\necho 'killall keepalived &'":   "",
		"killall -0 haproxy && nginx -t 2>&1 || exit 1":              "",
		"pkill -f helper >>/var/log/keepalived.log":                  "",
		"cat <<END\nit's over: killall keepalived\nEND\npgrep nginx": "",
		"case $1 in\nnginx) pidof nginx;;\nesac":                     "",
		"probe a &\nprobe b &\nwait":                                 "",
		"systemctl is-active haproxy; /usr/sbin/service x status":    "",
		"nginx() { pidof nginx; }\ncurl 'http://localhost/?a=1&b=2'": "",
	} {
		m := fakeMachine(map[string]string{"/c": "#!/bin/sh\n" + body + "\n", "/other": "#!/usr/bin/env python3\nimport subprocess\nsubprocess.run(['service', 'keepalived', 'stop'])\n"})
		text, _ := imported(t, m, "vrrp_script c { | script /c | user root | }"+tracksC)
		if want == "" {
			expect(t, body, text, "!vrrp_script c: it", "!finding")
		} else {
			expect(t, body, text, want, "finding: the check c")
		}
	}
}

func TestEachLineKeepsItsMeaningOrIsReported(t *testing.T) {
	m := fakeMachine(map[string]string{"/bare": "exit 0\n", "/bom": "\ufeff#!/bin/bash\n", "/dos": "#!/bin/sh\r\n", "/plain": "#!/bin/sh\n", "/flag": "#!/bin/sh\nif [ -f /etc/primary ]; then exit 0; fi\nexit 1\n",
		"/role": "#!/bin/sh\nredis-cli REPLICAOF 192.0.2.9 6379\n", "/up": "#!/bin/sh\nsystemctl start app\n"})
	script := func(lines string) string { return "vrrp_script c { | " + lines + " | }" + tracksC }
	process := func(lines string) string {
		return "vrrp_track_process p { | " + lines + " | } | VI( track_process { p } | }"
	}
	const group = "vrrp_sync_group g { | group { v w } | notify /g | } | vrrp_instance w { | interface eth1 | virtual_router_id 2 | notify /n | } | "
	const dr = "virtual_server 192.0.2.1 80 { | lb_kind DR | real_server 192.0.2.8 80 { | } | } | "
	for text, wants := range map[string][]string{
		script("script /bare"):                   {`exec = ["/bin/sh", "/bare"]`, "finding: the check c runs /bare, which has no #! line"},
		script(`script "killall -0 keepalived"`): {"not-carried: vrrp_script c: it depends on the keepalived process"},
		`virtual_server 192.0.2.1 3306 { | real_server 192.0.2.8 3306 { | notify_down "/usr/bin/pkill keepalived" | } | } | VI( }`: {`not-carried: notify_down "/usr/bin/pkill keepalived": it forces a failover`},
		script("script /bom"):                                              {`exec = ["/bin/sh", "/bom"]`},
		script("script /dos"):                                              {"not-carried: vrrp_script c: /dos has Windows line endings"},
		script("script /plain"):                                            {"!exec =", "not-carried: c: /plain is not executable"},
		script("script /absent"):                                           {"otherwise: vrrp_script c: /absent was not examined"},
		script(`script "grep -q x /f &>/dev/null"`):                        {`["/bin/bash", "-c", "grep -q x /f &>/dev/null"]`},
		script(`script "test -e /run/fast" | weight 2`):                    {"!exec =", "not-carried: c: it only tests for a file", "finding: the check c is a preference"},
		script("script /flag | weight 2"):                                  {"!exec ="},
		script(`script "test -e /run/x.pid" | weight 2`):                   {"exec =", "otherwise: weight 2: hanode has no weights"},
		script(`script "killall -0 haproxy" | weight 2`):                   {"exec =", "!not-carried"},
		script("script /x | interval 7.5 | timeout 4.5"):                   {`every = "7500ms" timeout = "4500ms"`},
		script("script /x | init_fail"):                                    {"otherwise: init_fail"},
		"VI( track_script { c } | } | vrrp_script c { script /x }":         {"!exec =", "not-carried: c: keepalived ignores it too"},
		group + script("script /x | weight -9"):                            {`!"/x"`, "not-carried: c: keepalived ignores it too"},
		process("process haproxy | quorum 1 | delay 2"):                    {`["/usr/bin/pgrep", "-x", "haproxy"]`, `for = "2s"`, "!not-carried"},
		process("process php | quorum 2 | quorum_max 4"):                   {`n=$(/usr/bin/pgrep -c -x php); [ \"$n\" -ge 2 ] && [ \"$n\" -le 4 ]`},
		process("process /bin/app -d | param_match initial"):               {`"-xf", "/bin/app -d( .*)?"`},
		"VI( notify_master /one | notify_master /two | }":                  {`["/one"]`, `!["/two"]`, "finding: keepalived ignores \"notify_master /two\""},
		group + "VI( notify /n | priority 90 | }":                          {`"/n", "INSTANCE", "v", "MASTER", "90"`, `"/n", "INSTANCE", "w", "BACKUP", "100"`, `"/g", "GROUP", "g", "MASTER", "0"`},
		"VI( notify_backup /b | notify_fault /f | notify_stop /s | }":      {`at = "after-stop" exec = ["/b"]`, "otherwise: notify_fault /f: this script is not run", "starts or returns as a standby", "!not-carried"},
		"VI( notify_backup /role | }":                                      {"not-carried: notify_backup /role: it sets a replication role (REPLICAOF at /role:2)", "finding: notify_backup sets a replication role"},
		"VI( notify_master /up | }":                                        {"hanode spec from-unit app"},
		"VI( use_vmac | virtual_ipaddress_excluded { 2001:db8::1/64 } | }": {`mac = "00:00:5e:00:01:33"`, "!00:00:5e:00:02"},
		"vrrp_instance v { | interface eth0 | virtual_router_id 10 | use_vmac | virtual_ipaddress { 2001:db8::1/64 dev vrrp.10 } | }": {`interface = "eth0" mac = "00:00:5e:00:02:0a"`},
		"VI( use_vmac lan 2:0:0:0:7 | }":                                         {`mac = "02:00:00:00:07:33"`},
		"VI( virtual_ipaddress { | 192.0.2.2 label eth0:1 | 2001:db8::1 | } | }": {"otherwise: 192.0.2.2 label eth0:1", "not-carried: 2001:db8::1"},
		"VI( track_interface { eth1 weight 5 reverse } | }":                      {"!exec =", "not-carried: eth1 weight 5 reverse"},
		"VI( preempt_delay 2.5 | }":                                              {`failback_after = "2500ms"`},
		"VI( nopreempt | preempt | }":                                            {`failback = "automatic"`},
		dr + "VI( unicast_src_ip 192.0.2.8 | }":                                  {"not-carried: lb_kind DR"},
		dr + "VI( }":                                                             {"otherwise: lb_kind DR: this works only if"},
		"global_defs { notification_email { root } } | VI( smtp_alert | }":       {`mail = "root@localhost"`, "!not-carried"},
		"global_defs { | smtp_alert | notification_email { a@example.org } | } | VI( smtp_alert off | }": {"!mail = \"a@"},
		"global_defs { | enable_snmp_keepalived | lvs_process_name x | } | VI( no_virtual_ipaddress | }": {"!finding"},
		"VI( priority high | state SLAVE | authentication { | auth_type PASS; | } | }":                   {"priority requires a whole number from 1 to 255", "state requires MASTER or BACKUP", "auth_type requires PASS or AH"},
	} {
		got, _ := imported(t, m, text)
		expect(t, text, got, wants...)
	}
}

func TestANodeKeepsWhatItsOwnFileSays(t *testing.T) {
	text, _ := imported(t, Machine{}, "VI( priority 150 | track_interface { eth1 } | }", "VI( nopreempt | track_interface { ens4 } | }", "global_defs { }")
	expect(t, "three nodes", text, `nodes = ["a", "b"] failback = "automatic"`, "a) exec /usr/bin/grep -qx 1 /sys/class/net/eth1/carrier;; esac", `otherwise: nopreempt: failback = "automatic"`)
}

func TestMoreAddressesThanAServiceTakesFollowIt(t *testing.T) {
	text, s := imported(t, Machine{}, "vrrp_sync_group g { group { v w } } | VI( use_vmac | virtual_ipaddress_excluded { | ~SEQ(N, 10, 44) 192.0.2.$N | } | } | "+
		"vrrp_instance w { | interface eth1 | virtual_router_id 2 | virtual_ipaddress { 10.0.0.1/8 } | }")
	expect(t, "37 addresses", text, "!not-carried", "two services cannot share 00:00:5e:00:01:33")
	count := 0
	for _, sv := range s.Services {
		if count += len(sv.VIPs); sv.Name != "g" && !slices.Equal(sv.Requires, []string{"g"}) {
			t.Errorf("%s requires %q", sv.Name, sv.Requires)
		}
	}
	if count != 37 || !slices.ContainsFunc(s.Service("g").VIPs, func(v cluster.VIPSpec) bool { return v.Prefix.String() == "10.0.0.1/8" }) {
		t.Errorf("%d addresses, or the address of the second instance is not in the first service:\n%s", count, text)
	}
}

func TestLargeInputCostsLinearMemory(t *testing.T) {
	for name, text := range map[string]string{
		"unknown lines":   "VI( } | ~SEQ(N, %d) unknown$N",
		"one check name":  "VI( track_interface { | ~SEQ(N, %d) a-long-name-that-is-cut-off-$N | } | }",
		"group members":   "VI( } | vrrp_sync_group g { group { | ~SEQ(N, %d) m$N | } }",
		"many recipients": "VI( smtp_alert | } | global_defs { notification_email { | ~SEQ(N, %d) a$N@@ | } }",
	} {
		cost := func(n int) uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			nodes := []Node{{"a", conf(fmt.Sprintf(text, n))}, {Name: "b"}}
			Keepalived(nodes, Machine{})
			Diagnose(nodes, Machine{})
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		if small, large := cost(40), cost(320); large > 12*small {
			t.Errorf("%s: 8 times the input allocates %d bytes instead of %d", name, large, small)
		}
	}
}

func FuzzReadScript(f *testing.F) {
	for _, s := range []string{"a \\\n'b' \"c\\\"\" `d` $(e (f)) &>g & (h) | i <<-'E'\nx\nE\n", "#!/usr/bin/env -S", "#!/usr/bin/perl\nsystem(\"a &\")", "sudo -u", "sh -c \"sh -c 'sh -c x'\"", "$(", "'"} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, text string) { readScript("f", text) })
}
