package tree

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Where the page cache has large folios, it keeps what was written at once in one of them, and each later small write walks all of its blocks. On Linux 6.18,
// 4 KiB take 25 µs in a folio of 1 MiB, and 4 µs in one of 32 KiB. On Linux 7.3, folios of 256 KiB make a sequential write to a volume about a tenth faster,
// and later random writes a sixth slower. Without large folios, large pieces only save system calls.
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
	if err != nil || major > 6 || major == 6 && minor >= 16 {
		return writePiece
	}
	return largePiece
}
