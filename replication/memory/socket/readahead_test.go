package socket

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
)

func TestExpectedBytesAreReceivedAtOnce(t *testing.T) {
	a, b := eagerPair(t)
	if _, err := a.Write(make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	b.Expect(1000)
	if n, err := b.Read(make([]byte, 10)); n != 10 || b.Readable() {
		t.Errorf("read %d bytes (%v), and left more in the socket: %v", n, err, b.Readable())
	}
}

func TestAWrongExpectationLosesNothing(t *testing.T) {
	a, b := eagerPair(t)
	source := rand.NewChaCha8([32]byte{})
	random, sent := rand.New(source), make([]byte, 4<<20)
	source.Read(sent)
	go func() {
		a.Write(sent)
		a.Close()
	}()
	var got []byte
	for buf := make([]byte, 20<<10); ; {
		if random.IntN(20) == 0 {
			b.Expect(random.IntN(3 * readAheadMost))
		}
		n, err := b.Read(buf[:random.IntN(len(buf))])
		if got = append(got, buf[:n]...); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, sent) {
		t.Errorf("the %d bytes received differ from the %d bytes sent", len(got), len(sent))
	}
}
