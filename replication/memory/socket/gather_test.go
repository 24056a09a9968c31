package socket

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/seed"
)

func TestWhatIsGatheredGoesAtOnceAndWhole(t *testing.T) {
	a, b := eagerPair(t)
	var sent bytes.Buffer
	random := seed.Rand(t)
	write := func(n int) {
		p := make([]byte, n)
		for i := range p {
			p[i] = byte(random.Uint32())
		}
		if k, err := a.Write(p); k != n || err != nil {
			t.Errorf("%d of %d bytes: %v", k, n, err)
		}
		sent.Write(p)
	}
	a.Gather()
	write(100)
	b.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, _ := b.Read(make([]byte, 1)); n != 0 {
		t.Error("it was not held back")
	}
	b.SetReadDeadline(time.Time{})
	got := make(chan []byte)
	go func() {
		all, _ := io.ReadAll(b)
		got <- all
	}()
	for range 100 { // more than is held back at once
		write(16 << 10)
	}
	if err := a.Send(); err != nil {
		t.Fatal(err)
	}
	write(5)
	a.Close()
	if all := <-got; !bytes.Equal(all, sent.Bytes()) {
		t.Errorf("%d bytes arrived, %d were sent, or they differ", len(all), sent.Len())
	}
}
