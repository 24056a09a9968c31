package journal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// OtherFormat is the error for a file that another version of hanode has written. It is no damage: nothing may be taken away or made anew because of it.
type OtherFormat struct {
	File          string
	Format, Reads uint32
}

func (o *OtherFormat) Error() string {
	return fmt.Sprintf("%s was written by another version of hanode: it has format %d, but this version reads format %d. The replica is not damaged and was not modified. "+
		"Run the version that wrote it, or a newer one, on this node", o.File, o.Format, o.Reads)
}

// maxFormat is beyond any that there will be.
const maxFormat = 1000

// otherFormat looks whether b is of a format beyond the known one. Every file of this package begins with four letters, a checksum of what follows, and the number of
// its format; how much the checksum covers is known of the known format only, where it is size bytes: by that a damaged number is told from another one.
func otherFormat(file string, b []byte, magic string, known uint32, size int) error {
	le := binary.LittleEndian
	if len(b) < 12 || string(b[:4]) != magic {
		return nil
	}
	format := le.Uint32(b[8:])
	if format <= known || format > maxFormat {
		return nil
	}
	if size <= len(b) {
		as := bytes.Clone(b[:size])
		le.PutUint32(as[8:], known)
		if crc32.Checksum(as[8:], castagnoli) == le.Uint32(b[4:]) {
			return nil
		}
	}
	return &OtherFormat{file, format, known}
}
