package lab

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// A person's spec is changed as little as its trial needs: addresses are on the cards of the lab's hosts, volumes begin empty on a disk of the lab's, alerts are left
// out, and a service whose programs cannot run here has a stand-in.

const standInCommand = "stand-in"

// oneLine is a block that stands on one line, where no second argument fits in.
var oneLine = lazyregexp.New(`(?m)^(\s*\w+(?:\s+"[^"\n]*")*\s*)\{(.*)\}[ \t]*(?:(?:#|//).*)?$`)

// parseForChange reads a spec so that keys can be added to each block.
func parseForChange(text []byte) (*hclwrite.File, hcl.Diagnostics) {
	text = bytes.ReplaceAll(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\r\n"), []byte("\n"))
	return hclwrite.ParseConfig(oneLine.ReplaceAll(text, []byte("$1{\n$2\n}")), "", hcl.InitialPos)
}

// whyStandIn says why a service's programs cannot run on the lab's hosts, "" if nothing speaks against it. has finds programs, knows users.
func whyStandIn(sv *cluster.ServiceSpec, has, knows func(string) bool) string {
	if len(sv.Disks) > 0 {
		return "the sandbox does not mount the shared disk " + sv.Disks[0].Name
	}
	for i := range sv.Processes {
		switch p := &sv.Processes[i]; {
		case p.Systemd != "":
			return "the sandbox has no systemd to start " + p.Systemd
		case p.OCF != "":
			return "the sandbox cannot run the OCF agent " + p.OCF
		case len(p.Start) > 0 && !has(cluster.Program(p.Start)[0]):
			return cluster.Program(p.Start)[0] + " is not installed on this machine"
		case p.User != "" && !knows(p.User):
			return "this machine has no user " + p.User
		}
	}
	for i := range sv.Checks {
		switch c := &sv.Checks[i]; {
		case c.Kind == "systemd":
			return "check " + c.Name + " needs systemd, which the sandbox does not have"
		case slices.Contains([]string{"ocf", "raid"}, c.Kind):
			return fmt.Sprintf("the sandbox cannot run the %s check %s", c.Kind, c.Name)
		case len(c.Argv) > 0 && !has(c.Argv[0]):
			return c.Argv[0] + " is not installed on this machine"
		case c.User != "" && !knows(c.User):
			return "this machine has no user " + c.User
		}
	}
	for _, h := range sv.Hooks {
		if len(h.Exec) > 0 && !has(h.Exec[0]) {
			return h.Exec[0] + " is not installed on this machine"
		}
		if h.User != "" && !knows(h.User) {
			return "this machine has no user " + h.User
		}
	}
	return ""
}

func isProgram(path string) bool {
	st, err := os.Stat(path)
	return err == nil && !st.IsDir() && st.Mode()&0o111 != 0
}

func isUser(name string) bool {
	_, err := user.Lookup(name)
	return err == nil
}

// portOf is where clients reach the service, by its checks; 0: nobody knows.
func portOf(sv *cluster.ServiceSpec) int {
	usual := map[string]int{"postgres": 5432, "mysql": 3306, "dns": 53, "smtp": 25}
	for i := range sv.Checks {
		c := &sv.Checks[i]
		target, port := c.Target, usual[c.Kind]
		if c.Kind == "http" {
			u, err := url.Parse(c.Target)
			if err != nil {
				continue
			}
			target, port = u.Host, map[string]int{"http": 80, "https": 443}[u.Scheme]
		}
		if _, text, err := net.SplitHostPort(target); err == nil {
			if n, err := strconv.Atoi(text); err == nil {
				port = n
			}
		}
		if port != 0 {
			return port
		}
	}
	return 0
}

// network is one in which addresses of the spec are. Members and the client have an address there each.
type network struct {
	prefix netip.Prefix
	taken  map[netip.Addr]bool
}

// networksOf are those of all addresses, the widest first. One that lies in another is a part of it.
func networksOf(s *cluster.Spec) (out []*network) {
	var all []netip.Prefix
	for i := range s.Services {
		for _, v := range s.Services[i].VIPs {
			all = append(all, v.Prefix)
		}
	}
	slices.SortStableFunc(all, func(a, b netip.Prefix) int { return roomy(a).Bits() - roomy(b).Bits() })
	for _, p := range all {
		n := netOf(out, p)
		if n == nil {
			n = &network{roomy(p), map[netip.Addr]bool{}}
			out = append(out, n)
		}
		n.taken[p.Addr()] = true
	}
	return out
}

// roomy is the network of an address, with place for some hosts beside it.
func roomy(p netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(p.Addr(), min(p.Bits(), p.Addr().BitLen()-8)).Masked()
}

func netOf(all []*network, p netip.Prefix) *network {
	for _, n := range all {
		if n.prefix.Contains(p.Addr()) {
			return n
		}
	}
	return nil
}

// next is an address that nobody has.
func (n *network) next() netip.Prefix {
	a := n.prefix.Addr().Next()
	for n.taken[a] {
		a = a.Next()
	}
	n.taken[a] = true
	return netip.PrefixFrom(a, n.prefix.Bits())
}

// forTrial is the text for the lab's hosts. standIns are the services that have one; self starts it.
func forTrial(text []byte, s *cluster.Spec, standIns map[string]string, self []string) ([]byte, error) {
	f, diags := parseForChange(text)
	if diags.HasErrors() {
		return nil, diags
	}
	nets := networksOf(s)
	for _, b := range f.Body().Blocks() {
		// A trial must never reach a real power switch, watchdog or shared disk.
		if b.Type() == "alert" || b.Type() == "fence_device" {
			f.Body().RemoveBlock(b)
		}
		for _, key := range []string{"fence", "watchdog", "watchdog_timeout"} {
			b.Body().RemoveAttribute(key)
		}
		if b.Type() != "service" || len(b.Labels()) != 1 {
			continue
		}
		sv := s.Service(b.Labels()[0])
		if sv == nil {
			return nil, fmt.Errorf("service %q is missing from the parsed spec", b.Labels()[0])
		}
		_, standIn := standIns[sv.Name]
		hostService(b.Body(), sv, nets, standIn)
		if standIn {
			addStandIn(b.Body(), sv, self, standInPort(s, sv.Name))
		}
	}
	return f.Bytes(), nil
}

func hostService(body *hclwrite.Body, sv *cluster.ServiceSpec, nets []*network, standIn bool) {
	for _, b := range body.Blocks() {
		switch b.Type() {
		case "alert", "disk":
			body.RemoveBlock(b)
		case "process", "check", "hook", "memory", "on_failure":
			if standIn {
				body.RemoveBlock(b)
			}
		case "vip":
			for _, key := range []string{"alternate_interfaces", "routes", "rules"} { // the sandbox has neither their interfaces nor their gateways
				b.Body().RemoveAttribute(key)
			}
			if p, err := netip.ParsePrefix(b.Labels()[0]); err == nil {
				b.Body().SetAttributeValue("interface", cty.StringVal(fmt.Sprintf("eth%d", 1+slices.Index(nets, netOf(nets, p)))))
			}
		case "volume":
			b.Body().SetAttributeValue("backing", cty.StringVal(filepath.Join("/plain", sv.Name+"-"+b.Labels()[0])))
		}
	}
	// An automatic failback would collide with the switchovers of the trial.
	body.RemoveAttribute("failback")
	body.RemoveAttribute("failback_after")
	if standIn {
		body.RemoveAttribute("same_files")
		body.RemoveAttribute("healthy")
	}
}

// standInPort is one that no other stand-in has: two of them may be on one node.
func standInPort(s *cluster.Spec, service string) int {
	return 8001 + slices.IndexFunc(s.Services, func(sv cluster.ServiceSpec) bool { return sv.Name == service })
}

func addStandIn(body *hclwrite.Body, sv *cluster.ServiceSpec, self []string, port int) {
	var argv []cty.Value
	for _, a := range append(slices.Clone(self), standInCommand, sv.Name, strconv.Itoa(port)) {
		argv = append(argv, cty.StringVal(a))
	}
	p := body.AppendNewBlock("process", []string{"stand-in"}).Body()
	p.SetAttributeValue("start", cty.ListVal(argv))
	if sv.Hot() {
		p.SetAttributeValue("standby", cty.StringVal("hot"))
	}
	if sv.Run != "everywhere" {
		body.AppendNewBlock("check", []string{"answers"}).Body().SetAttributeValue("tcp", cty.StringVal(fmt.Sprintf("127.0.0.1:%d", port)))
	}
}
