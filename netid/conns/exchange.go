package conns

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

// Exchange lets clients hear of a takeover at once: it tells the other nodes of a service which connections its clients have here, and the clients when this node has
// taken over. Nothing decides by it.
type Exchange struct {
	cfg  ExchangeConfig
	book Book
	told atomic.Uint64
	poke chan struct{} // a tenure has begun
	wg   sync.WaitGroup

	passed uint64 // packets of open services up to the last look

	mu    sync.Mutex
	held  map[cluster.ServiceNo]Served // what this node serves; replaced, never changed
	peers map[cluster.NodeID]chan struct{}
}

// ExchangeConfig is what an Exchange needs of its node.
type ExchangeConfig struct {
	Log     *slog.Logger
	Listen  func() net.Listener                                     // accepts what other nodes tell
	Dial    func(context.Context, cluster.NodeID) (net.Conn, error) // to tell one of them
	Peers   func() []Peer                                           // the other nodes
	Serving func() (here []Served, any bool)                        // the services whose addresses are here; any: one is active here, and its addresses may come in a moment
	Passed  func() uint64                                           // packets that have come through the gate so far; 0: nobody counts them
}

// Peer is another node.
type Peer struct {
	ID   cluster.NodeID
	Name string
}

// Served is a service whose addresses are here, and the nodes that may take it over.
type Served struct {
	Held
	Addresses []netip.Addr
	Nodes     []string
}

// NewExchange makes one. Run runs it.
func NewExchange(cfg ExchangeConfig) *Exchange {
	return &Exchange{cfg: cfg, poke: make(chan struct{}, 1), peers: map[cluster.NodeID]chan struct{}{}}
}

const (
	// The active lists its connections once a second, or so rarely that it takes a third of a percent of a processor.
	lookEvery = time.Second
	lookShare = 300
	// At the start of a tenure, the clients have yet to reconnect, and need the CPUs for that.
	firstLookAfter = 100 * time.Millisecond
	// A node that does not take news within tellWait is tried again after tellAgain.
	tellWait  = 3 * time.Second
	tellAgain = 5 * time.Second
)

// Run follows the connections here and hears of those elsewhere until ctx ends.
func (c *Exchange) Run(ctx context.Context) error {
	defer c.wg.Wait()
	l := c.cfg.Listen()
	defer l.Close()
	c.wg.Go(func() { c.hear(ctx, l) })
	var next <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.poke:
			time.Sleep(firstLookAfter)
		case <-next:
		}
		next = nil // a node that serves nothing does not wake up for this
		if took, follow := worked(func() bool { return c.look(ctx) }); follow {
			next = time.After(max(lookEvery, lookShare*took))
		}
	}
}

// worked runs f and tells how much of a processor it took.
func worked(f func() bool) (time.Duration, bool) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var from, to unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from) // fails only for a clock that the kernel does not know
	result := f()
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &to)
	return time.Duration(to.Nano() - from.Nano()), result
}

// look asks the kernel for the connections of the services that answer here, and has the other nodes told. It says whether there is one to follow.
func (c *Exchange) look(ctx context.Context) (follow bool) {
	here, follow := c.cfg.Serving()
	now := map[cluster.ServiceNo]Served{}
	var addrs []netip.Addr
	for _, v := range here {
		now[v.Service], addrs = v, append(addrs, v.Addresses...)
	}
	if !c.news(now) {
		return follow
	}
	all, err := List(addrs)
	if err != nil {
		c.cfg.Log.Warn("cannot share the list of client connections with the other nodes", "err", err)
		c.passed = 0
		return follow
	}
	changed := len(now) != len(c.held)
	for no, v := range now {
		v.Conns = all.On(v.Addresses)
		v.Conns = v.Conns[:min(len(v.Conns), Most)]
		if old, ok := c.held[no]; !ok || old.Epoch != v.Epoch || !slices.Equal(old.Conns, v.Conns) || !slices.Equal(old.Nodes, v.Nodes) {
			changed = true
			c.book.Own(v.Held)
		}
		now[no] = v
	}
	if changed {
		c.publish(ctx, now)
	}
	return follow
}

// news says whether the connections may be others than at the last look: a VIP through which nothing has passed has those that it had. The eBPF forms of the gate
// count that, and asking them takes microseconds where the kernel's table of connections takes milliseconds.
func (c *Exchange) news(now map[cluster.ServiceNo]Served) bool {
	passed := c.cfg.Passed()
	same := passed != 0 && passed == c.passed || len(now) == 0
	c.passed = passed
	return !same || !maps.EqualFunc(now, c.held, func(a, b Served) bool { return a.Epoch == b.Epoch && slices.Equal(a.Nodes, b.Nodes) })
}

