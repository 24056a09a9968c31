package ocf

import (
	"slices"
	"sync"

	"github.com/hanode/hanode/cluster"
)

// This file decides whether a probe on a standby says anything about a service's own resource.

// supervised has a *claim for each agent that a supervisor on this node is running.
var supervised sync.Map

type claim struct {
	service string
	process *cluster.ProcessSpec
}

// Claim records that a service runs a resource on this node, until release is called.
func Claim(service string, p *cluster.ProcessSpec) (release func()) {
	c := &claim{service, p}
	supervised.Store(c, nil)
	return func() { supervised.Delete(c) }
}

// identities are the parameters by which agents recognize their resource. Two configuration files can name one PID file, so they do not count.
var identities = []string{"ip", "ipv6addr", "directory", "pid", "pidfile", "pgdata", "vgname", "volgrpname", "pool", "iqn"}

// Ambiguous reports whether a probe that finds a resource active may have found that of another node, or of another service on this node.
func Ambiguous(service string, p *cluster.ProcessSpec) bool {
	if p.OCF == "heartbeat:aws-vpc-route53" { // it queries DNS
		return true
	}
	for key := range supervised.Range {
		c := key.(*claim)
		differs := func(name string) bool {
			ours, theirs := p.Params[name], c.process.Params[name]
			return ours != "" && theirs != "" && ours != theirs
		}
		if c.service != service && c.process.OCF == p.OCF && !slices.ContainsFunc(identities, differs) {
			return true
		}
	}
	return false
}

// Unambiguous returns the processes of a service that are not Ambiguous.
func Unambiguous(service string, all []*cluster.ProcessSpec) []*cluster.ProcessSpec {
	return slices.DeleteFunc(slices.Clone(all), func(p *cluster.ProcessSpec) bool { return Ambiguous(service, p) })
}
