package cluster

import (
	"slices"
	"time"
)

// RewindSpec is a rewind block: nodes keep an archive of the service's volumes, with a restore point for every second with writes.
type RewindSpec struct {
	Keep    time.Duration `json:"keep"`               // 0: only the mirror
	MaxSize int64         `json:"max_size,omitempty"` // 0: a quarter of the file system
	MinFree int64         `json:"min_free,omitempty"` // 0: a tenth of the file system
	Nodes   []string      `json:"nodes,omitempty"`    // of either site; none: every node with a replica
	Dir     string        `json:"dir,omitempty"`      // see RewindDir
}

// Values of HookSpec.At for hooks that run around a bookmark.
const (
	BeforeMark = "before-mark"
	AfterMark  = "after-mark"
)

// RewindDir returns the directory of the archive, or "" if the service has none. s may be nil.
func (s *ServiceSpec) RewindDir() string {
	switch {
	case s == nil || s.Rewind == nil || len(s.Volumes) == 0:
		return ""
	case s.Rewind.Dir != "":
		return s.Rewind.Dir
	}
	return s.Volumes[0].Backing + ".rewind"
}

// ArchivesOn reports whether a node of this site keeps an archive of the service. s may be nil.
func (s *ServiceSpec) ArchivesOn(node string) bool {
	return s.RewindDir() != "" && slices.Contains(s.Nodes, node) && (len(s.Rewind.Nodes) == 0 || slices.Contains(s.Rewind.Nodes, node))
}

// ArchiveNodes lists the nodes of this site that keep an archive of the service.
func (s *ServiceSpec) ArchiveNodes() []string {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(node string) bool { return !s.ArchivesOn(node) })
}

// HasMarkHooks reports whether a hook runs before or after a bookmark.
func (s *ServiceSpec) HasMarkHooks() bool {
	return slices.ContainsFunc(s.Hooks, func(h HookSpec) bool { return h.At == BeforeMark || h.At == AfterMark })
}
