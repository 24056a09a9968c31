package memory

import (
	"fmt"

	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/wire"
)

// openMailbox gives the application a mailbox for this connection.
func (c *session) openMailbox(m *wire.App) error {
	if _, ok := c.conn.(*socket.Eager); !ok || c.box != nil {
		return refuse(wire.Invalid, "service %s: this connection already has a mailbox, or cannot have one", c.s.cfg.Service)
	}
	f, err := memfd("mailbox", socket.MailboxSize)
	if err != nil {
		return err
	}
	defer f.Close()
	box, err := socket.MapMailbox(int(f.Fd()))
	if err != nil {
		return fmt.Errorf("cannot map a mailbox: %w", err)
	}
	c.wmu.Lock()
	c.box = box
	c.wmu.Unlock()
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID}, f)
	return nil
}

func (c *session) closeMailbox() {
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.box != nil {
		c.box.Unmap()
		c.box = nil
	}
}

// next reads the next request. One in the mailbox was sent before any that is waiting on the socket.
func (c *session) next(buf, oob []byte) (n, oobn, flags int, err error) {
	if c.box == nil {
		return c.conn.ReadMsg(buf, oob)
	}
	conn := c.conn.(*socket.Eager).Conn
	if c.poller.Due() {
		c.box.Listen()
		tries := 0
		c.poller.Until(func() bool {
			tries++
			return c.box.Posted() || (!c.byMailbox || tries%socket.RarelyEvery == 0) && conn.Readable()
		})
		n := c.box.Collect(buf)
		if c.byMailbox = n > 0; c.byMailbox {
			return n, 0, 0, nil
		}
	}
	return conn.ReadMsg(buf, oob)
}

// respond sends the response to a checkpoint or log record.
func (c *session) respond(m *wire.App) {
	c.wmu.Lock()
	done := c.box != nil && m.Status == wire.OK && c.box.Respond(m.ID, m.Value)
	c.wmu.Unlock()
	if !done {
		c.send(m)
	}
}
