package socket

import (
	"testing"
	"unsafe"
)

func TestAMailboxCarriesAMessageOnlyWhileTheOtherSidePolls(t *testing.T) {
	m, b := new(Mailbox), make([]byte, 2*MailboxSize)
	if unsafe.Sizeof(*m) != MailboxSize || unsafe.Offsetof(m.awaited) != 64 || unsafe.Offsetof(m.value) != 72 || unsafe.Offsetof(m.request) != 128 {
		t.Fatal("the layout differs from the documented one")
	}
	if m.Post([]byte("early")) {
		t.Error("a request was posted although the server does not poll")
	}
	if m.Listen(); m.Posted() || m.Post(b) || !m.Post([]byte("first")) || !m.Posted() || m.Post([]byte("second")) {
		t.Error("a polling server must get exactly one request that fits")
	}
	if got := string(b[:m.Collect(b)]); got != "first" || m.Collect(b) != 0 || m.Post([]byte("late")) {
		t.Errorf("collected %q, or the mailbox stayed open", got)
	}
	if m.state.Store(1 << 31); m.Collect(b) != len(m.request) {
		t.Error("an invalid length was not limited to the mailbox")
	}

	if m.Expect(7); m.Respond(6, 60) || m.Responded() || !m.Respond(7, 70) || !m.Responded() {
		t.Error("only the awaited response may be delivered")
	}
	if value, ok := m.Response(); value != 70 || !ok {
		t.Errorf("got %d, %v", value, ok)
	}
	m.Expect(8)
	if _, ok := m.Response(); ok || m.Respond(8, 80) {
		t.Error("a response after the client has stopped polling must use the socket")
	}
}
