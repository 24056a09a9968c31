package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// The volumes of a replica can be on different disks, and one of them can be restored alone. Every backing directory but the first
// therefore has a serial number (D22). It is raised at each start and after each checkpoint with changes, and then recorded in the state.

const serialAttribute = "trusted.hanode.serial"

// readSerial returns 0 if the directory has none.
func readSerial(dir string) (uint64, error) {
	var b [8]byte
	if _, err := unix.Getxattr(dir, serialAttribute, b[:]); err != nil && err != unix.ENODATA {
		return 0, fmt.Errorf("cannot read the attribute %s of %s: %w", serialAttribute, dir, err)
	}
	return binary.LittleEndian.Uint64(b[:]), nil
}

// writeSerials durably gives the further volumes a serial number.
func (s *Start) writeSerials(serial uint64) error {
	for _, v := range s.Volumes[1:] {
		dir, err := os.Open(v.Backing)
		if err != nil {
			return err
		}
		err = unix.Fsetxattr(int(dir.Fd()), serialAttribute, binary.LittleEndian.AppendUint64(nil, serial), 0)
		if err := errors.Join(err, dir.Sync(), dir.Close()); err != nil {
			return fmt.Errorf("cannot write the attribute %s of %s: %w", serialAttribute, v.Backing, err)
		}
	}
	return nil
}

// compareSerials returns a backing directory that is older than the state, and one that is newer. Either may be "".
func (s *Start) compareSerials(st *journal.State) (older, newer string, _ error) {
	for _, v := range s.Volumes[1:] {
		if st.Serial == 0 || !slices.Contains(namesOf(st.Volumes), v.Name) || slices.Contains(s.Adopted, v.Name) {
			continue
		}
		switch serial, err := readSerial(v.Backing); {
		case err != nil:
			return "", "", err
		case serial < st.Serial:
			older = v.Backing
		case serial > st.Serial:
			newer = v.Backing
		}
	}
	return older, newer, nil
}

// numberNewVolumes gives the serial number of the state to the directories that join the replica now.
func (s *Start) numberNewVolumes(st *journal.State, made bool) error {
	if st.Serial == 0 || !made && len(s.Adopted) == 0 && slices.Equal(namesOf(st.Volumes), cluster.VolumeNames(s.Volumes)) {
		return nil
	}
	if err := journal.StoreState(disk.OS{}, s.Volumes[0].Backing, *st); err != nil { // what the old numbers have shown
		return err
	}
	return s.writeSerials(st.Serial)
}
