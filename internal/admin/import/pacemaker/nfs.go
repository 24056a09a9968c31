package pacemaker

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/import/cib"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/exports"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	exportPath = lazyregexp.New(`^/[\pL\pN_/.@+ -]*$`)
	nfsClient  = lazyregexp.New(`^[A-Za-z0-9_.:/*?@-]+$`)
	anonymous  = lazyregexp.New(`^anon([ug]id)=(\d{1,10})$`)
)

var nfsParameters = byName(map[string]fate{
	`nfs_init_script nfsv4_only nfs_no_notify nfs_notify_cmd nfs_notify_foreground nfs_smnotify_retry_time nfs_server_scope nfs_ip nfs_shared_infodir rpcpipefs_dir
	 unlock_on_stop wait_for_leasetime_on_stop rmtab_backup fsid`: notNeeded("only the kernel's NFS server uses it"),
})

// exportOptions maps the options of exports(5) to those of NFS-Ganesha. One with an empty key has no counterpart, and the second
// string then says what changes without it, if anything.
var exportOptions = map[string][2]string{
	"rw": {"Access_Type", "RW"}, "ro": {"Access_Type", "RO"}, "secure": {"PrivilegedPort", "true"}, "insecure": {"PrivilegedPort", "false"},
	"root_squash": {"Squash", "Root_Squash"}, "no_root_squash": {"Squash", "No_Root_Squash"},
	"sync": {}, "wdelay": {}, "no_subtree_check": {}, "hide": {}, "sec=sys": {}, "no_all_squash": {}, "all_squash": {}, "acl": {},
	"mountpoint":     {"", "the server does not check that the directory is a mount point"},
	"mp":             {"", "the server does not check that the directory is a mount point"},
	"nohide":         {"", "nothing changes for NFSv4 clients, to which it does not apply"},
	"no_acl":         {"", "the server may show ACLs to clients"},
	"no_wdelay":      {"", "NFS-Ganesha decides when it writes"},
	"insecure_locks": {"", "lock requests are authenticated like all other NFSv4 requests"},
	"no_auth_nlm":    {"", "lock requests are authenticated like all other NFSv4 requests"},
	"async":          {"", "a commit waits until the data is stored, so writes can be slower"},
	"subtree_check":  {"", "the server does not check that a file handle is below the exported directory"},
	"crossmnt":       {"", "a file system that is mounted below the directory needs its own export"},
}

// lostOptions returns a sentence for each option of an export whose effect is lost.
func (r *resource) lostOptions() (lost []string) {
	for _, o := range mountOptions(r) {
		if pair := exportOptions[o]; pair[0] == "" && pair[1] != "" {
			lost = append(lost, "Without "+o+", "+pair[1])
		} else if strings.HasPrefix(o, "fsid=") && !r.isRootExport() {
			lost = append(lost, "Without "+o+", NFS-Ganesha identifies the export by its own ID")
		}
	}
	return lost
}

func (r *resource) isRootExport() bool {
	return oneOf(r.params.value("fsid"), "0 root") || slices.ContainsFunc(mountOptions(r), func(o string) bool { return oneOf(o, "fsid=0 fsid=root") })
}

// tableExport is an entry of /etc/exports, in the form of an exportfs resource.
type tableExport struct {
	exports.Entry
	resource
	users []*service
}

func (c *converter) readExportTable(entries []exports.Entry) {
	for _, e := range entries {
		params := options{}
		for name, value := range map[string]string{"directory": e.Directory, "clientspec": e.Client, "options": e.Options} {
			params[name] = &element{Attrs: []cib.Attr{{Name: "value", Value: value}}}
		}
		c.exportTable = append(c.exportTable, &tableExport{Entry: e, resource: resource{id: fmt.Sprintf("at %s:%d", e.File, e.Line), params: params}})
	}
}

