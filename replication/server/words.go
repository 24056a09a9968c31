package server

import (
	"encoding/json"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/memory"
)

// Start is what a volume server is for. It is told once.
type Start struct {
	Cluster   string               `json:"cluster"`
	Data      string               `json:"data"` // the cluster id that the copies carry: the first one, where the cluster was forked by recover
	Service   string               `json:"service"`
	No        cluster.ServiceNo    `json:"no"`
	Self      cluster.Run          `json:"self"`
	Name      string               `json:"name"` // of the node
	PKI       string               `json:"pki"`  // directory of the member's certificate and key
	Boot      string               `json:"boot"`
	AloneDisk bool                 `json:"alone_disk"`
	Make      bool                 `json:"make"`              // backing directories that are not there are made; otherwise they are refused
	Found     bool                 `json:"found,omitempty"`   // a copy that is there was made before this node was a member: it has to be compared from end to end
	Protect   bool                 `json:"protect,omitempty"` // write-protect the backing directories; the caller must call Unprotect
	Volumes   []cluster.VolumeSpec `json:"volumes"`
	Adopted   []string             `json:"adopted,omitempty"` // volumes that were adopted on this node and have not been served yet
	Memory    *Memory              `json:"memory,omitempty"`  // nil: the service has no regions
	Facts     cluster.Facts        `json:"facts"`
	Feed      string               `json:"feed,omitempty"`     // socket on which the recorder reads the journal and the trees
	Recorder  string               `json:"recorder,omitempty"` // socket of the recorder, on which nothing listens unless this node keeps an archive

	Receipt   string   `json:"receipt,omitempty"`   // file for the loss.Receipt, outside the backing directories
	Recreated bool     `json:"recreated,omitempty"` // the service has been without volumes, or was restored, since this node last opened the replica
	Latest    []string `json:"latest,omitempty"`    // volumes that were removed from the service while this node was active

	CachedWriters bool          `json:"cached_writers,omitempty"` // for tests, see volume.Config
	Checkpoint    time.Duration `json:"checkpoint,omitempty"`     // for tests, see stream.Config
	BulkScale     int           `json:"bulk_scale,omitempty"`     // for tests: divides the sizes of journal.Bulk
}

// Memory says where the regions of a service are kept and who may use them.
type Memory struct {
	Regions []cluster.MemorySpec `json:"regions"`
	Images  string               `json:"images"` // directory, in memory
	Had     bool                 `json:"had"`    // it was made since the host was started
	Socket  string               `json:"socket"` // of the applications
	Owner   int                  `json:"owner"`  // whose the socket is; -1: any user may connect to it, and is asked who it is
	Users   []uint32             `json:"users"`  // of the service's processes
}

// Ready is the state in which a volume server has found its copy.
type Ready struct {
	Pos          cluster.Position `json:"pos"`
	Inconsistent string           `json:"inconsistent,omitempty"` // why
	Warnings     []string         `json:"warnings,omitempty"`
	Made         bool             `json:"made"` // the backing directories are new
	TookMs       int64            `json:"took_ms"`
	Patch        bool             `json:"patch,omitempty"`      // see Status
	Remounted    bool             `json:"remounted,omitempty"`  // see Status
	Distrusted   string           `json:"distrusted,omitempty"` // see Status
}

// Led is the answer to Lead.
type Led struct {
	Spent      bool             `json:"spent,omitempty"` // with an error: nothing leads in this tenure any more, and only a new Grant helps
	Pos        cluster.Position `json:"pos"`
	Applied    uint64           `json:"applied"`               // operations of the journal's tail
	RolledBack bool             `json:"rolled_back,omitempty"` // an incomplete repair was undone first
	TookUs     int64            `json:"took_us"`
	Regions    []memory.Region  `json:"regions,omitempty"`
	Left       []string         `json:"left,omitempty"` // images that were newer than the files, and are not used

	Images  []string               `json:"images,omitempty"`  // what happened to the file systems of volumes with the image layout
	Rewinds []cluster.RewindResult `json:"rewinds,omitempty"` // that the promotion has ended, or has failed to apply
}

// Said is what an application tells about itself.
type Said struct {
	Pid     int           `json:"pid"`
	Healthy bool          `json:"healthy"`
	Text    string        `json:"text,omitempty"`
	Ready   cluster.Epoch `json:"ready,omitempty"` // it has taken its role in this epoch
}

// Conn announces a TCP connection of the channel stream or memory, whose descriptor comes along.
type Conn struct {
	ID       uint64           `json:"id"`
	Channel  link.Channel     `json:"channel,omitempty"` // of a dialled one; "": stream
	Incoming bool             `json:"incoming"`
	Peer     cluster.MemberNo `json:"peer,omitempty"`    // of a dialled one
	ToHost   bool             `json:"to_host,omitempty"` // dialled as a guest: Peer is a member of Facts.Source
	First    []byte           `json:"first,omitempty"`
	Embedded uint64           `json:"embedded,omitempty"` // replaces the file descriptor, see Embed
}

// Times is how long things took, since the server started: Counts[i] of them less than 2^i µs, the last ones longer than that.
type Times struct {
	Counts []uint64 `json:"counts"`
	SumUs  uint64   `json:"sum_us"`
}

