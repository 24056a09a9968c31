package pacemaker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/import/convert"
)

// defaultTimeout is Pacemaker's limit for an operation without a timeout.
const defaultTimeout = 20 * time.Second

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

// daemonAgents are widely used agents outside resource-agents whose start action only runs a server.
const daemonAgents = "rabbitmq:rabbitmq-server heartbeat:haproxy"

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
	case !class.Known && oneOf(agent, daemonAgents):
		text, f = "effect = \"processes\"\n", fate{convert.Otherwise, ", which needs no power fencing if your copy of the agent only starts the server, as the published one does"}
	case class.Refused != "":
		r.refuse("hanode cannot run " + agent + ", because " + class.Refused + ". Instead, " + class.Instead)
	case class.Effect == cluster.EffectPersistent && r.everywhere():
		r.refuse("a clone of " + agent + " can leave " + class.Leaves + " behind, and a service that runs everywhere is never fenced. Set this up on each node at boot")
	case class.Effect == cluster.EffectPersistent:
		s.needsFence = cmp.Or(s.needsFence, r)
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
		if v, _ := o.setting("on-fail"); o.monitors() && v != "" && v != "restart" {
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
