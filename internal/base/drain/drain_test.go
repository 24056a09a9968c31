package drain

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"
)

func pipeWith(t *testing.T, text string) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if _, err := w.WriteString(text); err != nil {
		t.Fatal(err)
	}
	return r, w
}

func TestAReaderThatComesAfterTheDeadlineGetsAllThatWasWritten(t *testing.T) {
	said := strings.Repeat("last words\n", 3000)
	r, _ := pipeWith(t, said)
	r.SetReadDeadline(time.Unix(1, 0))
	if got, err := io.ReadAll(Reader(r)); string(got) != said || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%d of %d bytes, then %v", len(got), len(said), err)
	}
}

func TestAWriterThatGoesOnDoesNotKeepTheReader(t *testing.T) {
	r, w := pipeWith(t, "ab")
	r.SetReadDeadline(time.Unix(1, 0))
	from, first := Reader(r), make([]byte, 1)
	if _, err := from.Read(first); err != nil {
		t.Fatal(err)
	}
	w.WriteString("later")
	if rest, _ := io.ReadAll(from); string(first)+string(rest) != "ab" {
		t.Errorf("read %q and %q", first, rest)
	}
}

func TestAClosedPipeEndsAsAnyFile(t *testing.T) {
	r, w := pipeWith(t, "all")
	w.Close()
	if got, err := io.ReadAll(Reader(r)); string(got) != "all" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}
