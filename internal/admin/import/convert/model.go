package convert

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

type (
	statement = keepalived.Statement
	place     = keepalived.Place
)

// node is what the file of one machine says. keepalived reads a file from top to bottom, so a setting applies to the blocks after it.
type node struct {
	*inspector
	name          string
	file          string // "": nobody gave its file
	known         bool
	strict        *statement
	third         bool         // vrrp_version 3
	adverts       int          // vrrp_down_timer_adverts
	users         []*statement // script_user; the last one is in force
	secure        *statement   // enable_script_security
	supplementary bool         // set_supplementary_groups
	mails         []*statement
	recipients    int
	mailer        []*statement // smtp_server and notification_email_from
	alerts        *statement   // smtp_alert for everything
	tracked       map[string]*tracked
	commands      []*command
	instances     []*instance
	byName        map[string]*instance
	groups        []*group
	servers       []*statement
	unnumbered    map[bool]int // rules without a priority so far, by whether they are IPv6
	told          []Told
	findings      []Finding
}

type notify struct {
	event string // notify, notify_master, …
	*command
}

// watched is what instances and groups have in common.
type watched struct {
	at       place
	name     string
	group    bool
	tracks   []track
	tracking map[string]bool
	notifies []notify
	alert    *statement
}

type instance struct {
	watched
	lines     map[string]*statement // by keyword, for those that have one value
	master    bool
	priority  int // 100 if none is given
	id        int
	dev       string
	interval  float64 // advert_int
	adverts   int     // down_timer_adverts
	secret    string  // authentication
	source    string  // unicast_src_ip
	peers     []string
	addresses []address
	routing   []*routing
	family    netip.Addr // the first address in virtual_ipaddress
	strict    *statement
	third     bool // VRRP version 3
}

// lineOf is the place of a keyword, or of the instance if it does not have it.
func (i *instance) lineOf(keyword string) place {
	if s := i.lines[keyword]; s != nil {
		return s.At
	}
	return i.at
}

type group struct {
	watched
	members  []*statement
	weighted bool // sync_group_tracking_weight
}

const maxRecipients = 100

var tooMany = fmt.Sprintf("a cluster can have at most %d services", cluster.MaxServices)

func (n *node) tell(at place, kind Kind, what, how string) {
	n.told = append(n.told, Told{at, kind, printable(what), how})
}

func (n *node) find(at place, warning bool, what, do string) {
	if len(n.findings) < maxFindings {
		n.findings = append(n.findings, Finding{At: at, Warning: warning, What: what, Do: do})
	}
}

// ignored reports a line that has no effect under keepalived, and so has none in the spec.
func (n *node) ignored(s *statement, kind Kind, why, do string) {
	n.find(s.At, broken, "keepalived ignores "+strconv.Quote(printable(s.String()))+": "+why, do)
	n.tell(s.At, kind, s.String(), "keepalived ignores it too: "+why)
}

// keyword reports a line whose fate is in the table. It returns false if keepalived does not accept the line.
func (n *node) keyword(words *keywords, s *statement) bool {
	f := words.fates[s.Name()]
	if f == nil {
		if len(n.findings) < maxFindings {
			do := "correct or remove it"
			if near := words.meantBy(s.Name()); near != "" {
				do = "did you mean " + near + "?"
			}
			n.find(s.At, broken, "keepalived does not recognize "+strconv.Quote(printable(s.Name()))+" "+words.in+" and ignores it", do)
		}
		n.tell(s.At, Missing, s.String(), "keepalived has no such keyword "+words.in)
		return false
	}
	if want := expected(s); want != "" {
		n.ignored(s, Missing, s.Name()+" requires "+want, "correct the value")
		return false
	}
	switch {
	case f.kind == Otherwise && off(s):
		n.tell(s.At, NotNeeded, s.String(), "it is disabled")
	case f.kind != "":
		n.tell(s.At, f.kind, s.String(), f.how)
	}
	return true
}

// replace stores a line that has one value, and reports the line that it overrides.
func (n *node) replace(lines map[string]*statement, key string, s *statement) {
	if old := lines[key]; old != nil {
		n.tell(old.At, NotNeeded, old.String(), "a later line overrides it")
	}
	lines[key] = s
}

func models(in []Node, m Machine) (out []*node) {
	ins := &inspector{Machine: m, seen: map[string]*behaviour{}}
	for _, n := range in {
		out = append(out, model(n, ins))
	}
	return out
}

