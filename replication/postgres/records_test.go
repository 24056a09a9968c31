package postgres

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/hanode/hanode/replication/native"
)

func TestARecordHeaderContinuesAfterThePageHeader(t *testing.T) {
	c := &control{segmentSize: 1 << 20, pageSize: 8192}
	for at, want := range map[native.Position][][3]uint64{
		1<<20 + 8192 - 24: {{1, 0, 8192}},
		1<<20 + 8192 - 8:  {{1, 0, 8192}, {1, 8192 + 24, 16}},
		2<<20 - 16:        {{1, 1<<20 - 8192, 8192}, {2, 40, 8}},
	} {
		header := c.header(at, func(number, offset, n uint64) []byte {
			if len(want) == 0 || want[0] != [3]uint64{number, offset, n} {
				t.Fatalf("at %d: read %d bytes at %d of segment %d, want %v", at, n, offset, number, want)
			}
			want = want[1:]
			return bytes.Repeat([]byte{1}, int(n))
		})
		if len(header) != int(at%8192)+recordHeader || c.header(at, func(_, _, _ uint64) []byte { return nil }) != nil {
			t.Errorf("at %d: the header is %v", at, header)
		}
	}
}

func TestThePrimarysSegmentIsReadFromTheTimelineThatCompletesIt(t *testing.T) {
	c := &control{segmentSize: 16 << 20}
	history := []span{{1, 3<<24 + 100}, {2, 3<<24 + 900}, {4, 5 << 24}, {5, 300<<24 + 8}}
	for number, want := range map[uint64]string{2: "000000010000000000000002", 3: "000000040000000000000003", 4: "000000040000000000000004",
		5: "000000050000000000000005", 300: "00000005000000010000002C"} {
		if got := c.segmentName(c.completeOn(history, number), number); got != want {
			t.Errorf("segment %d: got %s, want %s", number, got, want)
		}
	}
}

func TestDataInsideARecordIsNotACheckpoint(t *testing.T) {
	const at = 0x807A78
	for name, c := range map[string]struct {
		length, xid    uint32
		previous       uint64
		info, resource byte
		want           bool
	}{
		"shutdown":            {114, 0, at - 0x38, 0x00, 0, true},
		"online":              {114, 0, at - 0x38, 0x10, 0, true},
		"unwritten":           {},
		"a small integer":     {length: 1},
		"a plausible integer": {length: 114},
		"another length":      {1, 0, at - 0x38, 0, 0, false},
		"in a transaction":    {114, 7, at - 0x38, 0, 0, false},
		"a later predecessor": {114, 0, at + 8, 0, 0, false},
		"another type":        {114, 0, at - 0x38, 0x30, 0, false},
		"a heap record":       {114, 0, at - 0x38, 0, 10, false},
	} {
		header := binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(nil, c.length), c.xid)
		header = append(binary.NativeEndian.AppendUint64(header, c.previous), c.info, c.resource, 0, 0, 0, 0, 0, 0)
		if got := isCheckpoint(header, at); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
