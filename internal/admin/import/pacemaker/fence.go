package pacemaker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// device is a STONITH resource.
type device struct {
	*resource
	plugs    map[*node]string // its targets; "": the agent's parameters identify the node
	text     string           // the keys other than nodes, plugs and level
	secrets  []string
	levels   map[int][]*node
	staysOff error // why it does not reboot a node, although the CIB asks for that
}

func (c *converter) fencingSwitch() *element {
	return c.properties.get("fencing-enabled", "stonith-enabled")
}

func (c *converter) fencingEnabled() bool { return !isFalse(c.fencingSwitch().Get("value")) }

// fenceDevices converts STONITH resources and the fencing topology.
func (c *converter) fenceDevices() {
	if c.fencingEnabled() {
		c.tell(c.fencingSwitch(), convert.Otherwise, "each service chooses power fencing with its fence key, and leases fence it in any case")
	} else {
		c.tell(c.fencingSwitch(), convert.NotNeeded, "leases prevent split brain without power fencing. Pacemaker was not safe with this setting")
	}
	var devices []*device
	used := map[string]bool{}
	name := func(id string) string {
		n := convert.Name(id, "fence", func(n string) bool { return used[n] })
		used[n] = true
		return n
	}
	for _, r := range c.primitives {
		if r.kind == kindFence {
			r.name = name(r.id)
			devices = append(devices, c.device(r))
		}
	}
	for _, n := range c.nodes {
		c.assignLevels(n, devices)
	}
	for _, d := range devices {
		if len(d.levels) == 0 {
			c.tellAll(d.outermost().element, convert.Missing, cmp.Or(d.why, "no usable fencing level includes it"))
			continue
		}
		label := d.name
		for level := 1; level <= maxLevel; level++ {
			if nodes := d.levels[level]; len(nodes) > 0 {
				if label == "" {
					label = name(d.id)
				}
				c.fenceBlocks, label = append(c.fenceBlocks, d.block(label, nodes, level)), ""
			}
		}
		c.reportDevice(d)
	}
}

const maxLevel = 9

func (d *device) block(name string, nodes []*node, level int) string {
	text := fmt.Sprintf("# %s\nfence_device %q {\nagent = %s\nnodes = %s\n", convert.Printable(d.id), name, convert.Quote(d.agent), convert.QuoteList(names(nodes)))
	var plugs []string
	for _, n := range nodes {
		if d.plugs[n] != "" {
			plugs = append(plugs, d.plugs[n])
		}
	}
	if len(plugs) > 0 {
		text += "plugs = " + convert.QuoteList(plugs) + "\n"
	}
	if level > 1 {
		text += fmt.Sprintf("level = %d\n", level)
	}
	return text + d.text + "}\n"
}

func (d *device) secretsFile() string { return "/etc/hanode/" + d.name + ".secrets" }

func (c *converter) fenceAction(r *resource) *element {
	if e := r.params["pcmk_reboot_action"]; e != nil && !oneOf(c.properties.value("fencing-action", "stonith-action"), "off poweroff") {
		return e
	}
	return c.properties.get("fencing-action", "stonith-action")
}

func (c *converter) fenceTimeout(r *resource) *element {
	return cmp.Or(r.params.get("pcmk_off_timeout", "pcmk_reboot_timeout", "stonith-timeout"), c.properties.get("fencing-timeout", "stonith-timeout"))
}

// passedToAgent reports whether a parameter of a STONITH resource remains a parameter of its agent.
func passedToAgent(name string) bool {
	return !strings.HasPrefix(name, "pcmk_") && fenceParameters[name].kind == ""
}

func (c *converter) device(r *resource) *device {
	d := &device{resource: r, plugs: map[*node]string{}, levels: map[int][]*node{}}
	if r.agent == "external/ipmi" && c.fencingEnabled() {
		c.replaceIPMIPlugin(r)
	}
	switch {
	case !c.fencingEnabled():
		r.refuse("fencing is disabled in Pacemaker, so the import does not let hanode power off nodes")
	case strings.EqualFold(r.meta.value("target-role"), "stopped"):
		r.refuse("it is disabled in Pacemaker")
	case !strings.HasPrefix(r.agent, "fence_"):
		r.refuse("hanode runs the agents of the fence-agents package, not Linux-HA plug-ins. Write a fence_device with the matching fence_ agent")
	case cmp.Or(r.params.value("pcmk_off_action"), "off") != "off":
		r.refuse("pcmk_off_action replaces the off action, which hanode needs")
	}
	d.validate(c.nodes[:1]) // the agent alone, because no correction of its parameters helps if that is refused
	c.targets(d)
	if timeout, ok := duration(c.fenceTimeout(r).Get("value")); ok {
		d.text += "timeout = " + convert.Duration(min(max(timeout, time.Second), 10*time.Minute)) + "\n"
	}
	if all := slices.DeleteFunc(c.operations(r), func(o operation) bool { return !o.monitors() }); len(all) > 0 {
		d.text += "test_every = " + convert.Duration(min(max(all[0].interval(), 5*time.Second), 7*day)) + "\n"
	}
	params := map[string]string{}
	maps.Copy(params, r.addedParams)
	for _, name := range keys(r.params) {
		switch value := r.params.value(name); {
		case !passedToAgent(name):
		case isSecret(name, value) || value == cibSecret:
			d.secrets = append(d.secrets, name)
		default:
			params[name] = value
		}
	}
	if len(d.secrets) > 0 {
		d.text += "secrets_file = " + convert.Quote(d.secretsFile()) + "\n"
	}
	if len(params) > 0 {
		d.text += "params = " + quoteMap(params) + "\n"
	}
	d.validate(slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !d.covers(n) }))
	action := "off"
	if r.why == "" && !oneOf(c.fenceAction(r).Get("value"), "off poweroff") { // the parser has accepted the agent's name
		if d.staysOff = c.maySwitchOn(r); d.staysOff == nil {
			action = "reboot"
		}
	}
	d.text = fmt.Sprintf("action = %q\n", action) + d.text
	return d
}

