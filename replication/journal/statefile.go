package journal

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hanode/hanode/replication/journal/disk"
)

// The state is two blocks of the same size, each with the whole of it:
//
//	 0  4  "HSta"
//	 4  4  CRC-32C of bytes 8 to the end of the text
//	 8  4  format version, 2
//	12  4  length of the text
//	16  8  number of this writing
//	24     the text, in JSON
//
// The newest block that is whole counts. They are written in turn, n in block n%2: first that one, which is synced, then the other, which is not waited for: one that is
// damaged later costs nothing. What an earlier writer failed to sync may be nowhere but in memory, with what was before it in the other block. So whoever goes
// on in a file writes its newest block again first, and syncs it: then the other one may be overwritten. A disk that others have filled to the last block has room for that.
//
// Why not a new file each time: its name is durable only when the file system has committed everything that was done before it, on ext4 all names and inodes of the
// last seconds. A promotion waited for that: the longer, the more files had just been made. A block that has its place on the disk needs none of it.
const (
	stateVersion = 2
	stateHead    = 24
	maxState     = 2 * (maxDoc + stateRoom + slotStep)
	stateRoom    = 16 << 10 // what a new file has room for beyond the present text: some 200 turns of its history
)

// StateFile is the state of a copy for its one writer, who keeps it open. The zero value with FS and Dir is ready for use.
type StateFile struct {
	FS  FS
	Dir string

	f    disk.File // nil: the next Store opens the file, or makes it
	turn uint64
	step int64 // size of a block
}

// Store replaces the state; after nil it is durable, after an error it is the old one or the new one.
func (s *StateFile) Store(st State) error {
	text, err := json.Marshal(st)
	if err == nil && len(text) > maxDoc-stateHead {
		err = fmt.Errorf("the data is too large (%d bytes, limit %d)", len(text), maxDoc-stateHead)
	}
	if err == nil && s.f == nil {
		err = s.resume()
	}
	if err == nil {
		if s.f == nil || int64(len(text)) > s.step-stateHead {
			err = s.renew(text)
		} else {
			err = s.write(text)
		}
	}
	if err != nil {
		s.Close() // of a file whose sync has failed nothing is known
		return fmt.Errorf("cannot write the replica state: %w", err)
	}
	return nil
}

func (s *StateFile) write(text []byte) error {
	s.turn++
	b := encodeState(s.turn, text)
	at := int64(s.turn%2) * s.step
	if err := s.f.WriteVec([][]byte{b}, at); err != nil {
		return err
	}
	if err := s.f.Sync(); err != nil {
		return err
	}
	if err := s.f.WriteVec([][]byte{b}, s.step-at); err != nil {
		s.Close()
	}
	return nil
}

// resume takes up the file that is there, if it is one of this format.
func (s *StateFile) resume() error {
	name := join(s.Dir, stateName)
	b, err := readDoc(s.FS, name, maxState)
	if errors.Is(err, ErrNoState) || errors.As(err, new(*Damage)) {
		return nil
	} else if err != nil {
		return err
	}
	turn, text, err := newest(name, b)
	if turn == 0 || err != nil {
		return err
	}
	if s.f, err = s.FS.Open(name); err != nil {
		return err
	}
	s.turn, s.step = turn, int64(len(b)/2)
	err = s.f.WriteVec([][]byte{encodeState(turn, text)}, int64(turn%2)*s.step)
	if err == nil {
		err = s.f.Sync()
	}
	if err != nil {
		s.Close() // another file may do
	}
	return nil
}

// renew makes the file, with both blocks alike.
func (s *StateFile) renew(text []byte) error {
	s.Close()
	f, err := s.FS.Create(join(s.Dir, stateName+".tmp"))
	if err != nil {
		return err
	}
	s.f, s.turn = f, 1
	s.step = (int64(len(text)) + stateHead + stateRoom + slotStep - 1) / slotStep * slotStep
	b := make([]byte, 2*s.step) // all of it is written, so that nothing but the bytes changes later
	copy(b, encodeState(s.turn, text))
	copy(b[s.step:], b[:s.step])
	if err := f.WriteVec([][]byte{b}, 0); err != nil {
		return err
	}
	return takePlace(s.FS, f, s.Dir, stateName+".tmp", stateName)
}

// Close lets go of the file.
func (s *StateFile) Close() {
	if s.f != nil {
		s.f.Close()
		s.f = nil
	}
}

func encodeState(turn uint64, text []byte) []byte {
	b := make([]byte, stateHead, stateHead+len(text))
	le := binary.LittleEndian
	copy(b, stateMagic)
	le.PutUint32(b[8:], stateVersion)
	le.PutUint32(b[12:], uint32(len(text)))
	le.PutUint64(b[16:], turn)
	b = append(b, text...)
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

// loadState reads either format.
func loadState(fs FS, name string, st *State) error {
	b, err := readDoc(fs, name, maxState)
	if err != nil {
		return err
	}
	turn, text, err := newest(name, b)
	if err != nil {
		return err
	}
	if turn == 0 {
		if binary.LittleEndian.Uint32(b[8:]) == docVersion {
			return decodeDoc(name, stateMagic, b, st)
		}
		return &Damage{name, 0, "both of its blocks are invalid"}
	}
	if err := json.Unmarshal(text, st); err != nil {
		return &Damage{name, stateHead, err.Error()}
	}
	return nil
}

// newest finds the newest whole block; turn 0: there is none.
func newest(name string, b []byte) (turn uint64, text []byte, err error) {
	for _, half := range [][]byte{b[:len(b)/2], b[len(b)/2:]} {
		size := len(half) + 1
		if len(half) >= stateHead {
			size = stateHead + int(binary.LittleEndian.Uint32(half[12:]))
		}
		if err := otherFormat(name, half, stateMagic, stateVersion, size); err != nil {
			return 0, nil, err
		}
		if n, t := decodeState(half); n > turn {
			turn, text = n, t
		}
	}
	return turn, text, nil
}

// decodeState returns the number of a block's writing, 0 if it is not whole.
func decodeState(b []byte) (turn uint64, text []byte) {
	le := binary.LittleEndian
	if len(b) < stateHead || string(b[:4]) != stateMagic || int64(le.Uint32(b[12:])) > int64(len(b)-stateHead) {
		return 0, nil
	}
	b = b[:stateHead+le.Uint32(b[12:])]
	if le.Uint32(b[8:]) != stateVersion || crc32.Checksum(b[8:], castagnoli) != le.Uint32(b[4:]) {
		return 0, nil
	}
	return le.Uint64(b[16:]), b[stateHead:]
}
