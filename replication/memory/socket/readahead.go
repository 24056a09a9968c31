package socket

// readAheadMost is how many bytes are received at once. They fit into the CPU's second-level cache.
const readAheadMost = 128 << 10

// readAhead holds what was received and not yet read. It belongs to the reader.
type readAhead struct {
	expected int
	buf      []byte
	unread   []byte
}

// Expect announces that about so many bytes will be read next, so that they are received with few system calls. TLS asks for one record at a time.
// A reader that uses it must use only Read, because Readable and ReadMsg do not see what was received ahead.
func (e *Eager) Expect(bytes int) { e.in.expected = bytes }

// Read reads as Conn does.
func (e *Eager) Read(b []byte) (int, error) {
	in := &e.in
	if len(in.unread) == 0 {
		if in.expected <= len(b) || len(b) == 0 {
			in.expected = 0
			return e.receive(b)
		}
		if in.buf == nil {
			in.buf = make([]byte, readAheadMost)
		}
		n, err := e.receive(in.buf)
		if n == 0 {
			return 0, err
		}
		in.unread = in.buf[:n]
	}
	n := copy(b, in.unread)
	in.unread, in.expected = in.unread[n:], in.expected-n
	return n, nil
}