// validate refuses a device whose block the parser rejects.
func (d *device) validate(nodes []*node) {
	if d.why == "" {
		if _, problems := spec.Parse("", []byte(d.block(d.name, nodes, 1))); len(problems) > 0 {
			d.refuse(problems[0].What + " (" + problems[0].Remedy + ")")
		}
	}
}

// replaceIPMIPlugin turns the Linux-HA plug-in external/ipmi into fence_ipmilan, which runs the same ipmitool.
func (c *converter) replaceIPMIPlugin(r *resource) {
	old := r.params
	if !oneOf(cmp.Or(old.value("interface"), "lan"), "lan lanplus") || old.value("passwd_method") == "file" {
		return
	}
	r.agent, r.params = "fence_ipmilan", options{}
	renamed := map[string]string{"hostname": "pcmk_host_list", "ipaddr": "ip", "userid": "username", "passwd": "password", "priv": "privlvl", "ipmitool": "ipmitool_path"}
	for _, name := range keys(old) {
		if oneOf(name, "interface passwd_method") || name == "hostname" && old["pcmk_host_list"] != nil {
			c.tell(old[name], convert.Otherwise, "fence_ipmilan has its own parameters for this")
		} else {
			r.params[cmp.Or(renamed[name], name)] = old[name]
		}
	}
	r.addedParams = map[string]string{"lanplus": map[bool]string{true: "1", false: "0"}[old.value("interface") == "lanplus"]}
	c.tell(r.element, convert.Otherwise, "fence_ipmilan from the package fence-agents replaces the plug-in. Test it with hanode fence test")
}

func (c *converter) maySwitchOn(r *resource) error {
	switch {
	case r.meta.value("provides") == "unfencing":
		return errors.New("the device provides unfencing, so a fenced node keeps running")
	case c.askAgent == nil:
		return errors.New("the agent's metadata is not available")
	}
	return c.askAgent(r.agent)
}

func (d *device) covers(n *node) bool {
	_, ok := d.plugs[n]
	return ok
}

var hostMapEntry = lazyregexp.New(`([^\s;:=,]+)\s*[:=]((?:\\.|[^\s;\\])+)`)

