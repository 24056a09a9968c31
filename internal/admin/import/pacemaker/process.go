package pacemaker

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/import/convert"
)

// defaultTimeout is Pacemaker's limit for an operation without a timeout.
const defaultTimeout = 20 * time.Second

// postgresWrapper is only a warning, because other distributions run the server in a unit of the same name.
const postgresWrapper = "on Debian and Ubuntu, postgresql.service only starts other units, so hanode apply refuses it. " +
	"There, change the resource in the exported CIB to the unit of the database, such as systemd:postgresql@15-main, and import again"

func (c *converter) process(s *service, r *resource) {
	var text string
	f := fate{kind: convert.Carried}
	switch r.class {
	case "systemd", "service", "lsb", "upstart":
		unit := r.unit()
		if strings.Contains(unit, "/") {
			r.refuse("systemd has units only for the init scripts in /etc/init.d. Install the script there, or write a process with start")
		}
		if !strings.HasSuffix(unit, ".service") {
			r.refuse("hanode runs only units of the type service, because it fences their processes")
		}
		if text = "systemd = " + convert.Quote(unit) + "\n"; r.class != "systemd" {
			f = fate{convert.Otherwise, ", which runs the systemd unit of the same name. hanode apply refuses a unit that leaves no process running"}
		}
		if unit == "postgresql.service" && r.why == "" {
			c.tell(r.element, convert.Otherwise, postgresWrapper)
			s.preflight = []Step{{"Run this check on a node of " + s.name + ". It fails if the unit is unsuitable: " + postgresWrapper + ".",
				[]string{"systemctl show -p Type " + unit + " | grep -vx Type=oneshot"}}}
		}
		for _, name := range keys(r.params) {
			c.tell(r.params[name], convert.NotNeeded, "Pacemaker passes no parameters to a systemd unit")
		}
	case "ocf":
		text, f = c.agent(s, r)
	default:
		r.refuse("hanode does not run resources of the class " + convert.Quote(r.class))
	}
	if r.why != "" {
		return
	}
	if r.kind == kindGuest && s.images != nil {
		file := cmp.Or(r.params.value("config", "xmfile"), "FILE")
		edit := Step{"replace each DRBD device or logical volume in the definition of " + oneLine(r.id) + " with its file in " + s.images.dir + ", as a raw disk.",
			[]string{"editor " + shellWord(file)}}
		if s.filesystemOf(file).isVolume() {
			s.edits = append(s.edits, edit)
		} else {
			s.setup = append(s.setup, Step{"On every node of " + s.name + ", " + edit.What, edit.Commands})
		}
	}
	r.name, s.processes[r] = s.label("process", r.id), true
	process := "process " + convert.Quote(r.name)
	s.write(r, process+" {\n"+text+c.operationKeys(s, r, process)+"}")
	c.tell(r.element, f.kind, process+f.how)
}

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

