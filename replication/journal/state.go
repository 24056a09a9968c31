package journal

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"syscall"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/journal/disk"
)

// Two small files stand beside the journal. The header is 16 bytes, little endian, and a text in JSON; the state is two blocks of such (statefile.go):
//
//	 0  4  "HSta" (state) or "HVol" (header)
//	 4  4  CRC-32C of bytes 8 to the end
//	 8  4  format version, 1; of the state 2
//	12  4  length of the text
//
// Each is made as a whole: written beside, synced, renamed, the directory synced. A reader takes it whole or refuses it.
const (
	stateName  = "state"
	headerName = "header"
	stateMagic = "HSta"
	volMagic   = "HVol"
	docVersion = 1
	docHead    = 16
	maxDoc     = 4 << 20
)

// State is what one copy of a service's data knows of itself, durably ("Files on disk" in docs/internals/replication.md).
type State struct {
	Cluster      string              `json:"cluster"`
	Epoch        cluster.Epoch       `json:"epoch"`
	Gen          cluster.Generation  `json:"gen"`
	History      replication.History `json:"history"`
	Inconsistent bool                `json:"inconsistent"`        // a resync has begun and not ended: the tree is nothing that ever was
	Why          string              `json:"why,omitempty"`       // it is inconsistent
	Alone        *insync.Flag        `json:"alone,omitempty"`     // the active acknowledges by itself
	Clean        bool                `json:"clean"`               // the last run ended in good order: everything is durable
	Whole        bool                `json:"whole,omitempty"`     // ... and the files hold every operation of the journal: nobody needs it any more
	Boot         string              `json:"boot"`                // of the host, as of the last run
	NextID       replication.FileID  `json:"next_id"`             // ids below may have been given
	Origin       string              `json:"origin,omitempty"`    // random name of these data, given by their first active
	Discard      *cluster.Position   `json:"discard,omitempty"`   // an operator has given up the data, as long as the journal ends here
	Preserved    *Preserved          `json:"preserved,omitempty"` // only while it is inconsistent

	Volumes []Volume      `json:"volumes,omitempty"` // empty if an older version wrote the state
	Changes VolumeChanges `json:"changes,omitempty"` // since the last resync

	// For a bounded resync after a power failure (D17). Older versions drop these fields when they start.
	IntentID  string `json:"intent_id,omitempty"`  // of the write-intent log that covers all changes of the files
	Suspect   bool   `json:"suspect,omitempty"`    // the files may contain writes that the journal has lost, in the ranges of that log
	ExactFrom uint64 `json:"exact_from,omitempty"` // from this record on, the files have changed only by the records and in those ranges; 0: unknown
	UncleanAt uint64 `json:"unclean_at,omitempty"` // the first record after the latest promotion that followed a power failure; 0: none is known

	Stamped []string `json:"stamped,omitempty"` // the volumes whose stamp is valid (D26); older versions, which do not renew it, drop this

	RemountedIn string `json:"remounted_in,omitempty"` // the boot in which the replica lost its page cache, until it is resynced or promoted (D21)

	// Evidence for the data gate (D22).
	Adopted    []string          `json:"adopted,omitempty"`    // volumes that had files before the first record, until a resync replaces them
	Unique     []string          `json:"unique,omitempty"`     // removed volumes that may have files that no other replica has; they return as adopted
	ID         string            `json:"id,omitempty"`         // random; a rebuilt replica has another one
	Serial     uint64            `json:"serial,omitempty"`     // that the backing directories of the further volumes have at least
	Unproven   cluster.Epoch     `json:"unproven,omitempty"`   // see loss.Candidate
	Damaged    *cluster.Position `json:"damaged,omitempty"`    // see MarkDamaged
	Reached    cluster.Position  `json:"reached,omitzero"`     // see loss.Replica
	Distrusted string            `json:"distrusted,omitempty"` // why the replica is not what this node last stored, until it is resynced or forced
}

// Preserved is the last consistent state of a replica that is being repaired. The trees have a
// snapshot of it, and a promotion rolls back to it. A version that does not know this field drops
// it when it starts, before it changes the trees.
type Preserved struct {
	Pos     cluster.Position    `json:"pos"`
	Shared  uint64              `json:"shared"` // the source has it up to here; the rest was saved as a divergent set, or discarded
	History replication.History `json:"history"`
	Origin  string              `json:"origin,omitempty"`
	Filled  []string            `json:"filled,omitempty"` // the volumes that contain files
}

// ErrNoState is the error of LoadState and CheckHeader when there is no such file.
var ErrNoState = errors.New("not found")

// LoadState reads the state in dir. Errors: ErrNoState, *Damage, *Foreign, *OtherFormat.
func LoadState(fs FS, dir, clusterID string) (State, error) {
	var s State
	if err := loadState(fs, join(dir, stateName), &s); err != nil {
		return State{}, fmt.Errorf("cannot read the replica state: %w", err)
	}
	if s.Cluster != clusterID {
		return State{}, &Foreign{join(dir, stateName), "cluster " + s.Cluster, "cluster " + clusterID}
	}
	return s, nil
}