// Volume is one volume of the status.
type Volume struct {
	Name        string  `json:"name"`
	Path        string  `json:"path"`
	Backing     string  `json:"backing"`
	Mode        string  `json:"mode"`
	Mounted     bool    `json:"mounted"`
	Files       int64   `json:"files"`
	UsedBytes   int64   `json:"used_bytes"`
	FreeBytes   int64   `json:"free_bytes"`
	FreeInodes  *int64  `json:"free_inodes,omitempty"` // nil: the file system has no bound
	Ops         uint64  `json:"ops"`                   // since the server started
	WriteBytes  uint64  `json:"write_bytes"`
	AckP50Us    float64 `json:"ack_p50_us"`
	AckP99Us    float64 `json:"ack_p99_us"`
	Acks        Times   `json:"acks"`  // of operations, from when they had their position
	Syncs       Times   `json:"syncs"` // of fsync and other durability points
	GateRefused uint64  `json:"gate_refused"`
	Divergent   int     `json:"divergent"` // sets of operations that were set aside

	NoSyncfs      string `json:"no_syncfs,omitempty"`      // why sync and syncfs do not reach the volume
	CachedWriters bool   `json:"cached_writers,omitempty"` // see volume.FS.CachedWriters

	Layout string       `json:"layout,omitempty"`
	Image  *image.Usage `json:"image,omitempty"` // nil: no image is mounted; the space above is that of the backing disk
}

// Status is everything that a volume server shows.
type Status struct {
	Role         string           `json:"role"` // standby, active, fenced
	Epoch        cluster.Epoch    `json:"epoch"`
	Pos          cluster.Position `json:"pos"`
	Durable      uint64           `json:"durable"`
	Applied      uint64           `json:"applied"`
	BehindMs     int64            `json:"behind_ms"`    // how long a promotion would wait for what is journalled and not applied
	HeldBackMs   int64            `json:"held_back_ms"` // for how long nothing was accepted because of that, since the start
	Inconsistent string           `json:"inconsistent,omitempty"`
	Failed       string           `json:"failed,omitempty"`
	Alone        bool             `json:"alone,omitempty"`
	JournalBytes int64            `json:"journal_bytes"`
	Suspended    uint64           `json:"suspended"` // operations that were held because the lease was near its end
	Slowed       int64            `json:"slowed"`    // bytes/s that writers may write in mode async, because a copy does not keep up; 0: as they like
	Replicas     []cluster.Copy   `json:"replicas"`
	Remotes      []cluster.Copy   `json:"remotes,omitempty"` // at other sites, for which nobody waits
	Own          cluster.Copy     `json:"own"`               // this copy
	Verify       *cluster.Resync  `json:"verify,omitempty"`  // a comparison of this copy with the active's is under way
	Volumes      []Volume         `json:"volumes"`
	Aside        []Aside          `json:"aside,omitempty"`
	Regions      []memory.Region  `json:"regions,omitempty"`
	SentBytes    uint64           `json:"sent_bytes"` // of files to other copies, since the server started, before compression
	WireBytes    uint64           `json:"wire_bytes"` // ... and as they went out, without what TLS adds
	Conns        int              `json:"conns"`
	Handshakes   uint64           `json:"handshakes"`
	Refused      uint64           `json:"refused"` // connections
	HeapBytes    uint64           `json:"heap_bytes"`

	// During a repair, Pos and Inconsistent describe the repair, and Own.AgeMs the preserved state.
	Promotable    bool              `json:"promotable"`               // a promotion would succeed, even if Failed or Inconsistent is set
	Preserved     *cluster.Position `json:"preserved,omitempty"`      // the last consistent state, to which a promotion would roll back
	RepairWaits   string            `json:"repair_waits,omitempty"`   // the repair has no space to preserve that state, and how much is free
	Remounted     bool              `json:"remounted,omitempty"`      // it has lost its page cache in this boot, and was neither resynced nor promoted since
	Distrusted    string            `json:"distrusted,omitempty"`     // why only force can promote it
	Unverified    bool              `json:"unverified,omitempty"`     // all content has to be compared before it follows
	RollbackSteps uint64            `json:"rollback_steps,omitempty"` // grows while a promotion rolls back

	Patch       bool   `json:"patch,omitempty"`        // a rewind is committed and not fully applied
	RewindSteps uint64 `json:"rewind_steps,omitempty"` // grows while a promotion works on a rewind
}

// Aside is a set of operations that were set aside from this copy.
type Aside struct {
	Set        string           `json:"set"`
	To         cluster.Position `json:"to"` // of the last one
	Operations int64            `json:"operations"`
	Bytes      int64            `json:"bytes"`             // of files that were kept
	SpanMs     int64            `json:"span_ms,omitempty"` // from the first operation to the last
	Lost       uint64           `json:"lost,omitempty"`    // earlier operations that the journal no longer had

	Excludes replication.Guarantee `json:"excludes,omitempty"` // the class of writes of which it is proven to contain none
}

// Order is an operator's order on a volume.
type Order struct {
	What   string          `json:"what"`
	Volume string          `json:"volume"`
	Args   json.RawMessage `json:"args,omitempty"`
}
