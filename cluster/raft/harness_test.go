package raft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/internal/test/faketime"
	"github.com/hanode/hanode/internal/test/nstest"
)

// network joins members of one test in memory. A cut is silent: what is written disappears, dials time out, and
// a connection that lost something stays dead, as a TCP connection with a hole in it would.
type network struct {
	mu    sync.Mutex
	addrs map[string]*stream
	cuts  map[[2]string]bool
	late  sync.Map // member: the time.Duration that each of its writes takes to leave
}

func newNetwork() *network {
	return &network{addrs: map[string]*stream{}, cuts: map[[2]string]bool{}}
}

func (n *network) cut(a, b string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]string{a, b}], n.cuts[[2]string{b, a}] = on, on
}

func (n *network) isolate(a string, others ...string) {
	for _, b := range others {
		n.cut(a, b, true)
	}
}

func (n *network) isCut(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts[[2]string{a, b}]
}

type stream struct {
	net      *network
	self     string
	kind     string
	incoming chan net.Conn
	open     context.Context
	shut     context.CancelFunc
}

func (n *network) listen(t testing.TB, self, kind string) *stream {
	s := &stream{net: n, self: self, kind: kind, incoming: make(chan net.Conn)}
	s.open, s.shut = context.WithCancel(context.Background())
	t.Cleanup(s.shut)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addrs[kind+self] = s
	return s
}

func (s *stream) Addr() net.Addr { return &net.UnixAddr{Name: s.self} }

func (s *stream) Close() error {
	s.shut()
	return nil
}

func (s *stream) Dial(to hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.dial(ctx, string(to))
}

func (s *stream) dial(ctx context.Context, to string) (net.Conn, error) {
	if s.net.isCut(s.self, to) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.net.mu.Lock()
	peer := s.net.addrs[s.kind+to]
	s.net.mu.Unlock()
	if peer == nil || peer.open.Err() != nil {
		return nil, syscall.ECONNREFUSED
	}
	near, far := linktest.Pipe()
	select {
	case peer.incoming <- &lossy{Conn: far, net: s.net, from: to, to: s.self}:
		return &lossy{Conn: near, net: s.net, from: s.self, to: to}, nil
	case <-peer.open.Done():
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.incoming:
		return c, nil
	case <-s.open.Done():
		return nil, net.ErrClosed
	}
}

type lossy struct {
	net.Conn
	net      *network
	from, to string
	dead     atomic.Bool
}

func (l *lossy) Write(b []byte) (int, error) {
	if d, ok := l.net.late.Load(l.from); ok {
		time.Sleep(d.(time.Duration))
	}
	if l.dead.Load() || l.net.isCut(l.from, l.to) {
		l.dead.Store(true)
		return len(b), nil
	}
	return l.Conn.Write(b)
}

// counter is a state machine that sums up numbers and remembers what it saw.
type counter struct {
	mu     sync.Mutex
	sum    uint64
	last   uint64
	voters []string
}

func (c *counter) Apply(index uint64, data []byte) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index <= c.last {
		panic(fmt.Sprintf("entry %d applied after %d", index, c.last))
	}
	c.last = index
	if len(data) == 8 {
		c.sum += binary.BigEndian.Uint64(data)
	}
	return c.sum
}

func (c *counter) Voters(index uint64, servers []hraft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.voters = nil
	for _, s := range servers {
		if s.Suffrage == hraft.Voter {
			c.voters = append(c.voters, string(s.ID))
		}
	}
}

func (c *counter) Snapshot() ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, c.sum), c.last), nil
}

func (c *counter) Restore(b []byte) error {
	if len(b) != 16 {
		return errors.New("bad snapshot")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sum, c.last = binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	return nil
}

func (c *counter) value() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum
}

