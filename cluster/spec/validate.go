package spec

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// NodeEnv is what Validate may ask about one member. A function that is nil is not asked, and what it would tell is not
// checked. The errors of the functions are shown to the operator behind the sentence that says what was looked for.
type NodeEnv struct {
	Name string       // of this member
	Role cluster.Role // 0: node

	StateDir    string                                         // hanode's own; no volume may be in it
	LookupUser  func(name string) (uid, gid uint32, err error) // of the password file or directory
	LookupGroup func(name string) (gid uint32, err error)
	Executable  func(path, user string) error     // may user ("" for root) execute it
	Unit        func(name string) error           // does the systemd unit exist
	Startable   func(unit string) []Problem       // why a process cannot be this systemd unit, which exists: What and Remedy are taken
	Agent       func(class, name string) error    // does the OCF agent exist
	Interfaces  func() ([]Interface, error)       // of this member, all of them
	Directory   func(path, user string) error     // may user work in it
	Regions     func([]cluster.MemorySpec) error  // is there room for them
	Timezone    func(name string) error           // is the time zone known
	File        func(path string) (string, error) // a digest of the file's content

	Disk     func(service string, d *cluster.DiskSpec) error // why a shared disk cannot be mounted
	DiskUUID func(d *cluster.DiskSpec) string                // of its file system; "": unknown

	// Mountable says why a volume cannot be mounted at its path with its bytes in its backing directory, each cause with its own remedy: What and Remedy are taken.
	Mountable func(*cluster.ServiceSpec, *cluster.VolumeSpec) []Problem
}

// Interface is a network interface of a member.
type Interface struct {
	Name     string
	Prefixes []netip.Prefix // its addresses with the lengths of their networks
}

// Facts are what must be equal on all members that carry a service. Every member returns its own, and Compare is given
// all of them.
type Facts struct {
	Node  string            `json:"node"`
	Users map[string]string `json:"users,omitempty"` // name: "uid:gid"
	Files map[string]string `json:"files,omitempty"` // path: digest
	Disks map[string]string `json:"disks,omitempty"` // device: UUID of its file system
}

// Validate says what stands in the way of running s on the member that env describes. It looks only at what concerns
// that member, and changes nothing.
func Validate(s *cluster.Spec, env NodeEnv) []Problem {
	c := &inspection{env: env}
	for i := range s.Services {
		sv := &s.Services[i]
		c.service = sv.Name
		mine := env.Role != cluster.RoleWitness && contains(sv.Nodes, env.Name)
		if mine {
			c.vips(sv)
			c.volumes(sv)
			c.regions(sv)
			c.disks(sv)
			c.jobs(sv)
			c.replication(sv)
			for j := range sv.Processes {
				c.process(&sv.Processes[j], withDisks(sv))
			}
			for _, h := range sv.Hooks {
				c.program("hook "+quote(h.Name), h.Exec, h.Account)
			}
		}
		for j := range sv.Checks {
			if k := &sv.Checks[j]; mine || env.Role == cluster.RoleWitness && contains(k.From, "witness") {
				c.check(k)
			}
		}
		if mine {
			c.alerts(sv.Alerts)
		}
	}
	c.service = ""
	if env.Role != cluster.RoleWitness {
		c.alerts(s.Alerts)
	}
	return c.found
}

// inspection is one run of Validate.
type inspection struct {
	env     NodeEnv
	service string
	found   []Problem

	interfaces []Interface // asked for once
}

func (c *inspection) say(where, what, remedy string) {
	c.found = append(c.found, Problem{Node: c.env.Name, Service: c.service, Where: where, What: what, Remedy: remedy})
}

func (c *inspection) executable(where string, argv []string, user string) {
	if len(argv) == 0 || c.env.Executable == nil {
		return
	}
	if program := cluster.Program(argv); len(program) < len(argv) && strings.HasPrefix(program[0], "/") {
		c.executable(where, program, user)
	}
	if err := c.env.Executable(argv[0], user); err != nil {
		who := user
		if who == "" {
			who = "root"
		}
		c.say(where, fmt.Sprintf("%s cannot be executed by %s: %v", argv[0], who, err), "install the program on that node, or fix its permissions or the path")
	}
}

// inVolume says whether a path lies in one of these volumes: what is there is known only where they are mounted.
func inVolume(p string, volumes []cluster.VolumeSpec) bool {
	for i := range volumes {
		if within(volumes[i].Path, p) {
			return true
		}
	}
	return false
}

