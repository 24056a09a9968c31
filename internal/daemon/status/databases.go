package status

import (
	"cmp"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// addReplication describes each replica of a database. A node knows the state of its own, and only the primary knows the lag.
func (in *inputs) addReplication(v *api.Service, spec *cluster.ServiceSpec) {
	if spec == nil || spec.Replication == nil {
		return
	}
	reportOf := func(node string) *api.Replication {
		if node == in.self {
			return in.services[v.Name].database
		}
		if peer := in.peers[node]; peer != nil && peer.Service(v.Name) != nil {
			return peer.Service(v.Name).Replication
		}
		return nil
	}
	out, primary := &api.Replication{Engine: spec.Replication.Engine, Mode: spec.Replication.Mode}, reportOf(v.Active)
	for _, node := range spec.Nodes {
		row, own, seen := api.DatabaseReplica{Member: node, State: api.DatabaseUnknown}, reportOf(node), primary.Replica(node)
		if r := cmp.Or(own.Replica(node), seen); r != nil {
			row = *r
		}
		if seen != nil {
			row.Position, row.Lag, row.Clone = cmp.Or(seen.Position, row.Position), seen.Lag, seen.Clone
		}
		if out.Replicas = append(out.Replicas, row); own != nil {
			out.Divergent = append(out.Divergent, own.Divergent...)
		}
		if node != v.Active && v.Active != "" && v.Standby == "" && in.cluster.State().MemberByName(node) != nil {
			v.Standby, v.StandbyState = node, standbyState(row, slices.Contains(v.InSync, node))
		}
		if row.Lag != nil {
			v.LagBytes = max(v.LagBytes, row.Lag.Bytes)
		}
	}
	if out.Blocked = primary != nil && primary.Blocked; out.Blocked {
		v.Note = "commits are waiting, because there is no standby and the replication mode is strict"
	}
	v.Replication = out
}

// addOutdatedReaders degrades a service with a readers block whose replica is outdated or does not answer. Only its active node knows that.
func (in *inputs) addOutdatedReaders(v *api.Service) {
	reports := func(v *api.Service) bool {
		return v != nil && slices.Contains(v.ProtectionReasons, api.ReasonReadersOutdated)
	}
	own, peer := in.services[v.Name].report, in.peers[v.Active]
	outdated := v.Active == in.self && own != nil && own.Outdated || v.Active != in.self && peer != nil && reports(peer.Service(v.Name))
	if outdated && v.State == api.StateActive && v.Protection != api.Down {
		v.Protection, v.ProtectionReasons = api.Degraded, append([]string{api.ReasonReadersOutdated}, v.ProtectionReasons...)
	}
}

// standbyState translates the state of a database into the released values of api.Service.StandbyState.
func standbyState(r api.DatabaseReplica, inSync bool) string {
	switch {
	case r.State == api.DatabaseCloning, r.State == api.DatabaseRewinding:
		return "resync"
	case r.State == api.DatabaseStreaming && !inSync:
		return "behind"
	}
	return "down"
}
