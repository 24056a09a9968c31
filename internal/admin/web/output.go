package web

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

const (
	outputLines = 200             // from each node
	outputEvery = 2 * time.Second // while the page is open
)

type outputPage struct {
	Service *api.Service
	Nodes   []tableLink
	Output  *api.Output
	Failed  *api.Error
}

// output shows what the processes of a service have printed on all its nodes.
func (s *Server) output(w http.ResponseWriter, r *http.Request) {
	v, sv := s.serviceOf(w, r, "now")
	if sv == nil {
		return
	}
	v.Title, v.Facts = "Output of "+sv.Name+" · "+v.Name, nil
	q := api.OutputQuery{Service: sv.Name, Lines: outputLines}
	if node := r.URL.Query().Get("node"); slices.Contains(sv.Nodes, node) {
		q.Node = node
	}
	p := outputPage{Service: sv}
	for _, node := range append([]string{""}, sv.Nodes...) {
		p.Nodes = append(p.Nodes, tableLink{node, v.With("node", node), map[bool]string{true: "true"}[node == q.Node]})
	}
	user, role := v.user(), v.role
	if !api.OpOutput.Role.Allows(role) {
		p.Failed = api.Denied(api.OpOutput.Role.Missing(user, role), "")
		s.show(w, http.StatusForbidden, v, "output", p)
		return
	}
	// Output may contain secrets, so it is requested in the name of each visitor.
	out, err := ask(r.Context(), v.feed, fmt.Sprintf("output %q", []string{user, role, q.Service, q.Node}), outputEvery, func(ctx context.Context, _ api.Backend) (*api.Output, error) {
		return api.OpOutput.Get(ctx, v.feed.As(user, role), q)
	})
	if p.Output, p.Failed = out, api.AsError(err); err == nil {
		v.Facts = out
	}
	s.show(w, http.StatusOK, v, "output", p)
}
