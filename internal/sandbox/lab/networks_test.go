package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// behindNAT connects a private network to the public one through a router with one-to-one NAT and no hairpinning. hosts maps the
// last byte of each public address in 203.0.113.0/24 to a private address.
func (o *office) behindNAT(router string, private, public int, gateway string, hosts map[int]string) {
	o.Helper()
	_, err := o.world.Add(o.ctx, world.Spec{Name: router, Nics: []world.Nic{
		{Link: private, Prefix: gateway + "/24", MAC: fmt.Sprintf("02:00:00:00:01:%02d", private)},
		{Link: public, Prefix: fmt.Sprintf("203.0.113.%d/24", 200+private), MAC: fmt.Sprintf("02:00:00:00:02:%02d", private)}}})
	must(o.T, err)
	script := fmt.Sprintf(`set -e; echo 1 > /proc/sys/net/ipv4/ip_forward
nft 'add table ip n; add chain ip n pre { type nat hook prerouting priority -100; }; add chain ip n post { type nat hook postrouting priority 100; }
add chain ip n in { type filter hook input priority 0; policy drop; }; add chain ip n through { type filter hook forward priority 0; }'
ip route add default dev eth%d
`, public)
	for last, addr := range hosts {
		script += fmt.Sprintf("ip addr add 203.0.113.%[1]d/24 dev eth%[3]d\nnft 'add rule ip n pre iifname eth%[3]d ip daddr 203.0.113.%[1]d dnat to %[2]s; "+
			"add rule ip n post oifname eth%[3]d ip saddr %[2]s snat to 203.0.113.%[1]d'\n", last, addr, public)
	}
	script += fmt.Sprintf("nft 'add rule ip n through oifname eth%d ip daddr != 203.0.113.0/24 drop; add rule ip n through iifname eth%[1]d ct status & dnat == 0 ct state new drop'\n", public)
	script += "echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore"
	o.types(router, script)
}

// linkTo is the first link from a node to a member.
func (o *office) linkTo(from, to string) api.Link {
	var st api.Status
	out, _ := o.sh(from, "hanode status --local --json")
	if json.Unmarshal([]byte(out), &st) != nil || st.Member(to) == nil || len(st.Member(to).Links) == 0 {
		return api.Link{}
	}
	return st.Member(to).Links[0]
}

func (o *office) reaches(from, to, at string) {
	o.Helper()
	o.until(from+" reaches "+to+" at "+at, siteWait, func() bool { l := o.linkTo(from, to); return l.State == "up" && l.Address == at })
}

