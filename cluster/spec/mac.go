package spec

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
)

var macWords = []string{cluster.OwnMAC, cluster.VirtualMAC}

// open reports whether a Word key takes more than its Values: whatever its syntax accepts.
func (k *Key) open() bool { return k.Type == Word && k.syntax != nil }

// macSyntax accepts a keyword or a unicast Ethernet address.
func macSyntax(s string) (string, *wrong) {
	if contains(macWords, s) {
		return s, nil
	}
	m, ok := cluster.ParseMAC(s)
	switch {
	case !ok:
		remedy := `allowed: own, virtual, or an address such as "02:00:5e:10:00:01"`
		if near := nearest(s, macWords); near != "" {
			remedy = fmt.Sprintf("did you mean %q? %s", near, remedy)
		}
		return "", &wrong{fmt.Sprintf("mac = %q is not a keyword or a MAC address", short(s)), remedy}
	case !m.IsUnicast():
		return "", &wrong{fmt.Sprintf("%v is not a unicast MAC address", m), `choose one that begins with 02, or write mac = "virtual"`}
	}
	return m.String(), nil
}

func macLevel(value string) uint64 {
	if _, explicit := cluster.ParseMAC(value); explicit {
		return 5
	}
	return 0
}

// macs refuses an explicit MAC that two services would use in one network. The services may be active on different nodes.
func (d *decoder) macs(s *cluster.Spec) {
	type use struct {
		service string
		vip     *cluster.VIPSpec
	}
	uses := map[cluster.MAC][]use{}
	for i := range s.Services {
		sv := &s.Services[i]
		for j := range sv.VIPs {
			v := &sv.VIPs[j]
			m := v.ExplicitMAC()
			if m.IsZero() {
				continue
			}
			clash := slices.IndexFunc(uses[m], func(u use) bool {
				return u.service != sv.Name && v.MayShareLAN(u.vip) && (len(v.Sites) == 0 || len(u.vip.Sites) == 0 || meet(v.Sites, u.vip.Sites))
			})
			if clash >= 0 {
				d.refer(sv, "/vip/"+v.Prefix.String()+"/mac", fmt.Sprintf("service %s already uses the MAC address %v", uses[m][clash].service, m),
					`give each service a different MAC address, or write mac = "virtual"; if the virtual IPs are in different networks, set interface for both`)
				continue
			}
			uses[m] = append(uses[m], use{sv.Name, v})
		}
	}
}