func (c *converter) reportExportTable() {
	for _, e := range c.exportTable {
		var lost []string
		f := missing("its directory is on no file system of a service with NFS-Ganesha, so it is no longer exported")
		switch i := slices.IndexFunc(e.users, func(s *service) bool { return s.filesystemOf(e.Directory) != nil }); {
		case e.why != "":
			f = missing(e.why)
		case i >= 0:
			f = fate{convert.Otherwise, "an export of NFS-Ganesha in service " + convert.Quote(e.users[i].name) + strings.TrimSuffix(". "+e.mountPath, ". ")}
			lost = e.lostOptions()
		case len(e.users) > 0:
			f = ganeshaHasARoot
		}
		for _, how := range append([]string{f.how}, lost...) {
			c.add(keepalived.Place{File: e.File, Line: e.Entry.Line}, f.kind, e.Directory+" "+e.Client, how)
		}
	}
}

// client is a CLIENT block. NFS-Ganesha uses the first that matches, and the kernel the one with the lowest rank.
type client struct {
	rank  int
	block string
}

// The ranks of exports(5).
const (
	rankHost = iota
	rankNetwork
	rankWildcard
	rankNetgroup
	rankAnyone
)

// clients converts the clients and the options of an export.
func (r *resource) clients() (out []client) {
	settings := map[string]string{"Access_Type": "RO", "Squash": "Root_Squash", "PrivilegedPort": "true", "Anonymous_uid": "65534", "Anonymous_gid": "65534"}
	squashAll := false
	for _, o := range mountOptions(r) {
		squashAll = o == "all_squash" || squashAll && o != "no_all_squash"
		if m := anonymous.FindStringSubmatch(o); m != nil {
			settings["Anonymous_"+m[1]] = m[2]
		} else if pair, known := exportOptions[o]; pair[0] != "" {
			settings[pair[0]] = pair[1]
		} else if !known && !strings.HasPrefix(o, "fsid=") {
			name, _, _ := strings.Cut(o, "=")
			r.refuse("the import cannot convert its export option " + name)
		}
	}
	if squashAll {
		settings["Squash"] = "All_Squash"
	}
	var text string
	for _, name := range keys(settings) {
		text += " " + name + " = " + settings[name] + ";"
	}
	for name := range strings.FieldsSeq(r.params.value("clientspec")) {
		if strings.Contains(name, ":") { // in a host name, brackets are a wildcard
			name = strings.NewReplacer("[", "", "]", "").Replace(name)
		}
		if addr, mask, ok := strings.Cut(name, "/"); ok && net.ParseIP(mask).To4() != nil {
			if ones, total := net.IPMask(net.ParseIP(mask).To4()).Size(); total != 0 {
				name = fmt.Sprintf("%s/%d", addr, ones)
			}
		}
		rank := rankHost
		switch prefix, err := netip.ParsePrefix(name); {
		case !nfsClient.MatchString(name) || strings.Contains(name, "/") && err != nil:
			r.refuse("the import converts only clients that are hosts, networks, netgroups, or names with the wildcards * and ?")
		case err == nil && prefix.Bits() == 0: // two halves mean the same in every version of NFS-Ganesha
			rank, name = rankNetwork, map[bool]string{true: "0.0.0.0/1, 128.0.0.0/1", false: "::/1, 8000::/1"}[prefix.Addr().Is4()]
		case err == nil:
			rank, name = rankNetwork, prefix.Masked().String()
		case name == "*":
			rank = rankAnyone
		case name[0] == '@':
			rank = rankNetgroup
		case strings.ContainsAny(name, "*?"):
			rank = rankWildcard
		}
		out = append(out, client{rank, "CLIENT { Clients = " + name + ";" + text + " }"})
	}
	if len(out) == 0 {
		r.refuse("it has no clientspec")
	}
	return out
}

