package node

import (
	"context"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hanode/hanode/internal/api"
)

var (
	availabilityRatio   = prometheus.NewDesc("hanode_service_availability_ratio", "Uptime of the service divided by its uptime plus downtime, over the last 30 or 90 `days`. Absent if neither has been recorded.", []string{"service", "days"}, nil)
	availabilitySeconds = prometheus.NewDesc("hanode_service_availability_seconds", "Time that the service spent in each `state` (`up`, `down`, `stopped` or `unknown`) over the last 30 or 90 `days`.", []string{"service", "days", "state"}, nil)
	availabilityOutages = prometheus.NewDesc("hanode_service_outages", "Number of outages of the service over the last 30 or 90 `days`, including planned moves.", []string{"service", "days"}, nil)
)

func (n *Node) availabilityFigures(f figures) {
	for _, days := range []int{30, api.AvailabilityDays} {
		all, err := n.operator.History.Availability(context.Background(), api.AvailabilityQuery{Days: days})
		if err != nil {
			return
		}
		window := strconv.Itoa(days)
		for _, s := range all.Services {
			if s.Since.IsZero() {
				continue
			}
			if ratio, known := s.Ratio(); known {
				f.gauge(availabilityRatio, ratio, s.Service, window)
			}
			f.gauge(availabilityOutages, float64(s.Outages), s.Service, window)
			for state, d := range map[string]api.Millis{"up": s.UpMs, "down": s.DownMs, "stopped": s.StoppedMs, "unknown": s.UnknownMs} {
				f.gauge(availabilitySeconds, d.D().Seconds(), s.Service, window, state)
			}
		}
	}
}
