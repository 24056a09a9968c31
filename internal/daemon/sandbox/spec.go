package sandbox

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// newPlan derives the spec of the one-node cluster. It starts from defaults and copies only what runs on the node itself, so a key
// that reaches other machines, such as an alert or a fence device, cannot get in by omission.
func newPlan(c Config) (p *plan, untested []string, err error) {
	if len(c.Services) == 0 {
		return nil, nil, errors.New("no service to start")
	}
	// The sandbox has a low CPU weight. A longer lease keeps a busy host from fencing the service, but the first start waits for one lease.
	s, wrong := spec.Parse("sandbox", fmt.Appendf(nil, "cluster {\nprofile = \"wan\"\nlease = \"5s\"\n}\nservice \"defaults\" {\nnodes = [%q]\n}\n", c.Node))
	if len(wrong) > 0 {
		return nil, nil, errors.New(wrong[0].What)
	}
	defaults := s.Services[0]
	defaults.OnFailure.Restarts, defaults.OnFailure.Then = 0, "stop"
	s.Services = nil
	p = &plan{Node: c.Node, Service: c.Services[0].Name, Interfaces: c.Interfaces, Deadline: c.Timeout, Try: c.Try}
	untested = []string{"the real network, other machines and network file systems are not available in the sandbox"}
	systemd := false
	for i := range c.Services {
		from, sv := &c.Services[i], defaults
		sv.Name, sv.Run, sv.Requires, sv.Memories = from.Name, from.Run, from.Requires, from.Memories
		sv.Hostname = from.Hostname
		if slices.ContainsFunc(from.VIPs, cluster.VIPSpec.HasRouting) {
			untested = append(untested, "the routes and rules of "+sv.Name+" were not added, because the sandbox has no gateways")
		}
		for _, v := range from.VIPs {
			v.Sites, v.Alternates, v.Routes, v.Rules = nil, nil, nil, nil
			sv.VIPs = append(sv.VIPs, v)
		}
		// Nothing can escape the sandbox, and its daemon cannot track processes to verify that.
		for _, process := range from.Processes {
			process.AllowUnfenced = true
			sv.Processes = append(sv.Processes, process)
			if process.Systemd != "" {
				p.Units, systemd = append(p.Units, process.Systemd), true
			}
		}
		for _, hook := range from.Hooks {
			if hook.At == cluster.BeforeMark || hook.At == cluster.AfterMark {
				continue // the sandbox has no archive, and sets no bookmarks
			}
			hook.AllowUnfenced = true
			sv.Hooks = append(sv.Hooks, hook)
		}
		for _, check := range from.Checks {
			switch {
			case !slices.Contains(check.From, "active") && !slices.Contains(check.From, cluster.FromDrill):
			case c.isRemote(&check):
				untested = append(untested, fmt.Sprintf("check %s of %s was skipped because its target is another machine", check.Name, sv.Name))
			default:
				check.From, check.AllowUnfenced = []string{"active"}, check.Kind == "exec"
				if !c.Try || check.OnFailure != nil && check.OnFailure.Then != "ignore" {
					check.OnFailure = nil
				}
				sv.Checks, systemd = append(sv.Checks, check), systemd || check.Kind == "systemd"
			}
		}
		if n, _ := strconv.Atoi(from.Healthy); c.Try && len(sv.Checks) > 0 && n <= len(sv.Checks) {
			sv.Healthy = from.Healthy
		}
		if len(from.Disks) > 0 {
			untested = append(untested, "the shared disks of "+sv.Name+" were not mounted, so a program that needs its data will exit")
		}
		if len(sv.Checks) == 0 {
			untested = append(untested, sv.Name+" has no check, so only the start of its processes was tested")
		}
		if len(from.Memories) > 0 {
			untested = append(untested, "the memory regions of "+sv.Name+" started empty")
		}
		if slices.ContainsFunc(from.Volumes, func(v cluster.VolumeSpec) bool { return c.volumeAt(v.Path) == nil }) {
			untested = append(untested, "the volumes of "+sv.Name+" started empty, so a program that needs its data will exit")
		}
		s.Services = append(s.Services, sv)
	}
	if p.Spec = spec.Render(s); systemd {
		p.Systemd, err = findSystemd()
	}
	return p, untested, err
}

func (c *Config) volumeAt(path string) *Volume {
	if i := slices.IndexFunc(c.Volumes, func(v Volume) bool { return v.Path == path }); i >= 0 {
		return &c.Volumes[i]
	}
	return nil
}

// isRemote reports whether a check is known to test another machine, such as the gateway. A host name may belong to this one.
func (c *Config) isRemote(check *cluster.CheckSpec) bool {
	host := check.Target
	if u, err := url.Parse(host); check.Kind == "http" && err == nil {
		host = u.Hostname()
	} else if h, _, err := net.SplitHostPort(host[strings.LastIndex(host, "@")+1:]); err == nil {
		host = h
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return check.Kind == "ping" && host != "localhost"
	}
	is := func(p netip.Prefix) bool { return p.Addr() == addr }
	return !addr.IsLoopback() && !addr.IsUnspecified() && !slices.ContainsFunc(VIPs(c.Services), is) &&
		!slices.ContainsFunc(c.Interfaces, func(i spec.Interface) bool { return slices.ContainsFunc(i.Prefixes, is) })
}

// VIPs lists the virtual IPs of services.
func VIPs(services []cluster.ServiceSpec) (out []netip.Prefix) {
	for i := range services {
		for _, v := range services[i].VIPs {
			out = append(out, v.Prefix)
		}
	}
	return out
}

// DataDirs lists the directories in which services keep their data, for Config.Hide.
func DataDirs(services []cluster.ServiceSpec) (out []string) {
	for i := range services {
		for _, v := range services[i].Volumes {
			out = append(out, v.Backing)
			if v.Image() {
				out = append(out, v.Path)
			}
		}
		if dir := services[i].RewindDir(); dir != "" {
			out = append(out, dir)
		}
		for _, disk := range services[i].Disks {
			out = append(out, disk.Path)
		}
		for _, p := range services[i].PersistentProcesses() {
			if strings.HasSuffix(p.OCF, ":Filesystem") {
				out = append(out, p.Params["directory"])
			}
		}
	}
	return out
}
