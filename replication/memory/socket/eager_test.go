package socket

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func eagerPair(t *testing.T) (a, b *Eager) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	x, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	y, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []net.Conn{x, y} {
		s, err := Take(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		*[]**Eager{&a, &b}[i] = NewEager(s)
	}
	return a, b
}

func TestAnEagerReaderGetsEverythingAndSleepsWhenNothingComes(t *testing.T) {
	a, b := eagerPair(t)
	go io.Copy(a, a) // answers
	msg, back := make([]byte, 3000), make([]byte, 3000)
	for i := range 2000 {
		msg[0], msg[2999] = byte(i), byte(i>>8)
		if _, err := b.Write(msg); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(b, back); err != nil || back[0] != msg[0] || back[2999] != msg[2999] {
			t.Fatalf("answer %d: %v", i, err)
		}
	}
	b.misses, b.sleeps = 0, 0
	rests := false
	for i := range 40 { // each is sent after the one before was read: a reader that is held up finds no heap of them
		time.AfterFunc(2*lookFor, func() { a.Write(msg[:1]) })
		if n, err := b.Read(back); n != 1 || err != nil {
			t.Fatalf("message %d: %d bytes, %v", i, n, err)
		}
		rests = rests || b.sleeps > 0
	}
	a.Close()
	if n, err := io.Copy(io.Discard, b); n != 0 || err != nil {
		t.Errorf("at the end %d bytes, %v", n, err)
	}
	if tier.IsTiming() && !rests { // a reader that is descheduled finds the message at once
		t.Error("it looks as often as before for what comes rarely")
	}
}

func TestOneInAHurryNeverSleeps(t *testing.T) {
	a, b := eagerPair(t)
	x, y := eagerPair(t)
	buf := make([]byte, 10)
	b.Hurry(y.Conn)
	if _, err := b.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("nothing has come, and it says %v", err)
	}
	x.Write(buf[:1]) // the other connection has something
	if _, err := b.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("it was to stop for the connection beside, and says %v", err)
	}
	a.Write(buf[:7])
	if n, err := b.Read(buf); n != 7 {
		t.Fatalf("%d bytes, %v", n, err)
	}
	b.Rest()
	go func() { time.Sleep(3 * lookFor); a.Write([]byte("abc")) }()
	if n, err := b.Read(buf); n != 3 {
		t.Fatalf("%d bytes, %v: it was to wait", n, err)
	}
}

// TLS goes on after a read that was in a hurry, also when it had a part of a record.
func TestAHurryLeavesTLSWhole(t *testing.T) {
	a, b := eagerPair(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	half := &halves{Eager: a, rest: make(chan struct{})}
	server := tls.Server(half, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, SessionTicketsDisabled: true})
	client := tls.Client(b, &tls.Config{InsecureSkipVerify: true})
	go server.Handshake()
	if err := client.Handshake(); err != nil {
		t.Fatal(err)
	}
	half.on.Store(true)
	go server.Write([]byte("a message"))
	in := bufio.NewReader(client)
	b.Hurry(nil)
	for end := time.Now().Add(tier.Timeout(10 * time.Second)); !half.sent.Load(); {
		if _, err := in.Peek(9); !errors.Is(err, os.ErrDeadlineExceeded) || time.Now().After(end) {
			t.Fatalf("half a record is there, and it says %v", err)
		}
	}
	if _, err := in.Peek(9); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("half a record is there, and it says %v", err)
	}
	b.Rest()
	close(half.rest)
	if got, err := in.Peek(9); string(got) != "a message" {
		t.Fatalf("%q, %v", got, err)
	}
}

// halves sends the first half of what is written, and waits with the other.
type halves struct {
	*Eager
	on, sent atomic.Bool
	rest     chan struct{}
}

func (h *halves) Write(b []byte) (int, error) {
	if !h.on.Load() {
		return h.Eager.Write(b)
	}
	if _, err := h.Eager.Write(b[:len(b)/2]); err != nil {
		return 0, err
	}
	h.sent.Store(true)
	<-h.rest
	n, err := h.Eager.Write(b[len(b)/2:])
	return len(b)/2 + n, err
}
