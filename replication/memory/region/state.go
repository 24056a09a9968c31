package region

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// A state that Save has written begins with this mark and its length, in every language (docs/internals/memory.md).
const (
	stateMark = "hanode\x00\x01"
	stateHead = len(stateMark) + 8
)

// Save writes a complete serialized state to the region and creates a checkpoint. The region grows as needed, up to the size in
// the spec. The next active process finds either this state or the previous one, never a mixture. If the state does not fit,
// Save returns an error and leaves the region unchanged. Do not store anything else in a region that is used with Save.
func (r *Region) Save(state []byte) error {
	if role, _ := r.app.Role(); role == Standby || role == Fenced {
		return fmt.Errorf("region %s: only the active process can save (current role: %v): %w", r.name, role, ErrFenced)
	}
	if err := r.roomFor(stateHead + len(state)); err != nil {
		return err
	}
	r.gate.Lock() // alone: two of them at a time would mix
	if need := stateHead + len(state); need > r.size {
		r.gate.Unlock()
		return fmt.Errorf("region %s was resized while %d bytes were being saved: save the state again", r.name, len(state))
	}
	r.Mark(0, stateHead+len(state))
	copy(r.mem, stateMark)
	binary.LittleEndian.PutUint64(r.mem[len(stateMark):], uint64(len(state)))
	copy(r.mem[stateHead:], state)
	r.gate.Unlock()
	return r.Checkpoint()
}

// roomFor lets the region grow to so many bytes.
func (r *Region) roomFor(need int) error {
	r.gate.RLock()
	size, most := r.size, int(r.info.Max)
	r.gate.RUnlock()
	switch {
	case need <= size:
		return nil
	case need > most:
		return fmt.Errorf("region %s: a state of %d bytes needs %d bytes, but the spec allows %d. The region was not changed. Increase the size of memory %q and apply the spec: %w",
			r.name, need-stateHead, need, most, r.name, ErrTooBig)
	}
	if err := r.Grow(min(int(round(uint64(need))), most)); err != nil {
		return fmt.Errorf("region %s: not enough memory for a state of %d bytes; the region was not changed: %w", r.name, need-stateHead, err)
	}
	return nil
}

// Load returns a copy of the most recently saved state, or nil if there is none.
func (r *Region) Load() ([]byte, error) {
	r.gate.RLock()
	defer r.gate.RUnlock()
	b := r.Bytes()
	if len(b) < stateHead || bytes.Equal(b[:stateHead], make([]byte, stateHead)) {
		return nil, nil
	}
	n := binary.LittleEndian.Uint64(b[len(stateMark):])
	if !bytes.HasPrefix(b, []byte(stateMark)) || n > uint64(len(b)-stateHead) {
		return nil, fmt.Errorf("region %s contains data that was not written by Save: read it with Bytes, or clear it with Options.Discard", r.name)
	}
	return append(make([]byte, 0, n), b[stateHead:][:n]...), nil
}
