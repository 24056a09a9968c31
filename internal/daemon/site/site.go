// Package site links the clusters of two places. Each node of one cluster is a guest of the other:
// it has a certificate from there and no vote (see state.Guest).
//
// A guest keeps one connection to every node of its host. Over it the host tells what its log says
// of the services that the two sites share, as soon as the log says it. The guest also puts
// questions over it (Sites.Call). A slow or absent guest costs its host nothing, and a cluster
// without guests does no work here.
//
// The link decides nothing. Which site may serve is the matter of cluster/ticket.
package site

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Told is what a guest knows of its host.
type Told struct {
	Cluster string      `json:"cluster"`
	Site    string      `json:"site"`
	Index   uint64      `json:"index"`              // of the host's log: of two nodes' words the later one counts
	LogTime int64       `json:"log_time,omitempty"` // of the entry at Index: see logMark
	Self    cluster.Run `json:"self"`
	Nodes   []Node      `json:"nodes"`
	Copies  []Copy      `json:"copies"` // that this guest is to hold
	Blocks  []Block     `json:"blocks"` // of all services that the two sites share
	Spec    uint64      `json:"spec"`   // the version of the host's spec

	// Unshared are the host's other services, deleted ones too. Only these are deleted at the guest's
	// site: a host that was built anew knows nothing of the services whose last copies are there.
	Unshared []string `json:"unshared"`

	// RolledBack are the services that this node of the host protects from a rollback of the guest's site.
	RolledBack []string `json:"rolled_back,omitempty"`
}

// Block is that of one shared service; nil: there is none.
func (t *Told) Block(service string) *Block {
	for i := range t.Blocks {
		if t.Blocks[i].Service == service {
			return &t.Blocks[i]
		}
	}
	return nil
}

// Node is a node of the host.
type Node = member.HostNode

// Block is a shared service's part of the host's spec.
type Block struct {
	Service string `json:"service"`
	Text    string `json:"text"`
	Held    bool   `json:"held"` // the host holds the service, so this text is the one that counts
	Term    uint64 `json:"term"`
}

// Copy is one service of which a guest holds the data.
type Copy struct {
	Service string            `json:"service"`
	No      cluster.ServiceNo `json:"no"`
	Facts   cluster.Facts     `json:"facts"`
}

// question is what a guest says, first of all who it is.
type question struct {
	Inc     cluster.Incarnation `json:"inc,omitempty"`
	Version string              `json:"version,omitempty"`
	Level   uint64              `json:"level,omitempty"`
	Log     logMark             `json:"log,omitzero"`    // the newest entry of its own site's log
	Addrs   []string            `json:"addrs,omitempty"` // where the guest itself is reached: see addresses.go

	ID     uint64          `json:"id,omitempty"` // of a call
	Kind   string          `json:"kind,omitempty"`
	Body   json.RawMessage `json:"body,omitempty"`
	Within time.Duration   `json:"within,omitempty"` // how long the caller waits
}

// answer is what a guest hears. An empty one says that the host lives.
type answer struct {
	Told  *Told           `json:"told,omitempty"`
	ID    uint64          `json:"id,omitempty"` // of the call that it answers
	Body  json.RawMessage `json:"body,omitempty"`
	Error string          `json:"error,omitempty"`
	Do    string          `json:"do,omitempty"` // the error is a Refused

	Admitted cluster.Incarnation `json:"admitted,omitempty"` // with Error, to a guest that was rolled back: its newest run
}

const (
	aliveEvery = time.Second      // each side speaks at least so often
	deadAfter  = 10 * time.Second // a connection without a word for so long is dead
	maxMessage = 8 << 20
)

// send writes v with its length, in one write: several goroutines may send at once.
func send(c net.Conn, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > maxMessage {
		return fmt.Errorf("the message is too large to send (%d bytes, limit %d)", len(b), maxMessage)
	}
	_ = c.SetWriteDeadline(time.Now().Add(deadAfter)) // fails only on a connection that is gone
	_, err = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

// receive reads what send wrote.
func receive(c net.Conn, into any) error {
	_ = c.SetReadDeadline(time.Now().Add(deadAfter))
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxMessage {
		return fmt.Errorf("the received message is too large (%d bytes, limit %d)", n, maxMessage)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(c, b); err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}
