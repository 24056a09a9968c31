package tree

import "testing"

func TestLargePiecesAvoidKernelsWhereTheySlowSmallWrites(t *testing.T) {
	for release, want := range map[string]int64{
		"5.10.0-30-amd64": largePiece, "6.12.9": largePiece, "6.16.0": writePiece, "6.18.44": writePiece, "7.3.0": writePiece, "unknown": writePiece,
	} {
		if got := ext4Piece(release); got != want {
			t.Errorf("Linux %s: pieces of %d bytes, want %d", release, got, want)
		}
	}
}