// hookCommand returns the command for the action start or stop.
func (r *resource) hookCommand(action string, limit time.Duration) []string {
	switch {
	case r.isBindMount(): // the agent would accept a leftover mount, which no longer works once the volume has been mounted again
		bind := map[string]string{"start": `; [ -e "$2" ] || mkdir -p "$2"; mount --bind "$1" "$2"`}[action]
		return []string{"/bin/sh", "-c", `umount -lc "$2" 2>/dev/null || true` + bind, "sh", r.device(), r.params.value("directory")}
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

// unit returns the systemd unit of a resource. systemd names the unit of an init script after the script, without the suffix .sh.
func (r *resource) unit() string {
	if r.class == "lsb" {
		return strings.TrimSuffix(strings.TrimPrefix(r.agent, "/etc/init.d/"), ".sh") + ".service"
	}
	if i := strings.LastIndexByte(r.agent, '.'); i < 0 || !oneOf(r.agent[i+1:], "service socket mount timer path target") {
		return r.agent + ".service"
	}
	return r.agent
}

// agent returns the keys of a process that is an OCF agent.
func (c *converter) agent(s *service, r *resource) (text string, f fate) {
	agent, params := r.provider+":"+r.agent, map[string]string{}
	if f.kind = convert.Carried; agent == "pacemaker:Dummy" {
		agent, f = "heartbeat:Dummy", fate{convert.Otherwise, ", with heartbeat:Dummy instead of Pacemaker's own agent"}
	}
	for name, e := range r.params {
		params[name] = e.Get("value")
	}
	switch class := cluster.ClassifyAgent(agent, params); {
	case !class.Known && oneOf(agent, "rabbitmq:rabbitmq-server heartbeat:haproxy"): // their start actions only run a server
		text, f = "effect = \"processes\"\n", fate{convert.Otherwise, ", which needs no power fencing if your copy of the agent only starts the server, as the published one does"}
	case class.Refused != "":
		r.refuse("hanode cannot run " + agent + ", because " + class.Refused + ". Instead, " + class.Instead)
	case class.Effect == cluster.EffectPersistent && r.everywhere():
		r.refuse("a clone of " + agent + " can leave " + class.Leaves + " behind, and a service that runs everywhere is never fenced. Set this up on each node at boot")
	case class.Effect == cluster.EffectPersistent:
		s.needsFence = append(s.needsFence, r)
	}
	if r.why != "" {
		return "", f
	}
	if r.kind == kindProcess && r.agent == "iSCSILogicalUnit" { // OCF_RESOURCE_INSTANCE, from which the agent derives them, changes
		params["scsi_id"], params["scsi_sn"] = r.diskIdentity()
	}
	for _, name := range keys(params) {
		if e := r.params[name]; agent == "heartbeat:mysql" && name == "test_passwd" {
			delete(params, name)
			c.tell(e, convert.Missing, "without this password, the monitor runs no query. Add a check with mysql and password_file")
		} else if params[name] != "" && (isSecret(name, params[name]) || params[name] == cibSecret) {
			delete(params, name)
			c.tell(e, convert.Missing, "it contains a password, and everyone who can read the spec would see it. Use a file that the agent reads, or add it to params yourself")
			s.block(e, r.id+" needs the parameter "+name+", which contains a password")
		} else {
			c.tell(e, convert.Carried, "params of the agent "+agent)
		}
	}
	if text = "ocf = " + convert.Quote(agent) + "\n" + text; len(params) > 0 {
		text += "params = " + quoteMap(params) + "\n"
	}
	return text, f
}

// cibSecret is the value of a parameter that cibsecret keeps outside the CIB.
const cibSecret = "lrm://"

// operation is an op element with its meta attributes and the defaults.
type operation struct {
	*element
	meta options
}

// setting returns a property of the operation, and the nvpair that it comes from, if any.
func (o operation) setting(name string) (string, *element) {
	if v := o.Get(name); v != "" {
		return v, nil
	}
	return o.meta.value(name), o.meta[name]
}

func (o operation) interval() time.Duration {
	v, _ := o.setting("interval")
	d, _ := duration(v)
	return d
}

func (o operation) monitors() bool {
	enabled, _ := o.setting("enabled")
	return o.Get("name") == "monitor" && o.interval() > 0 && !isFalse(enabled) && !strings.EqualFold(o.Get("role"), "stopped")
}

// operations returns the operations of a primitive, followed by those of its template that it does not override.
func (c *converter) operations(r *resource) (out []operation) {
	own := map[string]bool{}
	for _, owner := range []*element{r.element, r.template} {
		for _, list := range owner.All("operations") {
			for _, e := range c.follow(list).All("op") {
				key := e.Get("name") + " " + e.Get("role")
				if !c.spend(1+len(c.opDefaults)) || owner == r.template && own[key] {
					continue
				}
				own[key] = own[key] || owner == r.element
				out = append(out, operation{e, c.options("meta_attributes", e).inherit(c.opDefaults)})
			}
		}
	}
	return out
}

func (c *converter) skipOperations(r *resource, why string) {
	for _, o := range c.operations(r) {
		if v, _ := o.setting("on-fail"); v != "" && v != "restart" {
			c.tellAll(o.element, convert.Otherwise, why+", and does not apply on-fail="+v)
		} else {
			c.tellAll(o.element, convert.NotNeeded, why)
		}
	}
}

// timeout returns the time limit of an operation, which may be undefined.
func (c *converter) timeout(o operation, how string) time.Duration {
	v, source := o.setting("timeout")
	if v == "" {
		source = c.properties["default-action-timeout"]
		v = source.Get("value")
	}
	d, ok := duration(v)
	switch {
	case ok && d > 0:
		c.tell(source, convert.Carried, how)
		return d
	case v != "":
		c.tell(cmp.Or(source, o.element), convert.Missing, "the timeout is not a positive duration, so Pacemaker's default of 20 seconds applies")
	}
	return defaultTimeout
}

// operationKeys converts the operations of a process.
func (c *converter) operationKeys(s *service, r *resource, process string) (text string) {
	const timeouts = "the timeouts of processes"
	all := c.operations(r)
	chosen := map[string]operation{"start": {meta: c.opDefaults}, "stop": {meta: c.opDefaults}}
	// Of several monitors, the most frequent one is the routine check.
	slices.SortStableFunc(all, func(a, b operation) int { return cmp.Compare(a.interval(), b.interval()) })
	for _, o := range all {
		name := o.Get("name")
		enabled, _ := o.setting("enabled")
		switch {
		case isFalse(enabled):
			c.tellAll(o.element, convert.NotNeeded, "it is disabled, but hanode monitors every process")
		case o.monitors() && oneOf(strings.ToLower(o.Get("role")), "master promoted slave unpromoted"):
			c.tellAll(o.element, convert.NotNeeded, "Pacemaker runs the monitor of this role only in a promotable clone")
		case (oneOf(name, "start stop") && o.interval() == 0 || o.monitors()) && chosen[name].element == nil:
			chosen[name] = o
		case o.monitors():
			c.tellAll(o.element, convert.Missing, "a process has one monitor. For a deeper test, add a check with ocf and depth")
		case o.interval() > 0:
			c.tellAll(o.element, convert.Missing, "hanode repeats only the monitor action, on the nodes that run the service")
		case name == "monitor":
			c.tellAll(o.element, convert.NotNeeded, "a probe has the same timeout as the monitor")
		default:
			c.tellAll(o.element, convert.NotNeeded, "hanode does not call this action")
		}
	}
	for _, name := range []string{"start", "stop"} {
		text += fmt.Sprintf("%s_timeout = %s\n", name, convert.Duration(c.timeout(chosen[name], timeouts)))
		c.tell(chosen[name].element, convert.Carried, name+"_timeout of "+process)
		if v, source := chosen[name].setting("on-fail"); v != "" && v != "restart" {
			c.tell(cmp.Or(source, chosen[name].element), convert.Otherwise, "on-fail does not apply. A failed start follows on_failure, and a process that does not stop is killed")
		}
	}
	monitor, ok := chosen["monitor"]
	switch {
	case !ok && r.class == "ocf":
		c.tell(r.element, convert.Otherwise, "hanode monitors "+process+" at the interval that its agent advises, although Pacemaker did not")
	case !ok:
	case r.class == "ocf":
		text += fmt.Sprintf("monitor_every = %s\nmonitor_timeout = %s\n", convert.Duration(monitor.interval()), convert.Duration(c.timeout(monitor, timeouts)))
		c.tell(monitor.element, convert.Carried, "monitor_every and monitor_timeout of "+process)
		c.tell(monitor.meta["interval"], convert.Carried, "monitor_every of "+process)
	default:
		monitor.setting("timeout")
		c.tell(monitor.element, convert.Otherwise, "hanode notices immediately when a unit exits, so it does not poll")
	}
	if ok {
		c.onFail(s, monitor)
	}
	return text
}

func (c *converter) onFail(s *service, monitor operation) {
	v, source := monitor.setting("on-fail")
	at := cmp.Or(source, monitor.element)
	switch v {
	case "":
	case "restart":
		c.tell(source, convert.Carried, "hanode restarts a failed process")
	case "fence", "standby":
		s.onFail = cmp.Or(s.onFail, "failover")
		c.tell(at, convert.Otherwise, "on-fail becomes restarts = 0, so any failure moves the service. The node is not fenced or drained")
	case "stop", "block":
		s.onFail = "stop"
		c.tell(at, convert.Otherwise, `on-fail becomes restarts = 0 and then = "stop", so any failure stops the whole service`)
	default:
		c.tell(at, convert.Missing, "on-fail="+v+" cannot be set for a single process. See then in on_failure")
	}
}
