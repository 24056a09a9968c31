package server

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMessagesOfAnySizeKeepTheirFiles(t *testing.T) {
	wantNoLeaks(t)
	ours, file, err := pair()
	noErr(t, err)
	defer ours.close()
	defer file.Close()
	noErr(t, unix.SetsockoptInt(int(file.Fd()), unix.SOL_SOCKET, unix.SO_SNDBUF, 4096)) // a small system default
	theirs, err := wireOf(file)
	noErr(t, err)
	defer theirs.close()
	for _, size := range []int{0, maxPacket - 100, maxPacket} {
		sent := message{Kind: kindConn, Text: strings.Repeat("x", size), files: fileWith(t, "")}
		noErr(t, theirs.send(sent))
		got, err := ours.receive()
		if err != nil || got.Kind != sent.Kind || got.Text != sent.Text || len(got.files) != 1 {
			t.Fatalf("%d bytes: got %d bytes and %d files: %v", size, len(got.Text), len(got.files), err)
		}
		closeAll(append(sent.files, got.files...))
	}
}

func TestWireSetupErrorsLeakNothing(t *testing.T) {
	wantNoLeaks(t)
	wantReported(t, "^socketpair", func() error { _, _, err := pair(); return err })
	regular := fileWith(t, "")[0]
	defer regular.Close()
	wantErr(t, errOf(wireOf(regular)), "non-socket")
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	noErr(t, err)
	tcp := os.NewFile(uintptr(fd), "tcp")
	defer tcp.Close()
	wantErr(t, errOf(wireOf(tcp)), "not a Unix socket")
}

func TestAMessageThatCannotBeTransferredIsAnError(t *testing.T) {
	wantNoLeaks(t)
	a, b := packetPair()
	ours, theirs := wireOn(a), wireOn(b)
	large := message{Text: strings.Repeat("x", maxPacket)}
	wantErr(t, ours.send(message{Result: []byte("{")}), "JSON")
	wantErr(t, errOf(memFile(make([]byte, maxMessage+1))), "too large")
	for _, call := range []string{"^memfd", "^write"} {
		wantReported(t, call, func() error { return ours.send(large) })
	}
	for _, call := range []string{"^stat", "^read"} {
		noErr(t, ours.send(large))
		wantReported(t, call, func() error { return errOf(theirs.receive()) })
	}
	for _, c := range []struct{ packet, file, want string }{
		{"", "x", "EOF"},
		{"{", "x", "JSON"},
		{large.Text + "x", "x", "too large"},
		{`{"big":true}`, "", "without its file descriptor"},
		{`{"big":true}`, "{", "JSON"},
	} {
		var rights []byte
		files := fileWith(t, c.file)
		if c.file != "" {
			rights = unix.UnixRights(int(files[0].Fd()))
		}
		noErr(t, a.WriteMsg([]byte(c.packet), rights))
		closeAll(files)
		wantErr(t, errOf(theirs.receive()), c.want)
	}
	theirs.close()
	wantErr(t, ours.send(message{}), "broken pipe")
	wantErr(t, errOf(ours.receive()), "EOF")
}

func TestReceivedDescriptorsAreNeitherInheritedNorLeaked(t *testing.T) {
	wantNoLeaks(t)
	rights := func() []byte {
		fd, err := unix.MemfdCreate("passed", 0)
		noErr(t, err)
		return unix.UnixRights(fd)
	}
	oob := rights()
	wantErr(t, errOf(rightsOf(oob[:unix.SizeofCmsghdr])), "invalid argument")
	files, err := rightsOf(oob)
	noErr(t, err)
	defer closeAll(files)
	flags, err := unix.FcntlInt(files[0].Fd(), unix.F_GETFD, 0)
	noErr(t, err)
	wantEqual(t, "flags", flags, unix.FD_CLOEXEC)
	wantErr(t, errOf(rightsOf(append(rights(), unix.UnixCredentials(new(unix.Ucred))...))), "invalid argument")
}

func TestAFailureIsReportedIfTheServerExitsWithAnUnreadRequest(t *testing.T) {
	ours, file, err := pair()
	noErr(t, err)
	theirs, err := wireOf(file)
	noErr(t, err)
	noErr(t, file.Close())
	noErr(t, ours.send(message{Kind: kindAlive, Seq: 1}))
	noErr(t, theirs.send(message{Kind: kindFailed, Text: "the disk is full"}))
	theirs.close()

	var reported string
	s := attach(Config{Events: Events{Failed: func(text string) { reported = text }}}, ours)
	s.wg.Wait()
	if reported != "the disk is full" {
		t.Errorf("the daemon received the failure %q", reported)
	}
}

// The server in this test never notices that its control socket is closed.
func TestAKilledEmbeddedServerReceivesNothingMore(t *testing.T) {
	ours, theirs, err := pair()
	noErr(t, err)
	defer theirs.Close()
	s := attach(Config{}, ours)
	s.embedded = &host{ctx: t.Context()}
	given, peer := memPipe()
	defer peer.Close()
	noErr(t, s.Give(Conn{Incoming: true}, given))

	s.Kill()
	s.wg.Wait()
	_, _ = peer.Write([]byte("x")) // it may notice the close
	if n, _ := given.Read(make([]byte, 1)); n != 0 {
		t.Error("the server received data that was sent after the kill")
	}
}
