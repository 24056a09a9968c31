package pacemaker

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// needsNoFencing reports whether r only changes the node in a way that may outlast a failure. A link into a volume or a bind mount from one may,
// because the volume is fenced. A clone may, because it is active on the other nodes anyway.
func (r *resource) needsNoFencing() bool {
	switch agent, s := r.provider+":"+r.agent, r.service; {
	case r.isDRBDLinks():
		return !r.everywhere() && slices.ContainsFunc(s.members, (*resource).isVolume)
	case r.isBindMount():
		return s.filesystemOf(path.Dir(path.Clean(r.params.value("directory")))) == nil // a mount inside a volume would not be replicated
	case !r.everywhere():
		return agent == "heartbeat:symlink" && s.filesystemOf(s.unbound(r.params.value("target"))).isVolume()
	case r.afterProcess, slices.ContainsFunc(keys(r.params), func(name string) bool {
		return isSecret(name, r.params.value(name)) || r.params.value(name) == cibSecret
	}):
		return false
	default:
		return oneOf(agent, "heartbeat:symlink heartbeat:Route") || agent == "heartbeat:Filesystem" && oneOf(r.params.value("fstype"), "nfs nfs4 cifs tmpfs")
	}
}

// isDRBDLinks reports whether r is drbdlinks, which is installed as an OCF agent, a Heartbeat script or an init script.
func (r *resource) isDRBDLinks() bool {
	return r.agent == "drbdlinks" && (oneOf(r.class, "heartbeat lsb") && len(r.params) == 0 || r.class == "ocf" && oneOf(r.provider, "heartbeat tummy"))
}

// The scripts of a bind mount. The agent Filesystem would accept a leftover mount, which no longer works once the volume has been mounted again.
const (
	unbindScript = `umount -lc "$2" 2>/dev/null || true`
	bindScript   = unbindScript + `; [ -e "$2" ] || mkdir -p "$2"; mount --bind "$1" "$2"`
)

// hookCommand returns the command for the action start or stop.
func (r *resource) hookCommand(action string, limit time.Duration) []string {
	switch {
	case r.isBindMount():
		return []string{"/bin/sh", "-c", map[string]string{"start": bindScript, "stop": unbindScript}[action], "sh", r.device(), r.params.value("directory")}
	case r.class != "ocf":
		return []string{"/usr/sbin/drbdlinks", action}
	}
	argv := []string{"/usr/bin/env", "OCF_ROOT=/usr/lib/ocf"}
	if r.isDRBDLinks() {
		argv = append(argv, "OCF_RA_VERSION_MAJOR=1") // without it, drbdlinks ignores its parameters
	}
	for _, name := range keys(r.params) {
		argv = append(argv, "OCF_RESKEY_"+name+"="+r.params.value(name))
	}
	return append(argv, fmt.Sprint("OCF_RESKEY_CRM_meta_timeout=", limit.Milliseconds()), "/usr/lib/ocf/resource.d/"+r.provider+"/"+r.agent, action)
}

// hooks converts a resource to a pair of hooks.
func (c *converter) hooks(s *service, r *resource) {
	how := "the hooks of service " + convert.Quote(s.name)
	var hooks []string
	for _, h := range [][2]string{{"before-start", "start"}, {"after-stop", "stop"}} {
		op := operation{meta: c.opDefaults}
		for _, o := range c.operations(r) {
			if o.Get("name") == h[1] {
				op = o
			}
		}
		limit := min(c.timeout(op, "the timeouts of hooks"), time.Hour)
		hooks = append(hooks, fmt.Sprintf("hook %q {\nat = %q\nexec = %s\ntimeout = %s\n}", s.label("hook", h[1]+"-"+r.id), h[0],
			convert.QuoteList(r.hookCommand(h[1], limit)), convert.Duration(limit)))
	}
	s.write(r, strings.Join(hooks, "\n\n"))
	c.tell(r.element, convert.Otherwise, "hooks start it before the first process starts, and stop it after the last has stopped. It needs no power fencing, and is not monitored")
	switch {
	case r.isBindMount():
		c.carry(r, how, "device", "directory")
		c.tell(r.params["options"], convert.Otherwise, "the bind mount has the mount options of its volume")
		c.tell(r.params["fstype"], convert.NotNeeded, "a bind mount has no type")
		c.parameterFates(r, filesystemParameters)
	case r.isDRBDLinks():
		c.tell(r.element, convert.Otherwise, "the import assumes that drbdlinks.conf has only symbolic links into this service's volumes. Remove usebindmount, because such a mount does not survive a failure")
		fallthrough
	default:
		c.carry(r, how, keys(r.params)...)
	}
	if !r.everywhere() && !r.isBindMount() {
		c.tell(r.element, convert.Otherwise, "after a failure, a link can remain on the old node, where it leads to the read-only replica. A program outside the service, such as cron, can still read it")
	}
	for _, o := range c.operations(r) {
		c.tellAll(o.element, convert.Otherwise, how+" take only the timeouts of start and stop")
	}
}