func add(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// member is one group with its relay, running.
type member struct {
	*Group
	id     string
	cfg    Config
	fsm    *counter
	prop   *Proposer
	slow   atomic.Int64 // ns; a write ends when it has taken this long, or when the disk was made quick again
	alarms chan Alarm
	fatal  chan error
	stop   context.CancelFunc
	done   chan error
}

type cluster struct {
	t       testing.TB
	net     *network
	dirs    map[string]string
	members map[string]*member
	may     func(from, to string) error // whether a member takes commands from another; nil: it does
}

const testCluster = "c0ffee"

func newCluster(t testing.TB, ids ...string) *cluster {
	c := &cluster{t: t, net: newNetwork(), dirs: map[string]string{}, members: map[string]*member{}}
	for i, id := range ids {
		c.dirs[id] = nstest.MemoryDir(t)
		others := append(append([]string{}, ids[:i]...), ids[i+1:]...)
		if err := Bootstrap(c.dirs[id], testCluster, id, others...); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// start runs the member id over its directory.
func (c *cluster) start(id string, change ...func(*Config)) *member {
	c.t.Helper()
	if c.dirs[id] == "" {
		c.dirs[id] = nstest.MemoryDir(c.t)
	}
	m := &member{id: id, fsm: &counter{}, alarms: make(chan Alarm, 16), fatal: make(chan error, 1), done: make(chan error, 1)}
	m.cfg = Config{
		Dir: c.dirs[id], ClusterID: testCluster, ServerID: id, FSM: m.fsm, Ballast: -1,
		Stream:  c.net.listen(c.t, id, "raft/"),
		OnAlarm: func(a Alarm) { m.alarms <- a }, OnFatal: func(err error) { m.fatal <- err },
		Slow: func() time.Duration {
			for end := time.Now().Add(time.Duration(m.slow.Load())); time.Now().Before(end) && m.slow.Load() != 0; {
				time.Sleep(time.Millisecond)
			}
			return 0
		},
	}
	if before := c.members[id]; before != nil {
		m.cfg.Held = before.Held() // as whoever runs a Group does: so every test here shows that no honest member is taken for one that was set back
	}
	for _, f := range change {
		f(&m.cfg)
	}
	g, err := Open(m.cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	m.Group = g
	relayStream := c.net.listen(c.t, id, "relay/")
	relay := NewRelay(relayStream.dial, time.Second) // a silence of this length makes an outcome unknown
	m.prop = NewProposer(g, relay, func(v any) ([]byte, error) { return add(v.(uint64)), nil })
	ctx, cancel := context.WithCancel(context.Background())
	go func() { m.done <- g.Run(ctx) }()
	var wg sync.WaitGroup
	wg.Add(1)
	go func() {
		defer wg.Done()
		for {
			conn, err := relayStream.Accept()
			if err != nil {
				return
			}
			wg.Add(1)
			go func() {
				defer wg.Done()
				m.prop.ServeConnFor(ctx, conn, func([]byte) error {
					if c.may == nil {
						return nil
					}
					return c.may(conn.(*lossy).to, id)
				})
			}()
		}
	}()
	m.stop = sync.OnceFunc(func() {
		cancel()
		relay.Close()
		relayStream.Close()
		wg.Wait()
		select {
		case err := <-m.done:
			m.done <- err
		case <-time.After(30 * time.Second):
			c.t.Errorf("%s does not end", id)
		}
	})
	c.t.Cleanup(m.stop)
	c.members[id] = m
	return m
}

// within polls until ok, and fails the test after d.
func within(t testing.TB, d time.Duration, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(d); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", d, what)
		}
	}
}

// inFakeTime runs a test in a synctest bubble, which also fails if a goroutine is left behind.
func inFakeTime(t *testing.T, test func(*testing.T)) {
	faketime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // calls that are in flight time out
		test(t)
	})
}

// leader waits for one among the named members (all if none) that has committed something in its term.
func (c *cluster) leader(among ...string) *member {
	c.t.Helper()
	if len(among) == 0 {
		for id := range c.members {
			among = append(among, id)
		}
	}
	var found *member
	within(c.t, 30*time.Second, fmt.Sprintf("a leader among %v", among), func() bool {
		for _, id := range among {
			m := c.members[id]
			if _, mine, _ := m.Leader(); mine {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				if m.Barrier(ctx) == nil {
					found = m
					return true
				}
			}
		}
		return false
	})
	return found
}

// leads makes id the leader.
func (c *cluster) leads(id string) *member {
	c.t.Helper()
	within(c.t, 30*time.Second, id+" leads", func() bool {
		l := c.leader()
		if l.id == id {
			return true
		}
		l.TransferTo(short(c.t), id)
		return false
	})
	return c.members[id]
}

func short(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) three() (a, b, w *member) {
	return c.start("a-1"), c.start("b-2"), c.start("w-3")
}
