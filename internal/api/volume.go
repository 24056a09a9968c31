package api

import (
	"context"

	"github.com/hanode/hanode/failover/claim"
)

// Actions of a VolumeRequest.
const (
	VolumeStatus     = "status"
	VolumeVerify     = "verify"
	VolumeResync     = "resync"
	VolumeReplace    = "replace"
	VolumeDisconnect = "disconnect"
	VolumeConnect    = "connect"
	VolumeAdopt      = "adopt"
	VolumeRelease    = "release"

	// What was set aside from a copy, because nobody else had it.
	VolumeDivergent = "divergent" // list
	VolumeDiff      = "divergent-diff"
	VolumeRestore   = "divergent-restore"
	VolumeDiscard   = "divergent-discard"
	VolumeMerge     = "divergent-merge"
	VolumeRead      = "divergent-read" // between nodes only: a piece of a set
)

// VolumeRequest is about the volumes of one service, on one node or on all.
type VolumeRequest struct {
	Order
	Action  string `json:"action" doc:"One of the actions above."`
	Service string `json:"service" doc:"Service name."`
	Volume  string `json:"volume" doc:"Volume name. If empty, all volumes of the service."`
	Node    string `json:"node" doc:"Node of the replica. Defaults to this node, or to all nodes for actions that list or compare."`
	Dir     string `json:"dir" doc:"Source directory for 'adopt', or target directory for 'release' and 'divergent-restore'."`
	Backing string `json:"backing" doc:"Backing directory for 'adopt'. Defaults to a directory next to 'dir'."`
	Set     string `json:"set" doc:"Name of a divergent set."`
	File    string `json:"file" doc:"File in the set."`
	Local   bool   `json:"local" doc:"Report only this node."`

	Merge *MergeChoices `json:"merge,omitempty" doc:"How 'divergent-merge' resolves conflicts: 'policy' ('newer', 'ours', 'theirs' or 'both'), 'files' (a choice for each path), 'databases' and 'list_all'."`
	From  int64         `json:"from,omitempty" doc:"Byte offset for 'divergent-read'."`
	Page  *SetPage      `json:"page,omitempty" doc:"Paginates 'divergent' and 'divergent-diff'. Send '{}' first, then the 'node' of a set and its 'next_cursor' as 'cursor'."`
}

