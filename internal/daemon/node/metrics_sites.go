package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/internal/api"
)

var (
	siteHolds = prometheus.NewDesc("hanode_site_holds", "1 if this site owns the service. Reported only for services with two sites.", []string{"service"}, nil)
	siteAge   = prometheus.NewDesc("hanode_site_copy_age_seconds", "Upper bound on the replication lag of this node's replica of a service that runs at the other site.", []string{"service"}, nil)
)

func (n *Node) siteFigures(f figures, v *api.Service) {
	if v.Site == "" {
		return
	}
	f.gauge(siteHolds, yes(v.State != api.StateAway), v.Name)
	if s := n.byName(v.Name); v.State == api.StateAway && s != nil && s.vol != nil {
		if st, since, why := s.vol.Status(); why == "" && st.Own.Remote && st.Own.AgeMs >= 0 {
			f.gauge(siteAge, float64(st.Own.AgeMs)/1000+since.Seconds(), v.Name)
		}
	}
}
