package node

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/internal/api"
)

func TestAMemberWithOneLinkHasAFigureForEachPathThere(t *testing.T) {
	w := api.Member{Name: "w", Links: []api.Link{
		{Address: "10.0.0.13:7400", From: "10.0.0.11:7400", State: "up", RTTMs: api.Ms(time.Millisecond)},
		{Address: "10.0.0.13:7400", From: "10.1.0.11:7400", State: "down"},
	}}
	reg := prometheus.NewRegistry()
	reg.MustRegister(collected(func(ch chan<- prometheus.Metric) { figures(ch).links(w) }))
	got, err := reg.Gather()
	if err != nil || len(got) != 2 || len(got[0].Metric) != 2 {
		t.Errorf("%v, %v", got, err)
	}
}