// nfs converts an NFS server or an export. The last of them in a service becomes the process NFS-Ganesha, which is set up as in the example nfs.
func (c *converter) nfs(s *service, r *resource) {
	if !r.isLast(kindNFSServer, kindExport) {
		return
	}
	config := "/etc/ganesha/" + s.name + ".conf"
	listen, refusal := netip.IPv6Unspecified(), ""
	if addresses := s.addresses(); c.nfsCount > 1 && len(addresses) != 1 {
		refusal = "several NFS servers can share a node only if each has exactly one address. This applies to all exports of its service"
	} else if c.nfsCount > 1 {
		listen = addresses[0]
	}
	blocks, home, why := c.exports(s, r, config, refusal)
	why = cmp.Or(refusal, why)
	for _, m := range slices.Concat(ofKind(s.members, kindNFSServer), ofKind(s.members, kindExport)) {
		if m.refuse(why); c.reportRefusal(m) {
			continue
		}
		if m.kind == kindExport {
			c.carry(m, "an export in "+config, "directory", "clientspec")
			for _, lost := range m.lostOptions() {
				c.tell(m.params["options"], convert.Otherwise, "an export in "+config+". "+lost)
			}
			if len(m.lostOptions()) == 0 {
				c.carry(m, "an export in "+config, "options")
			}
		}
		c.tell(m.element, convert.Otherwise, "NFS-Ganesha, which a lease can fence, replaces the kernel's server. It serves NFSv4 only, and all clients must mount again once")
		c.parameterFates(m, nfsParameters)
		c.skipOperations(m, "hanode monitors the process ganesha and its port")
	}
	if why != "" {
		return
	}
	// A client that can delete the recovery records keeps the others from reclaiming their locks.
	exposed := slices.ContainsFunc(blocks, func(line string) bool { return strings.Contains(line, ` Path = "`+home+`";`) })
	if fs := s.filesystemOf(home); exposed && fs.isVolume() {
		home = "/var/lib/" + s.name + "-nfs-state"
		v := &volume{name: s.label("volume", "nfs-state"), dir: home}
		s.write(r, v.block(modeOf(c.drbd.protocol(c.drbdSection(fs.replica)))))
		c.tell(fs.element, convert.Otherwise, "all of it is exported, so the new "+v.String()+" keeps NFS-Ganesha's recovery records where clients cannot change them")
	} else if exposed {
		c.tell(fs.element, convert.Otherwise, "NFS-Ganesha keeps its recovery records inside an export, in "+home+"/.ganesha, where a client with root access can change them. To prevent that, export only subdirectories")
	}
	core := "NFS_Core_Param { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false;"
	if !listen.IsUnspecified() {
		core += " Bind_addr = " + listen.String() + ";"
	}
	commands := []string{"apt install nfs-ganesha-vfs", "systemctl disable --now nfs-ganesha nfs-ganesha-lock", "echo " + shellWord(core+" }") + " > " + config}
	for _, line := range append([]string{fmt.Sprintf(`NFSv4 { Grace_Period = 15; Lease_Lifetime = 10; RecoveryRoot = "%s/.ganesha"; }`, home)}, blocks...) {
		commands = append(commands, "echo "+shellWord(line)+" >> "+config)
	}
	// The key hostname would also rename the host for the service's other programs.
	if slices.ContainsFunc(s.members, func(p *resource) bool { return p.kind == kindProcess || p.kind == kindGuest }) || len(s.addresses()) == 0 {
		c.tell(r.element, convert.Otherwise, "NFSv4.1 clients keep their locks in a failover only if you set hostname in service "+convert.Quote(s.name))
	} else {
		fmt.Fprintf(&s.keys, "hostname = %q # the same on every node, so that NFSv4.1 clients keep their locks\n", s.name)
		commands = append(commands, fmt.Sprintf("echo '%s %s' >> /etc/hosts", s.addresses()[0], s.name))
	}
	fmt.Fprintf(&s.keys, "same_files = [%q]\n", config)
	s.write(r, fmt.Sprintf("process %q {\nstart = %s\n}", s.label("process", "ganesha"),
		convert.QuoteList([]string{"/usr/bin/ganesha.nfsd", "-F", "-L", "STDERR", "-f", config, "-p", "/run/ganesha-" + s.name + ".pid"})))
	s.processes[r] = true
	s.checkPort("nfs", netip.AddrPortFrom(listen, 2049))
	s.setup = append(s.setup, Step{"On every node of " + s.name + ", set up NFS-Ganesha. The kernel's NFS server must be stopped and disabled before you apply the spec.", commands})
}

