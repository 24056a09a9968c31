package spec

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

func dnsBlock() *Block {
	type D = cluster.DNSSpec
	return listed(&Block{
		Name: "dns", Label: DomainLabel, Level: 4, Class: Live, Doc: "A DNS name whose A and AAAA records are updated to the virtual IPs of the active site.",
		Keys: []Key{
			{Name: "server", Type: String, Required: true, Class: Live, Example: `"10.0.0.2"`, syntax: nameServerSyntax,
				Doc:   "Name server that accepts dynamic updates (RFC 2136) for the zone, as host or host:port.",
				Level: 4, Scope: PerBlock, field: at(func(n *D) any { return &n.Server })},
			{Name: "key", Type: String, Required: true, Class: Live, Example: `"/etc/hanode/db.key"`, syntax: keyFileSyntax,
				Doc:   "Path of the TSIG key file, in the format of tsig-keygen. The file must exist on every node.",
				Level: 4, Scope: PerBlock, field: at(func(n *D) any { return &n.Key })},
			{Name: "ttl", Type: Duration, Default: 30 * time.Second, Min: 1000 * ms, Max: day, Class: Live,
				Doc:   "Time to live of the records, rounded down to whole seconds.",
				Level: 4, Scope: PerBlock, field: at(func(n *D) any { return &n.TTL })},
			{Name: "read_back", Type: List, Class: Live, Example: `["10.0.0.3"]`, syntax: nameServerSyntax,
				Doc:   "Other name servers that must return the updated records. Defaults to the servers in the zone's NS records.",
				Level: 4, Scope: PerBlock, field: at(func(n *D) any { return &n.ReadBack })},
		},
	}, func(s *cluster.ServiceSpec) *[]D { return &s.DNS }, func(n *D) *string { return &n.Name })
}

var wholeNameRE = lazyregexp.New(`^([a-z0-9_-]{1,63}\.)+[a-z0-9-]{1,63}$`)

// maxDomain leaves room for the label of the guard record within the 253 characters of a name.
const maxDomain = 253 - len("_hanode.")

func domainSyntax(s string) (string, *wrong) {
	name := strings.ToLower(strings.TrimSuffix(s, "."))
	if !wholeNameRE.MatchString(name) || dottedRE.MatchString(name) || len(name) > maxDomain {
		return "", &wrong{fmt.Sprintf("%q is not a fully qualified domain name", short(s)), `include the zone and use only ASCII characters, as in "db.example.org"`}
	}
	return name, nil
}

// nameServerSyntax is a host with a port, which is 53 if it is left out.
func nameServerSyntax(s string) (string, *wrong) {
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return netip.AddrPortFrom(a, 53).String(), nil
	}
	if !strings.Contains(s, ":") {
		s += ":53"
	}
	return hostPortSyntax(s)
}

func keyFileSyntax(s string) (string, *wrong) {
	if !strings.HasPrefix(s, "/") || strings.HasSuffix(s, "=") {
		return "", &wrong{"key must be the absolute path of a file", `do not put secrets in the spec; save the key in a file on each node, and write key = "/etc/hanode/db.key"`}
	}
	return pathSyntax(s)
}

// domains wants each name to belong to one service, which has an address for it at each site.
func (d *decoder) domains(s *cluster.Spec) {
	owner := map[string]string{}
	for i := range s.Services {
		sv := &s.Services[i]
		for _, n := range sv.DNS {
			path := "/dns/" + n.Name
			if other, taken := owner[n.Name]; taken {
				d.refer(sv, path, fmt.Sprintf("%s is already used by service %s", n.Name, other), "a DNS name can belong to only one service; remove one of the blocks")
			}
			owner[n.Name] = sv.Name
			if here, _ := splitVIPs(sv); len(here) == 0 {
				d.refer(sv, path, "the service has no virtual IP at this site for "+n.Name, "add a vip, or remove the dns block")
				continue
			}
			for _, r := range sv.Remotes {
				if len(sv.VIPsAt(r.Site)) == 0 {
					d.refer(sv, path, fmt.Sprintf("the service has no virtual IP at %s for %s", r.Site, n.Name), fmt.Sprintf("add a vip with sites = [%q]", r.Site))
				}
			}
		}
	}
}