func model(in Node, ins *inspector) *node {
	n := &node{inspector: ins, name: in.Name, known: in.File != nil, adverts: 3, tracked: map[string]*tracked{}, byName: map[string]*instance{}, unnumbered: map[bool]int{}}
	if in.File == nil {
		return n
	}
	n.file = in.File.Name
	for _, p := range in.File.Problems {
		if n.find(p.At, broken, p.What, p.Do); p.Lost {
			n.tell(p.At, Missing, "this line", p.What)
		}
	}
	for _, s := range in.File.Statements {
		if !n.keyword(topWords, s) {
			continue
		}
		if strings.HasPrefix(s.Name(), "vrrp_") && s.Arg(1) == "" {
			n.ignored(s, Missing, "the block has no name", "write a name before the {")
			continue
		}
		switch s.Name() {
		case "global_defs":
			n.global(s)
		case "vrrp_instance":
			n.instance(s)
		case "vrrp_sync_group":
			n.group(s)
		case "vrrp_script":
			n.script(s)
		case "vrrp_track_process", "track_process":
			n.process(s)
		case "virtual_server", "virtual_server_group":
			n.servers = append(n.servers, s)
			n.examineServer(s)
		}
	}
	n.resolveGroups()
	for _, c := range n.commands {
		n.examine(c)
	}
	return n
}

func (n *node) global(g *statement) {
	for _, s := range g.Block {
		if !n.keyword(globalWords, s) {
			continue
		}
		switch s.Name() {
		case "vrrp_strict":
			n.strict = s
		case "vrrp_version":
			n.third = s.Arg(1) == "3"
		case "vrrp_down_timer_adverts":
			n.adverts = number(s.Arg(1), n.adverts)
		case "script_user":
			n.users = append(n.users, s)
		case "enable_script_security":
			n.secure = s
			n.tell(s.At, Otherwise, s.String(), "the import omits scripts that keepalived would refuse on this machine, but hanode does not repeat that test. Make sure that scripts run by root are writable only by root")
		case "set_supplementary_groups":
			n.supplementary = !off(s)
		case "notification_email":
			for _, line := range s.Block {
				if n.recipients += len(line.Words); n.recipients > maxRecipients {
					n.tell(line.At, Missing, line.String(), fmt.Sprintf("at most %d recipients are imported. Use a mailing list", maxRecipients))
				} else {
					n.mails = append(n.mails, line)
				}
			}
		case "smtp_server", "notification_email_from":
			n.mailer = append(n.mailer, s)
		case "smtp_alert", "smtp_alert_vrrp":
			n.setAlert(&n.alerts, s)
		}
	}
}

func (n *node) setAlert(to **statement, s *statement) {
	if *to != nil {
		n.tell((*to).At, NotNeeded, (*to).String(), "a later line overrides it")
	}
	*to = s
}

// watch takes the lines that instances and groups have in common.
func (n *node) watch(w *watched, s *statement) {
	switch name := s.Name(); name {
	case "track_script", "track_process", "track_interface":
		for _, line := range s.Block {
			n.track(w, strings.TrimPrefix(name, "track_"), line)
		}
	case "smtp_alert":
		n.setAlert(&w.alert, s)
	case "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop":
		if w.notify(name) != nil {
			n.ignored(s, NotNeeded, "only the first "+name+" of a block is run", "call both programs from one script")
			return
		}
		c := n.command(s, "")
		c.account = n.account(c.rest)
		w.notifies = append(w.notifies, notify{name, c})
	}
}

func (w *watched) notify(event string) *command {
	for _, n := range w.notifies {
		if n.event == event {
			return n.command
		}
	}
	return nil
}

func (n *node) group(b *statement) {
	g := &group{watched: watched{at: b.At, name: b.Arg(1), group: true}}
	for _, s := range b.Block {
		if !n.keyword(groupWords, s) {
			continue
		}
		switch n.watch(&g.watched, s); s.Name() {
		case "group":
			g.members = append(g.members, s.Block...)
		case "global_tracking", "sync_group_tracking_weight":
			g.weighted = true
		}
	}
	n.groups = append(n.groups, g)
}

