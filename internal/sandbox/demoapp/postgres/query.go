package postgres

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// Exec runs one statement as user postgres on a server that trusts the client. It is much cheaper than starting psql.
func Exec(server, statement string, timeout time.Duration) error {
	c, err := net.DialTimeout("tcp", server, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(timeout)) // fails only on a closed connection
	replies := bufio.NewReader(c)
	for _, m := range [][2]string{{"", "\x00\x03\x00\x00user\x00postgres\x00\x00"}, {"Q", statement + "\x00"}} {
		if _, err := c.Write(append(binary.BigEndian.AppendUint32([]byte(m[0]), uint32(4+len(m[1]))), m[1]...)); err != nil {
			return err
		}
		if err := awaitReady(replies); err != nil {
			return err
		}
	}
	_, err = c.Write([]byte("X\x00\x00\x00\x04"))
	return err
}

// awaitReady reads messages until ReadyForQuery or an error.
func awaitReady(r io.Reader) error {
	for {
		var head [5]byte
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		body, err := io.ReadAll(io.LimitReader(r, min(int64(binary.BigEndian.Uint32(head[1:]))-4, 1<<20)))
		switch {
		case err != nil:
			return err
		case head[0] == 'E':
			return fmt.Errorf("PostgreSQL reports: %s", bytes.ReplaceAll(body, []byte{0}, []byte{' '}))
		case head[0] == 'Z':
			return nil
		}
	}
}
