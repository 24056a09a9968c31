package api

// States of an Archive.
const (
	ArchiveRecording = "recording" // it creates restore points
	ArchiveSyncing   = "syncing"   // it compares its mirror with the replica, and creates no restore points until it has finished
	ArchiveWaiting   = "waiting"   // the local replica is unavailable or is being resynchronized
	ArchivePaused    = "paused"    // it has no disk space, or cannot write
	ArchiveUnknown   = "unknown"   // the node or its recorder did not respond
)

// Archives lists the archives of one service.
type Archives struct {
	Service string        `json:"service"`
	KeepMs  Millis        `json:"keep_ms"`
	Nodes   List[Archive] `json:"nodes"`
}

// Archive describes the restore points of a service on one node. In the state "unknown", only Node, Site and Why are set.
type Archive struct {
	Node     string `json:"node"`
	Site     string `json:"site,omitempty"` // set for a node of the other site
	State    string `json:"state"`
	Why      string `json:"why,omitempty"` // why it is not recording
	Earliest Time   `json:"earliest"`      // null: it has no restore point
	Latest   Time   `json:"latest"`
	LagMs    Millis `json:"lag_ms"`           // how far the recorder is behind the service; -1: unknown
	Damage   string `json:"damage,omitempty"` // that is not repaired

	MirrorBytes  int64 `json:"mirror_bytes"`
	HistoryBytes int64 `json:"history_bytes"` // overwritten and deleted data; bookmarks and mass changes can take it above MaxBytes
	MaxBytes     int64 `json:"max_bytes"`
	FreeBytes    int64 `json:"free_bytes"`
	MinFreeBytes int64 `json:"min_free_bytes"`

	Ranges    List[RestoreRange] `json:"ranges,omitempty"` // in the order of recording
	Gaps      List[RestoreGap]   `json:"gaps,omitempty"`
	Bookmarks List[RestorePoint] `json:"bookmarks,omitempty"`
	Snapshots List[OpenSnapshot] `json:"snapshots,omitempty"`
}

// RestoreRange is a period in which every whole second can be restored, including From and Until.
type RestoreRange struct {
	From     Time   `json:"from"`
	Until    Time   `json:"until"`
	First    string `json:"first"` // position
	Last     string `json:"last"`
	Diverged bool   `json:"diverged"` // a failover discarded these writes, so the points can be selected only by position
}

// RestoreGap is a period without restore points, including From and Until.
type RestoreGap struct {
	From  Time   `json:"from"`
	Until Time   `json:"until"`
	Why   string `json:"why"`
}

// RestorePoint is one state of a service's volumes.
type RestorePoint struct {
	Node     string   `json:"node"`
	Time     Time     `json:"time"`
	Position Position `json:"position"`
	When     string   `json:"when"` // the position in the form that selects this point, such as "7.2.1234"
	Bookmark string   `json:"bookmark,omitempty"`
	Diverged bool     `json:"diverged,omitempty"`

	NotRecording []string `json:"not_recording,omitempty"` // of a new bookmark: the nodes whose archives may never get it
}

// OpenSnapshot is a restore point that is mounted on a node.
type OpenSnapshot struct {
	ID       string            `json:"id"`
	Point    RestorePoint      `json:"point"`
	Paths    map[string]string `json:"paths"`   // mount point by volume
	Purpose  string            `json:"purpose"` // such as "rewind open" or "backup offsite"
	Writable bool              `json:"writable"`
	Until    Time              `json:"until"`              // null: until its job ends
	Expiring bool              `json:"expiring,omitempty"` // the restore point expires on this node after the snapshot closes
}

// RewindQuery asks for the archives of a service.
type RewindQuery struct {
	Service string `json:"service" doc:"Service name."`
	Local   bool   `json:"local" doc:"Report only the archive of this node."`
}

// PointQuery selects a restore point on the node that receives the request.
type PointQuery struct {
	Service  string `json:"service" doc:"Service name."`
	When     string `json:"when" doc:"A time, a duration followed by 'ago', a bookmark, a position, or 'now'."`
	Timezone string `json:"timezone" doc:"Time zone of a time without an offset, such as 'Europe/Paris'. Defaults to the node's."`
}

// MarkRequest sets a bookmark.
type MarkRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	Name    string `json:"name" doc:"Name of the bookmark."`
}

// OpenRequest mounts a restore point.
type OpenRequest struct {
	Order
	PointQuery
	ForMs Millis `json:"for_ms" doc:"How long the snapshot stays mounted. Defaults to 4 hours."`
}

// CloseRequest unmounts snapshots.
type CloseRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	ID      string `json:"id" doc:"Snapshot to close. If empty, all that 'rewind open' has mounted for the service."`
}

// FindQuery asks for the history of a path.
type FindQuery struct {
	Service string `json:"service" doc:"Service name."`
	Volume  string `json:"volume" doc:"Volume name. Optional if the service has only one."`
	Path    string `json:"path" doc:"Path relative to the volume, or an absolute path below its mount point."`
	Limit   int    `json:"limit" doc:"Maximum number of changes. Defaults to 50."`
}

// PathHistory lists the changes of a path, newest first.
type PathHistory struct {
	Node    string           `json:"node"`
	Volume  string           `json:"volume"`
	Path    string           `json:"path"`
	Exists  bool             `json:"exists"` // in the latest state
	Changes List[PathChange] `json:"changes"`
	More    bool             `json:"more"` // earlier restore points were not searched, because Limit was reached
}

// PathChange is a change of a path between two restore points.
type PathChange struct {
	Change    string       `json:"change"`             // created, modified, attributes, replaced, moved, deleted
	MovedTo   string       `json:"moved_to,omitempty"` // with moved
	Before    RestorePoint `json:"before"`             // the last restore point before the change
	SizeBytes int64        `json:"size_bytes"`         // at that restore point; -1: the path did not exist
}

// RestoreRequest copies a file or a directory out of a restore point.
type RestoreRequest struct {
	Order
	PointQuery
	Volume string `json:"volume" doc:"Volume name. Optional if the service has only one."`
	Path   string `json:"path" doc:"Path relative to the volume, or an absolute path below its mount point."`
	To     string `json:"to" doc:"Absolute path of the destination directory. Nothing in it is overwritten."`
}

// Restored is the result of a RestoreRequest.
type Restored struct {
	Point RestorePoint `json:"point"`
	Path  string       `json:"path"` // of the copy
	Files int64        `json:"files"`
	Bytes int64        `json:"bytes"`
}

// ArchiveFetch is a request or a response between the recorders of two nodes.
type ArchiveFetch struct {
	Service string `json:"service" doc:"Service name."`
	Data    []byte `json:"data,omitempty" doc:"The recorder's message, in base64."`
}
