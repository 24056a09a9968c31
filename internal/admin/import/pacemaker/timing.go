package pacemaker

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/admin/import/corosync"
	"github.com/hanode/hanode/internal/admin/import/keepalived"
)

var corosyncSections = byName(map[string]fate{
	"totem":    notNeeded("apart from token, token_coefficient and consensus, it configures Corosync's own protocol"),
	"nodelist": notNeeded("each member gets its addresses when it joins the cluster"),
	"quorum":   {convert.Otherwise, "hanode needs a majority of its voters. A witness replaces two_node and a quorum device"},
})

// timing returns the cluster block that carries Corosync's failure detection, and reports corosync.conf.
func (c *converter) timing(conf corosync.Config) string {
	line := func(n int) keepalived.Place { return keepalived.Place{File: conf.File, Line: n} }
	at, who, hint := line(conf.Sections["totem"]), "Corosync", ""
	if conf.File == "" {
		at, who, hint = c.at(cmp.Or(c.config.Child("nodes"), c.config)), "By default, Corosync", ". If your cluster has other timeouts, add corosync.conf to the command line"
	}
	if _, set := conf.Timers["token"]; conf.File != "" && !set {
		hint = ". The file does not set token, so this is the default of Corosync 3.1"
	}
	if conf.Sections["compatibility"] != 0 {
		hint = ". The file was written for Corosync 1, but timeouts that it does not set have the longer defaults of Corosync 3.1"
	}
	token, consensus := conf.Timeouts(len(c.nodes))
	after := token + consensus
	block, kind, how := convert.Detection{After: after, Tolerates: after,
		Source: fmt.Sprintf("%s declares a node lost after %v (token %v, consensus %v)", who, after, token, consensus)}.Convert()
	c.add(at, kind, "failure detection", how+hint)
	for name, t := range conf.Timers {
		c.add(line(t.Line), convert.Otherwise, fmt.Sprintf("%s: %d", name, t.Value.Milliseconds()), "the lease in the cluster block follows Corosync's timeouts")
	}
	for name, n := range conf.Sections {
		f := cmp.Or(corosyncSections[name], notNeeded("it configures Corosync's own daemon"))
		c.add(line(n), f.kind, name, f.how)
	}
	return block
}

// pingDelay returns how long a host can be unreachable before a ping resource changes its attribute. The next monitor sends one request a
// second and waits for a reply, and the attribute follows after dampen. The defaults are those of ocf:pacemaker:ping.
func (c *converter) pingDelay(r *resource) time.Duration {
	or := func(value string, otherwise time.Duration) time.Duration {
		if d, ok := duration(value); ok {
			return d
		}
		return otherwise
	}
	interval, limit := 10*time.Second, defaultTimeout
	for _, o := range c.operations(r) {
		if o.monitors() {
			timeout, _ := o.setting("timeout")
			interval, limit = o.interval(), or(timeout, defaultTimeout)
			break
		}
	}
	n, _ := strconv.ParseUint(r.params.value("attempts"), 10, 16)
	attempts := time.Duration(cmp.Or(n, 3))
	delay := interval + attempts*time.Second + or(r.params.value("timeout"), limit/attempts) + or(r.params.value("dampen"), 5*time.Second)
	return min(delay.Round(time.Second), day)
}