// targets finds the nodes of a device. Pacemaker can also ask the agent, but a guess here could power off the wrong machine.
func (c *converter) targets(d *device) {
	fixed := d.params.get("port", "plug") != nil || d.params.value("pcmk_host_argument") == "none"
	for _, host := range strings.FieldsFunc(d.params.value("pcmk_host_list"), func(r rune) bool { return strings.ContainsRune(" ,;\t\n", r) }) {
		if n := c.node(host); n != nil {
			d.plugs[n] = n.uname
		}
	}
	for _, m := range hostMapEntry.FindAllStringSubmatch(d.params.value("pcmk_host_map"), -1) {
		if n := c.node(m[1]); n != nil {
			d.plugs[n] = strings.ReplaceAll(m[2], `\`, "")
		}
	}
	switch {
	case len(d.plugs) == 0:
		d.refuse("neither pcmk_host_list nor pcmk_host_map names a node, so the import cannot know which machine it powers off")
	case !oneOf(cmp.Or(d.params.value("pcmk_host_argument"), "port"), "port plug none"):
		d.refuse("hanode passes the node to an agent as plug, and pcmk_host_argument needs another parameter")
	case fixed && len(d.plugs) > 1:
		d.refuse("it has several nodes, but its parameters select one machine")
	case fixed:
		for n := range d.plugs {
			d.plugs[n] = ""
		}
	}
}

// assignLevels chooses the devices of one node. Without a topology, its devices are alternatives, and each gets its own level.
func (c *converter) assignLevels(n *node, devices []*device) {
	topology := false
	for _, e := range c.config.Child("fencing-topology").All("fencing-level") {
		pattern, err := regexp.CompilePOSIX(cmp.Or(e.Get("target-pattern"), "^$"))
		attribute, value := n.attributes[e.Get("target-attribute")], e.Get("target-value")
		if !c.spend(10+len(devices)) || !strings.EqualFold(e.Get("target"), n.uname) && (err != nil || !pattern.MatchString(n.uname)) && (attribute == nil || attribute.Get("value") != value) {
			continue
		}
		topology = true
		level, _ := strconv.Atoi(e.Get("index"))
		ids := strings.Split(e.Get("devices"), ",")
		usable := slices.DeleteFunc(slices.Clone(devices), func(d *device) bool { return !slices.Contains(ids, d.id) || d.why != "" || !d.covers(n) })
		if len(usable) < len(ids) || level < 1 || level > maxLevel {
			c.tell(e, convert.Missing, "the level is left out for "+n.name+", because not all of its devices were converted for that node")
			continue
		}
		for _, d := range usable {
			if !slices.Contains(d.levels[level], n) {
				d.levels[level], c.fenced[n] = append(d.levels[level], n), true
			}
		}
		c.tell(e, convert.Carried, "level of the fence devices")
	}
	level := 1
	for _, d := range devices {
		if !topology && d.why == "" && d.covers(n) && level <= maxLevel {
			d.levels[level], c.fenced[n] = append(d.levels[level], n), true
			level++
		}
	}
}

func (c *converter) reportDevice(d *device) {
	block := "fence_device " + convert.Quote(d.name)
	for r := d.resource; r != nil; r = r.parent {
		c.tell(r.element, convert.Carried, block)
	}
	if d.staysOff == nil {
		c.tell(c.fenceAction(d.resource), convert.Carried, "action of the fence devices")
	} else {
		text := fmt.Sprintf(`%s has action = "off", because %v. Switch a fenced node on manually, once it is off or has rebooted`, block, d.staysOff)
		c.tell(d.element, convert.Otherwise, text)
		c.tell(c.fenceAction(d.resource), convert.Otherwise, text)
	}
	if _, ok := duration(c.fenceTimeout(d.resource).Get("value")); ok {
		c.tell(c.fenceTimeout(d.resource), convert.Otherwise, "timeout of the fence devices, which applies to each run of an agent")
	}
	for _, name := range keys(d.params) {
		switch e := d.params[name]; {
		case slices.Contains(d.secrets, name):
			c.tell(e, convert.Otherwise, "a secret is not written to the spec. Put it into "+d.secretsFile())
		case passedToAgent(name):
			c.tell(e, convert.Carried, "params of "+block)
		case oneOf(name, "pcmk_host_list pcmk_host_map pcmk_host_argument"):
			c.tell(e, convert.Carried, "nodes and plugs of "+block)
		}
	}
	c.parameterFates(d.resource, fenceParameters)
	first := true
	for _, o := range c.operations(d.resource) {
		if o.monitors() && first {
			c.tellAll(o.element, convert.Otherwise, "test_every of "+block+", which every other node tests")
			first = false
		} else {
			c.tellAll(o.element, convert.NotNeeded, "a fence device is not started or stopped")
		}
	}
	if len(d.secrets) > 0 {
		file := d.secretsFile()
		c.steps = append(c.steps, Step{oneLine("On every node, write these lines to " + file + ", with the values of " + d.id + " in the CIB: " + strings.Join(d.secrets, "=... ") + "=..."),
			[]string{"install -D -m 600 /dev/null " + file, "editor " + file}})
	}
}

// fenceMode requires power fencing for what a lease cannot fence, and otherwise uses it as an addition.
func (c *converter) fenceMode(s *service) {
	unfenced := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return c.fenced[n] })
	switch {
	case s.needsFence != nil:
		s.keys.WriteString("fence = \"required\"\n")
		if len(unfenced) == 0 || len(s.nodes) < 2 {
			return
		}
		lacking := "any of its nodes"
		if len(unfenced) < len(s.nodes) {
			lacking = "node " + strings.Join(names(unfenced), " or ")
		}
		for _, r := range s.needsFence {
			why := "the effect of " + r.id + " can outlast its processes, which needs power fencing, and no fence device was converted for " + lacking
			if r.kind == kindGuest {
				why += ". To run the virtual machine without one, see hanode spec example vm"
			} else if r.kind == kindProcess && r.class == "ocf" && !cluster.ClassifyAgent(r.provider+":"+r.agent, nil).Known {
				why = "hanode does not know the agent of " + r.id + ", so it needs power fencing, and no fence device was converted for " + lacking +
					`. If the agent only starts processes, set effect = "processes". Remove fence when no resource needs it`
			}
			s.block(r.element, why)
		}
	case len(unfenced) == 0 && len(s.nodes) > 1:
		s.keys.WriteString("fence = \"try\"\n")
		c.tell(s.origin.element, convert.Otherwise, `fence = "try": a lease fences this service, so it fails over even if the fence device does not answer. Write "required" to wait as Pacemaker does`)
	}
}
