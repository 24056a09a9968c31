package cluster

import "slices"

// IsFenced reports whether what the hook starts belongs to the active service and has to end with it. That excludes the hooks that run when the service stops.
func (h *HookSpec) IsFenced() bool { return h.At != "before-stop" && h.At != "after-stop" }

func (s *ServiceSpec) allowsUnfenced() bool {
	return slices.ContainsFunc(s.Processes, func(p ProcessSpec) bool { return p.AllowUnfenced }) ||
		slices.ContainsFunc(s.Checks, func(c CheckSpec) bool { return c.AllowUnfenced }) ||
		slices.ContainsFunc(s.Hooks, func(h HookSpec) bool { return h.AllowUnfenced })
}
