package postgres

import (
	"bytes"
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
		header := c.readRecord(at, recordHeader, func(number, offset, n uint64) []byte {
			if len(want) == 0 || want[0] != [3]uint64{number, offset, n} {
				t.Fatalf("at %d: read %d bytes at %d of segment %d, want %v", at, n, offset, number, want)
			}
			want = want[1:]
			return bytes.Repeat([]byte{1}, int(n))
		})
		if len(header) != int(at%8192)+recordHeader || c.readRecord(at, recordHeader, func(_, _, _ uint64) []byte { return nil }) != nil {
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
