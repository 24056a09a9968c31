package plan

import "testing"

func TestAServiceThatWaitsForAPersonNamesTheOrder(t *testing.T) {
	for name, c := range map[string]struct {
		change func(v *View, s *Service)
		want   string
	}{
		"approvers":                    {func(_ *View, s *Service) { s.Spec.Approvers = []string{"ann"} }, "hanode approve web or hanode decline web"},
		"declined":                     {func(_ *View, s *Service) { s.Spec.Approvers, s.Approver = []string{"ann"}, "ann" }, "hanode approve web"},
		"approved":                     {func(_ *View, s *Service) { s.Spec.Approvers, s.Approver, s.Approved = []string{"ann"}, "ann", true }, ""},
		"manual":                       {func(_ *View, s *Service) { s.Spec.Failover = "manual" }, "hanode failover web"},
		"paused":                       {func(_ *View, s *Service) { s.Paused = true }, "hanode resume web"},
		"automatic":                    {func(*View, *Service) {}, ""},
		"manual, and nobody can take":  {func(v *View, s *Service) { s.Spec.Failover = "manual"; v.silent(b) }, ""},
		"manual, and held by damping":  {func(_ *View, s *Service) { s.Spec.Failover, s.Lock.Held = "manual", true }, ""},
		"manual, and stopped by order": {func(_ *View, s *Service) { s.Spec.Failover, s.Stopped = "manual", true }, ""},
	} {
		v, s := scene(b)
		v.silent(a)
		c.change(v, s)
		if got := v.Awaits(s); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
