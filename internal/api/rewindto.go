package api

// OpRewindTo is point-in-time recovery of a whole service.
var OpRewindTo = Define[RewindToRequest, *Outcome](Operation{Name: "rewind to", Route: "POST /v1/rewind/to", Role: RoleAdmin, Confirm: ConfirmTyped,
	Button: "Rewind", Args: "{service} {when} --node {node}",
	Summary: "Stops a service, returns its volumes to a restore point on all nodes, and starts it again. The previous state gets a bookmark."},
	func(r RewindToRequest) []string { return []string{r.Service} })

// RewindToRequest returns the volumes of a service to a restore point.
type RewindToRequest struct {
	Order
	Service  string `json:"service" doc:"Service name."`
	When     string `json:"when" doc:"A time, a duration followed by 'ago', a bookmark or a position. To get exactly what a plan has shown, send its 'rewind.when'."`
	Timezone string `json:"timezone" doc:"Time zone of a time without an offset, such as 'Europe/Paris'. Defaults to the node's."`
	Node     string `json:"node" doc:"Node whose archive is used, and on which the service then runs. Defaults to the active node if it has the restore point."`
	NoUndo   bool   `json:"no_undo,omitempty" doc:"Discard the present state instead of bookmarking it. This works while the archive is not recording, and on a nearly full disk."`
	Local    bool   `json:"local" doc:"With 'plan': consider only the archive of this node. Nodes set it when they ask each other."`
}

// RewindPlan is what a rewind would do. The amounts are upper bounds for the moment of the plan, and grow while the service writes.
type RewindPlan struct {
	Point          RestorePoint `json:"point"`
	When           string       `json:"when"` // selects the same restore point later, which "5m ago" does not
	ChangedFiles   int64        `json:"changed_files"`
	RecreatedFiles int64        `json:"recreated_files"`
	RemovedFiles   int64        `json:"removed_files"`
	Bytes          int64        `json:"bytes"`       // of content to write
	SpaceBytes     List[int64]  `json:"space_bytes"` // that each volume needs on every replica while the rewind runs
	Number         uint64       `json:"number"`
	Undo           string       `json:"undo"`              // the bookmark that the present state will get; empty with no_undo
	Damaged        bool         `json:"damaged,omitempty"` // the archive has damage that is not repaired

	InPlace      bool    `json:"in_place,omitempty"`       // the patch has no content, so finishing it needs an archive with the restore point
	InPlaceBytes []int64 `json:"in_place_bytes,omitempty"` // what space_bytes is for a rewind in place
}

// Rewound is a rewind that has finished.
type Rewound struct {
	Point   RestorePoint `json:"point"`
	Undo    string       `json:"undo"` // the bookmark of the previous state; empty with no_undo
	Files   int64        `json:"files"`
	Bytes   int64        `json:"bytes"`
	Missing List[string] `json:"missing"` // replicas that are not known to have the rewind yet
}