// publish wakes up those who tell, and has one for each node that is to know.
func (c *Exchange) publish(ctx context.Context, now map[cluster.ServiceNo]Served) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = now
	for _, p := range c.cfg.Peers() {
		if len(c.heldFor(p.Name)) == 0 && c.peers[p.ID] == nil {
			continue
		}
		news := c.peers[p.ID]
		if news == nil {
			news = make(chan struct{}, 1)
			c.peers[p.ID] = news
			c.wg.Go(func() { c.tell(ctx, p, news) })
		}
		select {
		case news <- struct{}{}:
		default:
		}
	}
}

// heldFor is what a node is to know. mu is held.
func (c *Exchange) heldFor(name string) map[cluster.ServiceNo]Held {
	out := map[cluster.ServiceNo]Held{}
	for no, v := range c.held {
		if slices.Contains(v.Nodes, name) {
			out[no] = v.Held
		}
	}
	return out
}

// tell keeps one node informed as long as there is anything to tell.
func (c *Exchange) tell(ctx context.Context, p Peer, news <-chan struct{}) {
	for {
		err := c.converse(ctx, p, news)
		if err == nil {
			return
		}
		c.cfg.Log.Debug("cannot send the list of client connections", "member", p.Name, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(tellAgain):
		}
	}
}

// next is what a node is to know now; false: nothing any more, and its teller ends.
func (c *Exchange) next(p Peer) (map[cluster.ServiceNo]Held, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.heldFor(p.Name)
	if len(now) == 0 {
		delete(c.peers, p.ID)
	}
	return now, len(now) > 0
}

// converse tells one node on one connection, first everything, then what changes.
func (c *Exchange) converse(ctx context.Context, p Peer, news <-chan struct{}) error {
	if _, ok := c.next(p); !ok {
		return nil
	}
	dialling, cancel := context.WithTimeout(ctx, tellWait)
	conn, err := c.cfg.Dial(dialling, p.ID)
	cancel()
	if err != nil {
		return err
	}
	gone := make(chan error, 1)
	go func() {
		_, err := conn.Read(make([]byte, 1)) // nothing comes: it ends with the connection
		gone <- err
	}()
	defer func() { conn.Close(); <-gone }()
	var told map[cluster.ServiceNo]Held
	for {
		now, ok := c.next(p)
		if !ok {
			return nil
		}
		if err := conn.SetWriteDeadline(time.Now().Add(tellWait)); err != nil {
			return err
		}
		if err := Tell(conn, told, now); err != nil {
			return err
		}
		told = now
		select {
		case <-ctx.Done():
			return nil
		case err := <-gone:
			gone <- err
			return fmt.Errorf("connection closed by the peer: %w", err)
		case <-news:
		}
	}
}

// hear takes what the actives of other services tell.
func (c *Exchange) hear(ctx context.Context, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c.wg.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			from := bufio.NewReader(conn)
			for {
				u, err := Read(from)
				if err == nil {
					err = c.book.Apply(u)
				}
				if err != nil {
					c.cfg.Log.Debug("cannot receive the list of client connections", "err", err)
					return
				}
			}
		})
	}
}

// TellClients tells the clients of the previous tenure, whose connections are known, that these are gone, and says how many were told. The gate must be open, and the
// addresses here and announced.
func (c *Exchange) TellClients(ctx context.Context, known Set, addrs []netip.Addr, told func(int)) error {
	return Tickle(ctx, known, func(n int) {
		// One that has moved here alive takes no harm, but is not gone.
		if here, err := List(addrs); err == nil {
			n = min(n, len(known.Without(here)))
		}
		if n > 0 {
			c.told.Add(uint64(n))
			told(n)
		}
	})
}

// LookSoon reports that a tenure has begun, so that its connections are listed shortly.
func (c *Exchange) LookSoon() {
	select {
	case c.poke <- struct{}{}:
	default:
	}
}

// Known are the connections of a service on these addresses: those of the previous tenure until Serving tells of the next one.
func (c *Exchange) Known(no cluster.ServiceNo, addrs []netip.Addr) Set {
	return c.book.Known(no).On(addrs)
}

// Told counts the clients that were told.
func (c *Exchange) Told() uint64 { return c.told.Load() }

// Count is how many connections of a service are known.
func (c *Exchange) Count(no cluster.ServiceNo) int { return c.book.Count(no) }

// Forget forgets the connections of services that this node is no longer to have.
func (c *Exchange) Forget(keep func(cluster.ServiceNo) bool) { c.book.Forget(keep) }
