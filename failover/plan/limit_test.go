package plan

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestWhereAServiceGoesAfterItsLeaseExpired(t *testing.T) {
	unhealthy := Report{Epoch: 4, Unhealthy: true}
	for name, c := range map[string]struct {
		change  func(*View, *Service)
		to      cluster.MemberNo
		counted bool
	}{
		"below the limit":       {func(*View, *Service) {}, b, true},
		"at the limit":          {func(_ *View, s *Service) { s.Moves = 3 }, a, false},
		"again within a minute": {func(_ *View, s *Service) { s.Moves, s.Since = 3, 20*time.Second }, b, true},
		"unhealthy":             {func(_ *View, s *Service) { s.Moves, s.Reports[a] = 3, unhealthy }, b, true},
		"unhealthy, too soon":   {func(_ *View, s *Service) { s.Moves, s.Reports[a], s.Since = 5, unhealthy, 3*time.Second }, 0, false},
		"dead at the limit":     {func(v *View, s *Service) { v.silent(a); s.Moves, s.Since, s.AwaitHolder = 9, 0, true }, b, true},
		"shared fault":          {func(_ *View, s *Service) { s.Interrupted = true }, a, false},
		"not back yet":          {func(v *View, s *Service) { v.silent(a); s.Interrupted, s.AwaitHolder = true, true }, 0, false},
		"cannot stop":           {func(_ *View, s *Service) { s.Interrupted, s.Released = true, false }, b, false},
		"paused":                {func(_ *View, s *Service) { s.Paused = true }, a, false},
		"paused agent":          {func(_ *View, s *Service) { s.Paused, s.Spec.Processes = true, []cluster.ProcessSpec{{OCF: "x:y"}} }, 0, false},
		"replicates itself": {func(_ *View, s *Service) {
			s.Interrupted, s.Spec.Processes = true, []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}}}
		}, b, false},
	} {
		v, s := scene(w)
		s.Released, s.Since, s.Reports[a] = true, time.Minute, Report{Epoch: 4, Ready: true}
		c.change(v, s)
		if d := v.Decide(s); d.To.Node != c.to || d.Automatic != c.counted {
			t.Errorf("%s: %+v", name, d)
		}
	}
}