// exports returns the lines of the EXPORT blocks, and the file system that contains them. It leaves out the exports that it refuses.
// A refusal applies to all of them. If there is nothing to serve, it returns the reason.
func (c *converter) exports(s *service, last *resource, config, refusal string) (lines []string, home, why string) {
	all, root := slices.Concat(c.nfsRoots, ofKind(s.members, kindExport)), ""
	clients := map[string][]client{}
	for _, e := range c.exportTable {
		if c.spend(len(s.members)) && (e.isRootExport() || s.filesystemOf(e.Directory) != nil) {
			all, e.users = append(all, &e.resource), append(e.users, s)
		}
	}
	var dirs []string
	for _, e := range all {
		dir := path.Clean(e.params.value("directory"))
		fs := s.filesystemOf(s.unbound(dir))
		if e.isRootExport() {
			if root = dir; fs == nil {
				continue // it only holds the mount points
			}
		}
		blocks := e.clients()
		switch {
		case !exportPath.MatchString(dir + s.unbound(dir)):
			e.refuse("its directory has characters that the import cannot write to " + config)
		case fs == nil:
			e.refuse("its directory is on no file system of its service")
		case fs.why != "":
			e.refuse("its file system " + fs.id + " was not converted")
		case home != "" && home != path.Clean(fs.params.value("directory")):
			e.refuse("one NFS-Ganesha keeps its file handles valid for only one volume. Move the exported directories into one")
		}
		if e.refuse(refusal); e.why != "" {
			if e.service == nil { // nfs reports the members
				s.block(last.element, "the export "+e.id+" cannot be converted: "+e.why)
			}
			why = "none of the exports of its service was converted"
			continue
		}
		if home = path.Clean(fs.params.value("directory")); clients[dir] == nil {
			dirs = append(dirs, dir)
		}
		clients[dir] = append(clients[dir], blocks...)
	}
	if len(dirs) == 0 {
		for _, e := range c.exportTable {
			e.users = slices.DeleteFunc(e.users, func(user *service) bool { return user == s })
		}
		advice := ". Import again with the /etc/exports that lists them"
		if len(c.exportTable) > 0 {
			advice = ", because none of the given exports is on a file system of its service. Add its exports to a copy of /etc/exports, and import again"
		}
		return nil, "", cmp.Or(why, "the import has found no export of "+last.id+advice)
	}
	for i, dir := range dirs {
		pseudo := dir
		if root != "" && contains(root, dir) {
			pseudo = path.Join("/", strings.TrimPrefix(dir, path.Clean(root)))
		}
		for _, e := range all {
			if root != "" && e.why == "" && c.spend(1) && path.Clean(e.params.value("directory")) == dir {
				e.mountPath = "NFS-Ganesha has one root for all clients, so every client mounts it as SERVER:" + pseudo
				c.tell(e.element, convert.Otherwise, e.mountPath)
			}
		}
		lines = append(lines, fmt.Sprintf(`EXPORT { Export_Id = %d; Filesystem_Id = 1.1; Path = "%s"; Pseudo = "%s"; Access_Type = None; FSAL { Name = VFS; fsid_type = Major64; }`, i+1, s.unbound(dir), pseudo))
		slices.SortStableFunc(clients[dir], func(a, b client) int { return a.rank - b.rank })
		for _, client := range clients[dir] {
			lines = append(lines, client.block)
		}
		lines = append(lines, "}")
	}
	return lines, home, ""
}
