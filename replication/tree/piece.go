package tree

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// The page cache keeps what was written at once in one folio. Large folios save a third of the CPU time of a large write and its writeback. But on Linux 6.18,
// each later small write walks all blocks of its folio: 4 KiB take 25 µs in a folio of 1 MiB, and 4 µs in one of 32 KiB. On Linux 7.3, both take 3 to 5 µs.
const (
	writePiece = 32 << 10
	largePiece = 256 << 10
)

// pieceOn returns how many bytes to write at once to the file system of a descriptor.
func pieceOn(fd int) int64 {
	var fs unix.Statfs_t
	var host unix.Utsname
	if unix.Fstatfs(fd, &fs) != nil || unix.Uname(&host) != nil || fs.Type != unix.EXT4_SUPER_MAGIC {
		return writePiece
	}
	return ext4Piece(unix.ByteSliceToString(host.Release[:]))
}

// ext4Piece is pieceOn for ext4, which has no large folios before Linux 6.16.
func ext4Piece(release string) int64 {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	if version := 100*major + minor; err != nil || version >= 616 && version < 703 {
		return writePiece
	}
	return largePiece
}