// Nodes, witness and second site are behind three NATs. The node of lyon has the same private address as a.
func TestNodesWitnessAndSitesBehindNAT(t *testing.T) {
	onlyInLongSuite(t)
	alongside(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	var public, witnessNet, lyonNet int
	for _, link := range []*int{&public, &witnessNet, &lyonNet} {
		var err error
		*link, err = o.world.AddLink(ctx)
		must(t, err)
	}
	must(t, o.world.Host(witnessHost).RemoveNic(ctx, 0))
	must(t, o.world.Host(witnessHost).AddNic(ctx, world.Nic{Link: witnessNet, Prefix: "192.168.7.2/24", MAC: "02:00:00:00:00:13"}))
	_, err := o.world.Add(ctx, world.Spec{Name: lyon, Nics: []world.Nic{{Link: lyonNet, Prefix: "10.0.0.11/24", MAC: "02:00:00:00:00:14"}}})
	must(t, err)
	o.furnish(lyon)
	must(t, os.MkdirAll(o.at(lyon, "/root/bin"), 0o755))
	must(t, copyFile(o.at(nodeA, "/root/bin/hanode"), o.at(lyon, "/root/bin/hanode")))
	o.behindNAT("rp", 0, public, "10.0.0.1", map[int]string{11: "10.0.0.11", 12: "10.0.0.12"})
	o.behindNAT("rw", witnessNet, public, "192.168.7.1", map[int]string{13: "192.168.7.2"})
	o.behindNAT("rl", lyonNet, public, "10.0.0.1", map[int]string{14: "10.0.0.11"})
	for host, gateway := range map[string]string{nodeA: "10.0.0.1", nodeB: "10.0.0.1", lyon: "10.0.0.1", witnessHost: "192.168.7.1"} {
		o.types(host, "ip route replace default via "+gateway)
	}

	page := o.opens("Members behind NAT")
	page.upTo("./bin/witness join")
	join := "./bin/witness join --name w --token " + o.token
	o.tells(witnessHost, join+" --advertise 203.0.113.13", 2, "add --reached-at 203.0.113.13")
	o.tells(witnessHost, join+" --advertise 192.168.7.2", 3, "add --reached-at 203.0.113.13")
	o.tells(witnessHost, join+" --advertise 192.168.7.2 --reached-at w.example.org", 2, "host names are not supported")
	page.rest()
	o.reaches(nodeA, nodeB, "10.0.0.12:7400")
	o.reaches(nodeB, witnessHost, "203.0.113.13:7400")
	o.tells(nodeA, "hanode member set w --reached-at 203.0.113.99", 3, "only at 203.0.113.13:7400")

	o.types(lyon, "./bin/hanode init --name c --advertise 10.0.0.11 --cluster lyon --site lyon --start")
	o.sees(lyon, "hanode status", "quorum 1/1", siteWait)
	o.types(lyon, "hanode member set c --reached-at 203.0.113.14")
	o.linksAndShares()
	o.types(nodeA, "hanode site switchover db --to lyon")
	o.servedAt(lyon, "first")
	o.writes(lyon, "second")
	o.types(nodeA, "hanode site failback db")
	o.types(nodeA, "hanode wait db --for protected")

	active := o.dbActive()
	standby := map[string]string{nodeA: nodeB, nodeB: nodeA}[active]
	o.writes(active, "third")
	must(t, o.world.Host(active).Die(ctx)) // the standby needs the witness's vote
	o.servedAt(standby, "first", "second", "third")
	o.sees(lyon, "cat /srv/db/third", "third", siteWait)
}

// renumber replaces the only address of a machine. Both networks are on one wire.
func (o *office) renumber(host, to string) {
	o.Helper()
	o.types(host, `set -e; dev=$(ip -o -4 addr show scope global | awk '{print $2; exit}'); ip -4 addr flush dev $dev; ip addr add `+to+`/24 dev $dev; ip route replace 10.0.0.0/8 dev $dev`)
}

func TestAClusterWithASecondSiteMovesToNewAddresses(t *testing.T) {
	onlyInLongSuite(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.renumber(lyon, "10.0.0.14")
	page := o.opens("Moving a whole cluster")
	page.upTo("hanode member readdress")
	for host, to := range map[string]string{nodeA: "10.5.0.11", nodeB: "10.5.0.12", witnessHost: "10.5.0.13"} {
		o.renumber(host, to)
	}

	// b is started too early, and stays behind while the others move.
	o.types(nodeB, "systemctl start hanode")
	out := o.sees(nodeB, "hanode status", "address-missing", siteWait)
	if !strings.Contains(out, "ADDRESS MISSING") || !strings.Contains(out, "b listens on 10.0.0.12") || strings.Contains(out, "0/0") {
		t.Errorf("status of a node without its address:\n%s", out)
	}
	o.tells(nodeB, "hanode member readdress b=10.5.0.12", 3, "systemctl stop hanode")
	o.types(nodeB, "systemctl stop hanode")
	o.tells(nodeA, "hanode member readdress x=10.5.0.12", 2, "has no record of a member named x")
	o.tells(nodeA, "hanode member readdress a=10.5.0.11 b=10.5.0.11", 2, "would both have the address")
	o.types(nodeA, "hanode member readdress a=10.5.0.11 b=10.5.0.99") // a typing error, which the page's command corrects
	page.next(4)
	o.sees(nodeA, "hanode status", "quorum 2/3", siteWait)

	page.upTo("hanode spec edit")
	o.reaches(nodeA, nodeB, "10.5.0.12:7400")
	o.edits(nodeA, `sed -i s/10.0.0.51/10.5.0.51/ "$1"`)
	page.rest()
	active := o.dbActive()
	o.sees(active, "curl -sf --max-time 5 http://10.5.0.51:8081/first", "first", siteWait)
	o.writes(active, "second")
	o.sees(lyon, "cat /srv/db/second", "second", siteWait)
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		o.sees(host, "find /var/lib/hanode* -name readdress.json | wc -l", "0", siteWait)
	}

	// Now both sites move at once, without stopping the service first.
	for _, host := range []string{nodeA, nodeB, lyon} {
		o.types(host, "systemctl stop hanode")
	}
	o.renumber(nodeA, "10.5.0.21")
	o.renumber(nodeB, "10.5.0.22")
	o.renumber(lyon, "10.0.0.24")
	o.types(lyon, "hanode member readdress c=10.0.0.24 && hanode member readdress --site paris a=10.5.0.21 b=10.5.0.22 && systemctl start hanode")
	for _, host := range []string{nodeA, nodeB} {
		o.types(host, "hanode member readdress a=10.5.0.21 b=10.5.0.22 && systemctl start hanode")
	}
	o.types(witnessHost, "systemctl stop hanode-witness && hanode-witness readdress a=10.5.0.21 b=10.5.0.22 && systemctl start hanode-witness")
	o.followed()
	o.types(nodeA, "hanode wait db --for protected && hanode site switchover db --to lyon")
	o.servedAt(lyon, "first", "second")
}

// The router stands in for another cluster: it takes the service's MAC and sends an ARP request with it.
func TestNodeAddThroughNATAndAConflictOfVirtualMACs(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft")
	}
	o := sshOffice(t, 6*time.Minute)
	witnessNet, err := o.world.AddLink(o.ctx)
	must(t, err)
	must(t, o.world.Host(witnessHost).RemoveNic(o.ctx, 0))
	must(t, o.world.Host(witnessHost).AddNic(o.ctx, world.Nic{Link: witnessNet, Prefix: "192.168.7.2/24", MAC: "02:00:00:00:00:13"}))
	o.behindNAT("r", witnessNet, 0, "192.168.7.1", map[int]string{13: "192.168.7.2"})
	o.types(witnessHost, "ip route replace default via 192.168.7.1")
	o.types(nodeA, "ip addr add 203.0.113.11/24 dev eth0")
	key, err := os.ReadFile(o.at(nodeA, "/root/.ssh/id_ed25519.pub"))
	must(t, err)
	must(t, os.WriteFile(o.at(witnessHost, "/root/.ssh/authorized_keys"), key, 0o600))
	o.types(nodeA, "ssh -o StrictHostKeyChecking=accept-new root@203.0.113.13 true")

	o.types(nodeA, "./bin/hanode init --name a --advertise 203.0.113.11 --start")
	o.sees(nodeA, "hanode status", "quorum 1/1", siteWait)
	add := "hanode node add w --ssh root@203.0.113.13 --witness"
	o.tells(nodeA, add, 3, "--reached-at PUBLIC-IP")
	o.types(nodeA, add+" --advertise 192.168.7.2 --reached-at 203.0.113.13")
	o.reaches(nodeA, witnessHost, "203.0.113.13:7400")

	o.types(nodeA, `printf 'cluster { profile = "wan" }\nservice "ip" {\n nodes = ["a"]\n vip "203.0.113.50/24" { mac = "virtual" }\n}\n' > ip.hcl && hanode apply ip.hcl --yes && hanode wait ip --for active`)
	var st api.Status
	out, _ := o.sh(nodeA, "hanode status --json")
	must(t, json.Unmarshal([]byte(out), &st))
	mac := st.Service("ip").Identity[0].MAC
	o.sees(nodeA, "ip -o link show up type macvlan", mac+" brd", siteWait)
	o.sees(nodeA, "hanode status", mac+" for 203.0.113.50/24", siteWait)
	// The active VIP's macvlan is no second interface in the network.
	o.types(nodeA, `printf 'service "more" {\n nodes = ["a"]\n vip "203.0.113.51/24" {}\n}\n' >> ip.hcl && hanode apply ip.hcl --yes`)
	o.types("r", "ip link add other link eth0 address "+mac+" up type macvlan && ip addr add 198.51.100.60/24 dev other && echo > /dev/udp/198.51.100.61/9")
	out = o.sees(nodeA, "hanode status", "mac-conflict", siteWait)
	if !strings.Contains(out, "198.51.100.60") || !strings.Contains(strings.Join(strings.Fields(out), " "), `set mac = "`) {
		t.Errorf("the alarm does not name the other machine and the remedy:\n%s", out)
	}
}