func (c *inspection) process(p *cluster.ProcessSpec, volumes []cluster.VolumeSpec) {
	where := "process " + quote(p.Name)
	switch {
	case p.Systemd != "":
		if c.unit(where+" systemd", p.Systemd) && c.env.Startable != nil {
			for _, f := range c.env.Startable(p.Systemd) {
				c.say(where+" systemd", f.What, f.Remedy)
			}
		}
	case p.OCF != "":
		c.agent(where+" ocf", p.OCF)
	default:
		if !c.account(where, p.User, p.Group, p.Groups...) {
			return // whether it may execute anything cannot be asked
		}
		c.executable(where+" start", p.Start, p.User)
		c.executable(where+" stop", p.Stop, p.User)
		if c.env.Directory != nil && p.Dir != "/" && !inVolume(p.Dir, volumes) {
			if err := c.env.Directory(p.Dir, p.User); err != nil {
				c.say(where+" dir", fmt.Sprintf("%s cannot use %s as the working directory: %v", p.User, p.Dir, err), "create the directory on that node and give the user access to it")
			}
		}
	}
	c.executable(where+" promote", p.Promote, p.User)
}

// program checks the account and the executable of a hook, an exec check or an alert.
func (c *inspection) program(where string, argv []string, as cluster.Account) {
	if c.account(where, as.User, as.Group) {
		c.executable(where+" exec", argv, as.User)
	}
}

// account checks that a user, a group and supplementary groups exist.
func (c *inspection) account(where, user, group string, groups ...string) bool {
	good := true
	if c.env.LookupUser != nil && user != "" {
		if _, _, err := c.env.LookupUser(user); err != nil {
			c.say(where+" user", fmt.Sprintf("cannot find user %s: %v", user, err), "create the user on that node, with the same UID and GID as on the other nodes (`useradd -u UID`)")
			good = false
		}
	}
	key := " group"
	for i, g := range append([]string{group}, groups...) {
		if i > 0 {
			key = " groups"
		}
		if c.env.LookupGroup == nil || g == "" {
			continue
		}
		if _, err := c.env.LookupGroup(g); err != nil {
			c.say(where+key, fmt.Sprintf("cannot find group %s: %v", g, err), "create the group on that node, with the same GID as on the other nodes (`groupadd -g GID`)")
			good = false
		}
	}
	return good
}

// unit says whether a unit is there.
func (c *inspection) unit(where, name string) bool {
	if c.env.Unit == nil {
		return true
	}
	err := c.env.Unit(name)
	if err != nil {
		c.say(where, fmt.Sprintf("cannot find systemd unit %s: %v", name, err), "install its package on that node, or correct the name (see systemctl list-unit-files --type service)")
	}
	return err == nil
}

func (c *inspection) agent(where, name string) {
	if c.env.Agent == nil {
		return
	}
	class, agent, _ := strings.Cut(name, ":")
	if err := c.env.Agent(class, agent); err != nil {
		c.say(where, fmt.Sprintf("cannot find OCF agent %s: %v", name, err), "install it on that node (Debian package: resource-agents)")
	}
}

func (c *inspection) check(k *cluster.CheckSpec) {
	where := "check " + quote(k.Name) + " " + k.Kind
	switch k.Kind {
	case "exec":
		c.program("check "+quote(k.Name), k.Argv, k.Account)
	case "plugin":
		if c.account("check "+quote(k.Name), k.User, k.Group) {
			c.executable(where, k.Argv, k.User)
		}
	case "systemd":
		c.unit(where, k.Target)
	case "ocf":
		c.agent(where, k.Target)
	}
}

func (c *inspection) alerts(list []cluster.AlertSpec) {
	for _, a := range list {
		if a.Kind == "exec" {
			c.program("alert "+quote(a.Name), a.Argv, a.Account)
		}
	}
}

// vips finds the interface for each address.
func (c *inspection) vips(sv *cluster.ServiceSpec) {
	if c.env.Interfaces == nil || len(sv.VIPs) == 0 {
		return
	}
	if c.interfaces == nil {
		all, err := c.env.Interfaces()
		if err != nil {
			c.say("vip", fmt.Sprintf("cannot list the network interfaces: %v", err), "check the output of `ip address` on that node")
			return
		}
		c.interfaces = all
	}
	for _, v := range sv.VIPs {
		if _, err := InterfaceFor(v, c.interfaces); err != nil {
			c.say("vip "+quote(v.Prefix.String()), err.Error(), "correct the address or its prefix length, give the node an address in that subnet, or set interface")
		}
		c.routing(sv, v)
	}
}

// InterfaceFor returns the name of the interface on which a VIP is put: the one that the spec names, else the only one
// that has another address in the VIP's network.
func InterfaceFor(v cluster.VIPSpec, all []Interface) (string, error) {
	var found, names []string
	for _, i := range all {
		names = append(names, i.Name)
		if v.Interface != "" {
			if i.Name == v.Interface {
				return i.Name, nil
			}
			continue
		}
		for _, p := range i.Prefixes {
			if p.Masked() == v.Prefix.Masked() && p.Addr() != v.Prefix.Addr() {
				found = append(found, i.Name)
				break
			}
		}
	}
	switch {
	case v.Interface != "":
		return "", fmt.Errorf("there is no interface %s (available: %s)", v.Interface, strings.Join(names, ", "))
	case len(found) == 0:
		return "", fmt.Errorf("no interface has an address in %s", v.Prefix.Masked())
	case len(found) > 1:
		return "", fmt.Errorf("more than one interface has an address in %s: %s", v.Prefix.Masked(), strings.Join(found, ", "))
	}
	return found[0], nil
}