// resolveGroups puts each instance into the first group that names it, and drops the tracked items that keepalived drops.
func (n *node) resolveGroups() {
	of := n.groupOf()
	for _, g := range n.groups {
		members, owner := 0, false
		for _, line := range g.members {
			for _, name := range line.Words {
				switch i := n.byName[name]; {
				case i == nil:
					n.find(line.At, broken, fmt.Sprintf("the group %s lists %s, but there is no such instance", printable(g.name), printable(name)), "correct the name")
					n.tell(line.At, Missing, name, "there is no such instance")
				case of[name] != g:
					n.ignored(line, Missing, printable(name)+" is already in another group", "list each instance in only one group")
				default:
					members, owner = members+1, owner || i.priority == 255
					n.tell(line.At, Carried, name, "the instances of a group become one service")
				}
			}
		}
		if members == 0 {
			n.tell(g.at, Missing, "vrrp_sync_group "+g.name, "the group has no instance, so nothing in it has an effect")
		}
		n.dropWeighted(&g.watched, owner, false)
	}
	for _, i := range n.instances {
		g := of[i.name]
		n.dropWeighted(&i.watched, i.priority == 255, g != nil && !g.weighted)
	}
}

func (n *node) groupOf() map[string]*group {
	of := map[string]*group{}
	for _, g := range n.groups {
		for _, line := range g.members {
			for _, name := range line.Words {
				if of[name] == nil {
					of[name] = g
				}
			}
		}
	}
	return of
}

func (n *node) instance(b *statement) {
	switch {
	case n.byName[b.Arg(1)] != nil:
		n.ignored(b, Missing, "an instance of this name is already defined", "give each instance a unique name")
		return
	case len(n.instances) == cluster.MaxServices:
		n.tell(b.At, Missing, b.String(), tooMany)
		return
	}
	i := &instance{watched: watched{at: b.At, name: b.Arg(1)}, lines: map[string]*statement{}, priority: 100, interval: 1, adverts: n.adverts, strict: n.strict, third: n.third}
	for _, s := range b.Block {
		if !n.keyword(instanceWords, s) {
			continue
		}
		n.watch(&i.watched, s)
		name := s.Name()
		if slices.Contains([]string{"state", "priority", "virtual_router_id", "interface", "nopreempt", "preempt", "preempt_delay", "use_vmac", "use_vmac_addr"}, name) {
			n.replace(i.lines, strings.Replace(name, "nopreempt", "preempt", 1), s)
		}
		switch name {
		case "state":
			i.master = i.master || s.Arg(1) == "MASTER"
		case "priority":
			i.priority = number(s.Arg(1), 100)
		case "virtual_router_id":
			i.id = number(s.Arg(1), 0)
		case "interface":
			i.dev = s.Arg(1)
		case "advert_int":
			i.interval = seconds(s).Seconds()
		case "down_timer_adverts":
			i.adverts = number(s.Arg(1), i.adverts)
		case "authentication":
			n.authentication(i, s)
		case "unicast_src_ip", "mcast_src_ip":
			i.source = s.Arg(1)
		case "unicast_peer":
			i.lines[name] = s
			for _, p := range s.Block {
				if _, err := netip.ParseAddr(p.Name()); err != nil {
					n.find(p.At, broken, "keepalived ignores the peer "+strconv.Quote(printable(p.Name()))+": it is not an IP address", "write one address on each line")
				}
				i.peers = append(i.peers, p.Name())
			}
		case "virtual_ipaddress", "virtual_ipaddress_excluded":
			for _, a := range s.Block {
				n.address(i, a, name == "virtual_ipaddress")
			}
		case "virtual_routes", "virtual_rules":
			n.routingBlock(i, s)
		case "version":
			i.third = s.Arg(1) == "3"
		case "strict_mode":
			if i.strict = s; off(s) {
				i.strict = nil
			}
		}
	}
	n.instances, n.byName[i.name] = append(n.instances, i), i
}

// stays is the nopreempt line, if it is in force.
func (i *instance) stays() *statement {
	if s := i.lines["preempt"]; s != nil && s.Name() == "nopreempt" {
		return s
	}
	return nil
}

// authentication never reports the text of a line, which may be a password.
func (n *node) authentication(i *instance, b *statement) {
	var kind, pass string
	for _, s := range b.Block {
		switch want := expected(s); {
		case authWords.fates[s.Name()] == nil:
			n.find(s.At, broken, "keepalived does not recognize this keyword in authentication", "write auth_type or auth_pass")
		case want != "":
			n.find(s.At, broken, "keepalived ignores this line: "+s.Name()+" requires "+want, "correct the value")
		case s.Name() == "auth_type":
			kind = s.Arg(1)
		default:
			if pass = s.Arg(1); len(pass) > 8 {
				pass = pass[:8]
				n.find(s.At, risky, "keepalived uses only the first 8 characters of auth_pass", "shorten it on every node")
			}
		}
	}
	if kind != "" {
		i.secret = kind + " " + pass
	}
}
