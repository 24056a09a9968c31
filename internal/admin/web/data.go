package web

import (
	"context"
	"net/http"
	"slices"

	"github.com/hanode/hanode/internal/admin/action"
	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

// dataPage lists every service with data, and shows one in full: asking for that costs each node.
type dataPage struct {
	All      []health.Row
	Service  *api.Service
	Copies   []copyView
	Database []ui.Piece // the replicas of a service with a replication block
	Failed   *api.Error
	Plots    *plotGroup
}

type copyView struct {
	api.VolumeNode
	Word    ui.Word
	Buttons []button
}

func hasReplicas(sv *api.Service) bool {
	return len(sv.Volumes)+len(sv.Regions) > 0 || sv.Replication != nil
}

func (s *Server) data(w http.ResponseWriter, r *http.Request) {
	v := s.view(w, r, "data")
	if v == nil {
		return
	}
	v.Title = "Data · " + v.Name
	var p dataPage
	if st := v.Sight.Status; st != nil {
		p.All = slices.DeleteFunc(health.Rows(st), func(r health.Row) bool { return !hasReplicas(r.Service) })
	}
	if len(p.All) > 0 {
		p.Service = p.All[max(0, slices.IndexFunc(p.All, func(row health.Row) bool { return row.Service.Name == r.URL.Query().Get("service") }))].Service
	}
	if sv := p.Service; sv != nil && sv.Replication != nil {
		p.Database, p.Plots, v.Facts = ui.DatabaseNotes(sv, v.opts), v.plots(sv.Name, lagBytes), sv.Replication
	} else if sv != nil {
		a, err := ask(r.Context(), v.feed, "volumes of "+sv.Name, slowly/2, func(ctx context.Context, b api.Backend) (*api.VolumeAnswer, error) {
			return api.CallVolume(ctx, b, api.VolumeRequest{Action: api.VolumeStatus, Service: sv.Name}, nil)
		})
		p.Failed, p.Plots = api.AsError(err), v.plots(sv.Name, lagBytes, ackWait)
		if err == nil {
			v.Facts = a
			for _, n := range a.Nodes {
				p.Copies = append(p.Copies, v.copyView(sv, n))
			}
		}
	}
	s.show(w, http.StatusOK, v, "data", p)
}

func (v *view) copyView(sv *api.Service, n api.VolumeNode) copyView {
	if len(sv.Volumes) > 0 { // the status is newer
		for _, c := range sv.Volumes[0].Copies {
			if c.Member == n.Node {
				n.State, n.Copy = c.State, c
			}
		}
	}
	out := copyView{VolumeNode: n, Word: ui.Word{Text: ui.ReplicaState(n.State), Tone: "warn"}}
	if n.Copy.Held {
		out.Word.Text = ui.ReplicaHeld
	} else if n.State == "all" && n.Why == "" {
		out.Word.Tone = "good"
	}
	for _, name := range action.ForReplica(sv, n.Node, n.State) {
		out.Buttons = append(out.Buttons, v.button(name, "service", sv.Name, "node", n.Node))
	}
	return out
}