// StoreState replaces the state in dir; after nil it is durable, after an error it is the old one or the new one.
func StoreState(fs FS, dir string, s State) error {
	f := StateFile{FS: fs, Dir: dir}
	defer f.Close()
	return f.Store(s)
}

// Header is whose a backing directory is. It is written once.
type Header struct {
	Cluster string `json:"cluster"`
	Service string `json:"service"`
	Volume  string `json:"volume"`
	Number  uint8  `json:"number"` // of the volume in the service, from 1: records carry it
}

func (h Header) String() string {
	return fmt.Sprintf("volume %s/%s (number %d) of cluster %s", h.Service, h.Volume, h.Number, h.Cluster)
}

// WriteHeader writes the identity of a backing directory, which has none yet.
func WriteHeader(fs FS, dir string, h Header) error {
	if err := CheckHeader(fs, dir, h); !errors.Is(err, ErrNoState) {
		if err == nil {
			return nil // an earlier attempt ended here
		}
		return err
	}
	if err := storeDoc(fs, dir, headerName, volMagic, h); err != nil {
		return fmt.Errorf("cannot write the volume header: %w", err)
	}
	return nil
}

// ReadHeader says whose a backing directory is.
func ReadHeader(fs FS, dir string) (h Header, err error) {
	err = loadDoc(fs, join(dir, headerName), volMagic, &h)
	return h, err
}

// CheckHeader verifies that dir is the backing directory of the volume that h names. Errors: ErrNoState, *Damage, *Foreign, *OtherFormat.
func CheckHeader(fs FS, dir string, h Header) error {
	name := join(dir, headerName)
	var d Header
	if err := loadDoc(fs, name, volMagic, &d); errors.Is(err, ErrNoState) {
		return fmt.Errorf("%s is not the backing directory of a volume (file `header`: %w) and will not be filled automatically. "+
			"Mount the disk that belongs there, or "+replication.RebuildAdvice, dir, err)
	} else if err != nil {
		return fmt.Errorf("cannot read the volume header: %w", err)
	}
	if d != h {
		return &Foreign{name, d.String(), h.String()}
	}
	return nil
}

func loadDoc(fs FS, name, magic string, v any) error {
	b, err := readDoc(fs, name, maxDoc)
	if err != nil {
		return err
	}
	return decodeDoc(name, magic, b, v)
}

// readDoc reads a small file as a whole.
func readDoc(fs FS, name string, most int64) ([]byte, error) {
	f, err := fs.Open(name)
	if errors.Is(err, syscall.EROFS) { // the daemon reads through the write protection
		f, err = disk.OpenReadOnly(name)
	}
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", name, ErrNoState)
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	n, err := f.Size()
	if err != nil {
		return nil, err
	}
	if n < docHead || n > most {
		return nil, &Damage{name, 0, fmt.Sprintf("invalid file size of %d bytes", n)}
	}
	b := make([]byte, n)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b, nil
}

func decodeDoc(name, magic string, b []byte, v any) error {
	le, n := binary.LittleEndian, int64(len(b))
	if err := otherFormat(name, b, magic, docVersion, len(b)); err != nil {
		return err
	}
	switch {
	case string(b[:4]) != magic:
		return &Damage{name, 0, "the file does not start with " + magic}
	case crc32.Checksum(b[8:], castagnoli) != le.Uint32(b[4:]) || int64(le.Uint32(b[12:])) != n-docHead:
		return &Damage{name, 4, "checksum mismatch"}
	case le.Uint32(b[8:]) != docVersion:
		return &OtherFormat{name, le.Uint32(b[8:]), docVersion}
	}
	if err := json.Unmarshal(b[docHead:], v); err != nil {
		return &Damage{name, docHead, err.Error()}
	}
	return nil
}

func encodeDoc(magic string, v any) ([]byte, error) {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	if text.Len() > maxDoc-docHead {
		return nil, fmt.Errorf("the data is too large (%d bytes, limit %d)", text.Len(), maxDoc-docHead)
	}
	b := make([]byte, docHead, docHead+text.Len())
	le := binary.LittleEndian
	copy(b, magic)
	le.PutUint32(b[8:], docVersion)
	le.PutUint32(b[12:], uint32(text.Len()))
	b = append(b, text.Bytes()...)
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b, nil
}

func storeDoc(fs FS, dir, name, magic string, v any) error {
	b, err := encodeDoc(magic, v)
	if err != nil {
		return err
	}
	f, err := fs.Create(join(dir, name+".tmp"))
	if err != nil {
		return err
	}
	defer f.Close()
	if err = f.WriteVec([][]byte{b}, 0); err != nil {
		return err
	}
	return takePlace(fs, f, dir, name+".tmp", name)
}

// takePlace makes a file durable that is written, and gives it the name that it is for.
func takePlace(fs FS, f disk.File, dir, tmp, name string) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := fs.Rename(join(dir, tmp), join(dir, name)); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}
