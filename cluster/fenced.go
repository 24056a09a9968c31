package cluster

// IsFenced reports whether what the hook starts belongs to the active service and has to end with it. That excludes the hooks that run when the service stops.
func (h *HookSpec) IsFenced() bool { return h.At != "before-stop" && h.At != "after-stop" }