func (c *inspection) volumes(sv *cluster.ServiceSpec) {
	for i := range sv.Volumes {
		v := &sv.Volumes[i]
		where := "volume " + quote(v.Name)
		if d := c.env.StateDir; d != "" {
			for _, p := range []string{v.Path, v.Backing} {
				if within(p, d) || within(d, p) {
					c.say(where, fmt.Sprintf("%s overlaps with hanode's directory %s", p, d), "choose another directory")
				}
			}
		}
		if c.env.Mountable != nil {
			for _, p := range c.env.Mountable(sv, v) {
				c.say(where, fmt.Sprintf("%s cannot be used: %s", v.Path, p.What), p.Remedy)
			}
		}
	}
}

func (c *inspection) regions(sv *cluster.ServiceSpec) {
	if c.env.Regions == nil || len(sv.Memories) == 0 {
		return
	}
	if err := c.env.Regions(sv.Memories); err != nil {
		c.say("memory "+quote(sv.Memories[0].Name), "cannot store the memory regions: "+err.Error(), "make the regions smaller, or mount a larger tmpfs on /dev/shm (`mount -o remount,size=... /dev/shm`)")
	}
}

// Gather returns the facts of the member that env describes, for Compare. What could not be read is left out: Validate
// tells it.
func Gather(s *cluster.Spec, env NodeEnv) Facts {
	f := Facts{Node: env.Name, Users: map[string]string{}, Files: map[string]string{}, Disks: map[string]string{}}
	for i := range s.Services {
		sv := &s.Services[i]
		if !contains(sv.Nodes, env.Name) {
			continue
		}
		for _, p := range sv.Processes {
			if id, ok := accountNumbers(&p, env); ok {
				f.Users[accountName(&p)] = id
			}
		}
		for _, path := range sv.SameFiles {
			if env.File == nil {
				continue
			}
			digest, err := env.File(path)
			if err != nil {
				digest = unreadableCode + err.Error()
			}
			f.Files[path] = digest
		}
		for _, d := range sv.FileSystems() {
			if env.DiskUUID != nil {
				f.Disks[d.Device] = env.DiskUUID(&d)
			}
		}
	}
	return f
}

func accountName(p *cluster.ProcessSpec) string {
	if p.Group != "" {
		return p.User + ":" + p.Group
	}
	return p.User
}

func accountNumbers(p *cluster.ProcessSpec, env NodeEnv) (string, bool) {
	if env.LookupUser == nil || len(p.Start) == 0 {
		return "", false
	}
	uid, gid, err := env.LookupUser(p.User)
	if err != nil {
		return "", false
	}
	if p.Group != "" {
		if env.LookupGroup == nil {
			return "", false
		}
		if gid, err = env.LookupGroup(p.Group); err != nil {
			return "", false
		}
	}
	return fmt.Sprintf("%d:%d", uid, gid), true
}

// Compare finds what is not equal on the members of each service: the numbers of users, because files keep numbers and
// not names, and the files that the service says are the same.
func Compare(s *cluster.Spec, facts []Facts) []Problem {
	var out []Problem
	for i := range s.Services {
		sv := &s.Services[i]
		said := map[string]bool{}
		compare := func(where, name, remedy string, of func(Facts) string) {
			first := ""
			var values []string
			differ := false
			for _, f := range facts {
				v := of(f)
				if v == "" || !contains(sv.Nodes, f.Node) {
					continue
				}
				if first == "" {
					first = v
				}
				differ = differ || v != first || strings.HasPrefix(v, unreadableCode)
				values = append(values, f.Node+" "+short(v))
			}
			if differ && !said[where+name] {
				said[where+name] = true
				out = append(out, Problem{Service: sv.Name, Where: where, What: fmt.Sprintf("%s differs between nodes: %s", name, strings.Join(values, ", ")), Remedy: remedy})
			}
		}
		for _, p := range sv.Processes {
			name := accountName(&p)
			compare("process "+quote(p.Name)+" user", name, "use the same UID and GID on all nodes (`usermod -u`, `groupmod -g`, then chown its files)", func(f Facts) string { return f.Users[name] })
		}
		for _, path := range sv.SameFiles {
			compare("same_files", path, "copy the correct version to the other nodes, or remove the file from same_files", func(f Facts) string { return f.Files[path] })
		}
	}
	return out
}

// unreadableCode precedes the error that a node sends in place of a digest. Nodes of all releases read it, so it must not be reworded.
const unreadableCode = "unreadable: " // released name
