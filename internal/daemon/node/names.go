package node

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/netid/name"
)

// nameGrace is how long a name may be wrong at some server before that is an alarm.
const nameGrace = 5 * time.Second

// keepNames points the DNS names of a service at this site for as long as it is served here.
func (n *Node) keepNames(ctx context.Context, s *hosted) {
	for ctx.Err() == nil {
		grant, changed := s.Serving()
		records := recordsOf(s.Spec(), grant)
		keeping, stop := context.WithCancel(ctx)
		var keepers sync.WaitGroup
		for _, r := range records {
			keepers.Go(func() { n.keepName(keeping, s, r.Name, r.Keep) })
		}
		for ctx.Err() == nil && reflect.DeepEqual(records, recordsOf(s.Spec(), grant)) {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			grant, changed = s.Serving()
		}
		stop()
		keepers.Wait()
	}
}

func recordsOf(spec *cluster.ServiceSpec, grant cluster.Epoch) (out []name.Record) {
	if grant == 0 {
		return nil
	}
	for _, d := range spec.DNS {
		out = append(out, name.Record{DNSSpec: d, Addresses: cluster.AddressesOf(spec.VIPs), Term: ticket.TermOf(grant)})
	}
	return out
}

// keepName tells status and the alarms what becomes of one name. The decision of the move gets its
// first lasting failure and its first success. keep is name.Record.Keep.
func (n *Node) keepName(ctx context.Context, s *hosted, dnsName string, keep func(context.Context, func(name.State))) {
	object := s.Name + "/" + dnsName
	defer n.clear(alarm.DNSLate, object)
	defer s.names.Delete(dnsName)
	var wrongSince time.Time
	var toldLate, toldDone bool
	tell := func(told *bool, state name.State) {
		if !*told && !toldDone {
			*told = true
			n.log.Info(state.Sentence(time.Now()), "service", s.Name)
			s.AddStep(state.Describe(time.Now()))
			s.RecordSteps()
		}
	}
	keep(ctx, func(state name.State) {
		s.names.Store(dnsName, state)
		switch {
		case state.Problem == nil:
			wrongSince = time.Time{}
			n.clear(alarm.DNSLate, object)
			tell(&toldDone, state)
		case wrongSince.IsZero():
			wrongSince = time.Now()
		case time.Since(wrongSince) >= nameGrace:
			severity := alarm.Warn
			if state.Since.IsZero() && !toldDone {
				severity = alarm.Crit // all clients may be sent to the other site
			}
			n.raise(alarm.DNSLate.At(severity), object, state.Sentence(time.Now()), state.Problem.Remedy)
			tell(&toldLate, state)
		}
	})
}

// namesOf words the names that this node keeps for a service.
func namesOf(s *hosted) (out []api.DNSName) {
	for _, d := range s.Spec().DNS {
		if kept, ok := s.names.Load(d.Name); ok {
			state := kept.(name.State)
			out = append(out, api.DNSName{Name: d.Name, Addresses: state.Addresses, Done: state.Problem == nil, Since: api.At(state.Since),
				Was: state.Was, CachedUntil: api.At(state.CachedUntil), Text: state.Sentence(time.Now())})
		}
	}
	return out
}

// arrivedAt is the name of this site if a service has just come to it; else "".
func (n *Node) arrivedAt(serviceName string, e cluster.Epoch) string {
	return member.Ask(n.m, func(c *decide.Core) string {
		if !service.HasArrived(c.State().Decisions, serviceName, e) {
			return ""
		}
		return membership.SiteOf(c.State())
	})
}
