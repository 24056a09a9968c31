// Package daemons configures real name servers and routing daemons for tests and for the lab.
//
// Each function writes its files into a directory and returns the command that runs the daemon in
// the foreground. The caller starts that command in a network namespace of its own.
package daemons

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/contrib/routes"
)

// The programs, where Debian installs them.
const (
	NamedProgram = "/usr/sbin/named"
	BIRDProgram  = "/usr/sbin/bird"
	FRRProgram   = "/usr/lib/frr/bgpd"
)

// Missing is a sentence that names the first program that is not installed; "": all are.
func Missing(programs ...string) string {
	for _, p := range programs {
		if _, err := os.Stat(p); err != nil {
			return p + " is not installed (Debian packages: bind9, bird2, frr)"
		}
	}
	return ""
}

// The zone example.org lets the key in KeyFile change Name and its guard, and nothing else.
const (
	Name    = "db.example.org"
	KeyFile = "db.key" // within the directory of Named
	Secret  = "b25seSBmb3IgdGhlIHRlc3RzIG9mIGhhbm9kZS4uLi4="
	Key     = "key \"db-key\" {\n\talgorithm hmac-sha256;\n\tsecret \"" + Secret + "\";\n};\n"
	Policy  = "update-policy {\n  grant db-key name db.example.org A AAAA;\n  grant db-key name _hanode.db.example.org TXT;\n};"
)

// Named is the primary of example.org at an address. records are further lines of the zone file.
func Named(dir, address string, records ...string) ([]string, error) {
	zone := "$TTL 60\n@ SOA ns admin 1 60 60 3600 5\n@ NS ns\nns A " + address + "\n" + strings.Join(records, "\n") + "\n"
	if err := write(dir, "zone", zone); err != nil {
		return nil, err
	}
	return named(dir, address, "type primary; "+Policy)
}

// Secondary is a server at an address that transfers example.org from the primary.
func Secondary(dir, address, primary string) ([]string, error) {
	return named(dir, address, "type secondary; primaries { "+primary+"; };")
}

func named(dir, address, zone string) ([]string, error) {
	if err := write(dir, KeyFile, Key); err != nil {
		return nil, err
	}
	conf := Key + fmt.Sprintf(`options {
  directory %q; pid-file none; session-keyfile none;
  listen-on { %s; }; listen-on-v6 { none; };
  recursion no; dnssec-validation no; notify-delay 0; allow-transfer { any; };
};
controls {};
zone "example.org" { file "zone"; %s };
`, dir, address, zone)
	return []string{NamedProgram, "-g", "-n", "1", "-c", filepath.Join(dir, "named.conf")}, write(dir, "named.conf", conf)
}

// Router is a BIRD at an address that puts what the nodes announce into its kernel's table.
func Router(dir, address string, nodes ...string) ([]string, error) {
	conf := "router id " + address + ";\nprotocol device {}\nprotocol kernel { ipv4 { export all; }; }\n"
	for _, node := range nodes {
		conf += fmt.Sprintf("protocol bgp { local %s as 65000; neighbor %s as 65000; direct; passive; error wait time 1, 2; ipv4 { import all; export none; }; }\n", address, node)
	}
	return bird(dir, conf)
}

// BIRD runs the example file on a node. It announces addresses of 192.0.2.0/24 to the router.
func BIRD(dir, node, router string) ([]string, error) {
	return bird(dir, adapted(routes.BIRD, node, router))
}

func bird(dir, conf string) ([]string, error) {
	argv := []string{BIRDProgram, "-d", "-c", filepath.Join(dir, "bird.conf"), "-s", filepath.Join(dir, "bird.ctl")}
	return argv, write(dir, "bird.conf", conf)
}

// FRR does what BIRD does. It needs a host of the lab, which has its own mounts, /run and processes.
func FRR(dir, node, router string) ([]string, error) {
	const script = `mount -t tmpfs none /var/tmp && install -d -o frr -g frr /run/frr && install -o frr "$0" /run/frr/frr.conf &&
/usr/lib/frr/zebra -d -P 0 -f /dev/null && exec ` + FRRProgram + ` -P 0 --log stdout -f /run/frr/frr.conf`
	return []string{"/bin/sh", "-c", script, filepath.Join(dir, "frr.conf")}, write(dir, "frr.conf", adapted(routes.FRR, node, router))
}

func adapted(example, node, router string) string {
	return strings.NewReplacer("10.0.0.11", node, "10.0.0.1", router).Replace(example)
}

func write(dir, name, text string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
}