// VolumeAnswer is what came of it.
type VolumeAnswer struct {
	Action   string           `json:"action"`
	Decision string           `json:"decision"` // its id, of an order that was carried out
	Service  string           `json:"service"`
	InSync   List[string]     `json:"in_sync"`
	Active   string           `json:"active"`
	Nodes    List[VolumeNode] `json:"nodes"`
	Text     List[string]     `json:"text"` // what was done, or would be
	Plan     bool             `json:"plan"` // nothing was done
	Sets     List[AsideSet]   `json:"sets"` // that were set aside
	Next     List[string]     `json:"next"`

	InSyncUnknown bool `json:"in_sync_unknown,omitempty"` // the node is not admitted yet, so InSync and Active are empty

	// Of resync and replace, as in a Plan.
	Risk     *Risk    `json:"risk,omitempty"`
	Discard  []string `json:"discard,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	Verified List[VerifiedCopy] `json:"verified"`
	Merged   *Merged            `json:"merged,omitempty"`
	Piece    *SetPiece          `json:"piece,omitempty"`

	UnknownNodes []string `json:"unknown_nodes,omitempty"` // divergent: nodes whose sets could not be read
}

// AsideSet holds operations that one copy had and nobody else, and the files that they touched as they were then.
type AsideSet struct {
	Set          string          `json:"set"`
	Node         string          `json:"node"`
	Made         Time            `json:"made"`
	Why          string          `json:"why"`
	From         Position        `json:"from"`
	To           Position        `json:"to"`
	Operations   int64           `json:"operations"`
	RecordsBytes int64           `json:"records_bytes"`
	KeptBytes    int64           `json:"kept_bytes"`
	Omitted      int             `json:"omitted"` // files whose content was not kept
	Files        List[AsideFile] `json:"files"`

	Volumes []string `json:"volumes,omitempty"` // those that have files in the set; older versions report none

	FileCount  int   `json:"file_count"`
	NextCursor int64 `json:"next_cursor,omitempty"` // Files is incomplete: see SetPage
	// LostOperations counts operations after the fork that the journal no longer had. They are not
	// part of Operations. It is null if the node runs a version that does not report them.
	LostOperations *uint64 `json:"lost_operations"`

	Label string `json:"label,omitempty"` // as in SetAside; older versions omit it
}

// Claim returns what is proven about the writes in the set.
func (s AsideSet) Claim() claim.Label { return claim.ReportedLabel(s.Label) }

// AsideFile is one file of a set.
type AsideFile struct {
	Volume          string         `json:"volume"`
	ID              string         `json:"id"` // names it where a path does not
	Paths           List[string]   `json:"paths"`
	Kind            string         `json:"kind"`
	Mode            string         `json:"mode"` // octal
	UID             uint32         `json:"uid"`
	GID             uint32         `json:"gid"`
	SizeBytes       int64          `json:"size_bytes"`
	Modified        Time           `json:"modified"`
	Target          string         `json:"target"` // of a link
	Operations      map[string]int `json:"operations"`
	Kept            bool           `json:"kept"`
	Omitted         string         `json:"omitted"`          // why its content was not kept
	Now             string         `json:"now"`              // diff: how the volume's file stands to it
	FirstDifference int64          `json:"first_difference"` // diff: byte
}

// VerifiedCopy is one volume of one node, compared with the active's.
type VerifiedCopy struct {
	Member      string                 `json:"member"`
	Volume      string                 `json:"volume"`
	Files       int64                  `json:"files"` // and directories
	Bytes       int64                  `json:"bytes"` // of content
	Differences List[VolumeDifference] `json:"differences"`
	More        int                    `json:"more"`      // differences beyond those
	Undecided   int                    `json:"undecided"` // changed each time that they were looked at
	TookMs      Millis                 `json:"took_ms"`

	Image bool `json:"image,omitempty"` // the volume has the image layout, so one file holds all its data
}

// Unverified reports whether none of the volume's data could be compared, because its image kept changing.
func (c VerifiedCopy) Unverified() bool { return c.Image && c.Undecided > 0 }

// VolumeDifference is something that is not what the active has.
type VolumeDifference struct {
	Path   string `json:"path"`
	Inode  uint64 `json:"inode"`
	What   string `json:"what"`
	Active string `json:"active"`
	Here   string `json:"here"`
}

// VolumeNode is one node's copy.
type VolumeNode struct {
	Node          string          `json:"node"`
	Role          string          `json:"role"`  // active, standby, fenced, ""
	State         string          `json:"state"` // all, resync, behind, away, unknown
	Why           string          `json:"why"`   // it is not served, or not trusted
	Position      Position        `json:"position"`
	Durable       uint64          `json:"durable"` // sequence
	Applied       uint64          `json:"applied"`
	BehindMs      Millis          `json:"behind_ms"`    // a standby: how long a takeover would wait for what its files lack
	HeldBackMs    Millis          `json:"held_back_ms"` // ... for how long writers have waited for its files, since its volume server began
	LagOperations int64           `json:"lag_operations"`
	LagBytes      int64           `json:"lag_bytes"`
	WaitingMs     Millis          `json:"waiting_ms"`
	SentBytes     uint64          `json:"sent_bytes"` // to the other copies since the volume server started, before compression
	WireBytes     uint64          `json:"wire_bytes"` // ... and as they went out
	Suspended     uint64          `json:"suspended"`  // operations held near the end of a lease
	Alone         bool            `json:"alone"`
	Copy          Copy            `json:"copy"`
	Volumes       List[VolumeOne] `json:"volumes"`
	Regions       List[RegionOne] `json:"regions"`
}

// RegionOne is the image of one region of memory on one node.
type RegionOne struct {
	Name       string `json:"name"`
	Mode       string `json:"mode"`       // sync, timed, async
	Checkpoint uint64 `json:"checkpoint"` // the number of the newest that is complete here; 0: there is none
	SizeBytes  int64  `json:"size_bytes"`
	AgeMs      Millis `json:"age_ms"`  // of that checkpoint; -1: there is none
	Records    uint64 `json:"records"` // of the message log, after it
}

// VolumeOne is one volume on one node.
type VolumeOne struct {
	Name       string  `json:"name"`
	Path       string  `json:"path"`
	Backing    string  `json:"backing"`
	Mode       string  `json:"mode"`
	Mounted    bool    `json:"mounted"`
	Files      int64   `json:"files"`
	FreeBytes  int64   `json:"free_bytes"`
	FreeInodes *int64  `json:"free_inodes,omitempty"` // null: not known, or without a bound
	Operations uint64  `json:"operations"`
	WriteBytes uint64  `json:"write_bytes"`
	AckP50Us   float64 `json:"ack_p50_us"`
	AckP99Us   float64 `json:"ack_p99_us"`

	AckTimes       List[Took] `json:"ack_times"`       // since the volume server started
	RateBytes      int64      `json:"rate_bytes"`      // written each second, of the last 10 s
	RateOperations int64      `json:"rate_operations"` // changes each second, of the last 10 s
	SetAside       int        `json:"set_aside"`

	// Syncfs says whether sync(2) and syncfs(2) reach the volume, and NoSyncfs why not. A node of an
	// older version sends neither, and the calls do not reach its volumes.
	Syncfs   bool   `json:"syncfs"`
	NoSyncfs string `json:"no_syncfs,omitempty"`
	// CachedWriters says that files opened for reading and writing use the page cache, as they must before Linux 6.6 to be mapped.
	CachedWriters bool `json:"cached_writers,omitempty"`
	// Layout is "image" or empty. Image is the space in that image, which only the active node knows. Files and FreeBytes describe the backing directory.
	Layout string      `json:"layout,omitempty"`
	Image  *ImageSpace `json:"image,omitempty"`
}

// ImageSpace is the space in the file system of a volume with the image layout.
type ImageSpace struct {
	SizeBytes  int64 `json:"size_bytes"`
	UsedBytes  int64 `json:"used_bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	UsedInodes int64 `json:"used_inodes"`
	FreeInodes int64 `json:"free_inodes"`
}

// Took is how many took so long: at least half of BelowUs, and less than it. 0: longer than all others.
type Took struct {
	BelowUs int64  `json:"below_us"`
	Count   uint64 `json:"count"`
}

// CallVolume runs a volume request. It uses the GET route where it can, because that needs only the
// role read, and falls back to the forms that older daemons accept.
func CallVolume(ctx context.Context, b Backend, r VolumeRequest, p Progress) (*VolumeAnswer, error) {
	if r.Action == VolumeStatus && !r.Local && r.Node == "" {
		a, err := OpVolumeStatus.Call(ctx, b, r, p)
		if hasCode(err, CodeNotFound) { // either the service or, in an older daemon, the route
			if a, postErr := OpVolume.Call(ctx, b, r, p); !hasCode(postErr, CodeDenied) {
				return a, postErr
			}
		}
		return a, err
	}
	a, err := OpVolume.Call(ctx, b, r, p)
	if r.Page != nil && r.Page.Cursor == 0 && hasCode(err, CodeUsage) { // an older daemon refuses the key
		r.Page = nil
		return OpVolume.Call(ctx, b, r, p)
	}
	return a, err
}

func hasCode(err error, code Code) bool { return err != nil && AsError(err).Code == code }
