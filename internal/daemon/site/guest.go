package site

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Config is what a guest gets from the node that it is.
type Config struct {
	Dir     string // of everything that this node knows of the host: keys, and what it was told last
	Version string
	Log     *slog.Logger
	Now     func() time.Time // the wall clock, by which certificates are renewed

	changed   func()                           // there is news from the host
	applied   *atomic.Pointer[logMark]         // the newest entry of the own site's log
	own       func() []string                  // where this node is reached
	callsFrom func(site, node string) []string // Host.toldBy
}

// ident is what a guest remembers of itself.
type ident struct {
	ClusterID string              `json:"cluster_id"`
	Cluster   string              `json:"cluster"`
	Site      string              `json:"site"`
	Name      string              `json:"name"`   // of this node there
	Inc       cluster.Incarnation `json:"inc"`    // starts of this node as a guest
	Mutual    bool                `json:"mutual"` // the own cluster has had a guest from there
}

const (
	identFile = "guest.json"
	toldFile  = "told.json"
)

// Guest is this node as a guest of one cluster.
type Guest struct {
	cfg Config
	log *slog.Logger

	mu    sync.Mutex
	id    ident
	told  *Told
	cert  *pki.Identity
	lines map[string]*hostLine // by the host's node
	heard time.Time            // when the host said something last
	why   string               // why the last connection failed
	out   bool                 // the host says that it is no guest
	news  chan struct{}        // told has changed

	worked map[string]string // by the host's node: the address of the last connection

	rollback  rollback
	distrusts map[string][]string // Told.RolledBack, by the host's node
}

// create keeps what has come of joining a cluster. It starts nothing.
func create(dir string, id *pki.Identity, h *member.Hosted) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("cannot create the state directory for the remote site: %w", err)
	}
	if err := id.Save(dir); err != nil {
		return err
	}
	if err := write(filepath.Join(dir, toldFile), Told{Cluster: h.Cluster, Site: h.Site, Nodes: h.Nodes}); err != nil {
		return err
	}
	return write(filepath.Join(dir, identFile), ident{ClusterID: id.Subject.ClusterID, Cluster: h.Cluster, Site: h.Site, Name: id.Subject.Name})
}

func write(file string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return smallfile.Update(file, b)
}

func read(file string, into any) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// Open reads what a guest remembers, and counts one more start.
func Open(cfg Config) (*Guest, error) {
	g := &Guest{cfg: cfg, log: cfg.Log, why: "no connection has been established yet", told: new(Told), lines: map[string]*hostLine{}, news: make(chan struct{}, 1)}
	err := errors.Join(read(filepath.Join(cfg.Dir, identFile), &g.id), read(filepath.Join(cfg.Dir, toldFile), g.told), g.loadRollback())
	if err != nil {
		return nil, fmt.Errorf("cannot read the stored state of the remote site: %w; remove %s and join that site again", err, cfg.Dir)
	}
	if g.cert, err = pki.LoadIdentity(cfg.Dir); err != nil {
		return nil, err
	}
	g.id.Inc = g.run() + 1
	if err := write(filepath.Join(cfg.Dir, identFile), g.id); err != nil {
		return nil, err
	}
	g.told.Self.Inc = g.id.Inc
	return g, nil
}

// lastTold is the newest word of the host. Nobody changes it.
func (g *Guest) lastTold() *Told {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.told
}

func (g *Guest) ownLog() logMark {
	if g.cfg.applied == nil {
		return logMark{}
	}
	return *g.cfg.applied.Load()
}

// Run follows the host until ctx ends.
func (g *Guest) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { g.keepCertificate(ctx) })
	called := map[string]bool{}
	for kept := g.lastTold(); ; {
		told := g.lastTold()
		for _, n := range told.Nodes {
			if !called[n.Name] {
				called[n.Name] = true
				wg.Go(func() { g.keepLine(ctx, n.Name) })
			}
		}
		if told != kept {
			if err := write(filepath.Join(g.cfg.Dir, toldFile), told); err != nil {
				g.log.Warn("cannot store the state received from the other site", "site", g.id.Site, "err", err)
			}
			kept = told
		}
		select {
		case <-ctx.Done():
			return
		case <-g.news:
		}
	}
}

// pause waits for a time; false: ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// keepLine stays connected to one node of the host.
func (g *Guest) keepLine(ctx context.Context, node string) {
	for wait := time.Duration(0); pause(ctx, wait); wait = aliveEvery {
		addrs := g.addrsOf(node)
		if len(addrs) == 0 { // it has left, and may be replaced under its name
			continue
		}
		err := g.listen(ctx, node, addrs)
		var refused *link.RefusedError
		g.mu.Lock()
		was := g.lines[node] != nil
		delete(g.lines, node)
		g.why = strings.ReplaceAll(err.Error(), "\n", ": ")
		g.out = len(g.lines) == 0 && (g.out || errors.As(err, &refused) && refused.Code == "not-allowed")
		g.mu.Unlock()
		if was && ctx.Err() == nil {
			g.log.Info("a node at the other site is unreachable", "site", g.id.Site, "peer", node, "why", err)
			g.cfg.changed()
		}
	}
}

// listen is one connection to a node of the host. It returns why that ended.
func (g *Guest) listen(ctx context.Context, node string, addrs []netip.AddrPort) error {
	c, err := g.dial(ctx, addrs)
	if err != nil {
		return err
	}
	g.connectedAt(node, c.RemoteAddr())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { c.Close() })
	l := &hostLine{over: ctx.Done(), out: make(chan question), waiting: map[uint64]chan answer{}}
	go func() {
		defer cancel()
		l.speak(c, question{Inc: g.run(), Version: g.cfg.Version, Level: state.FeatureLevel, Log: g.ownLog(), Addrs: g.ownAddrs()})
	}()
	for {
		var a answer
		if err := receive(c, &a); err != nil {
			return err
		}
		if a.ID == 0 && a.Error != "" {
			return errors.Join(errors.New(a.Error), g.skipRunsUpTo(a.Admitted))
		}
		if g.hear(node, l, a.Told) {
			g.cfg.changed()
		}
		l.deliver(a)
	}
}

// keepCertificate asks for a new certificate in time.
func (g *Guest) keepCertificate(ctx context.Context) {
	for pause(ctx, time.Minute) {
		if g.cfg.Now().Before(pki.RenewAt(g.identity().Cert)) {
			continue
		}
		if err := g.renew(ctx); err != nil {
			g.log.Warn("cannot renew the certificate for the other site; retrying in one minute", "site", g.id.Site, "err", err)
		}
	}
}

func (g *Guest) identity() *pki.Identity {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cert
}

func (g *Guest) renew(ctx context.Context) error {
	old, key := g.identity(), pki.NewKey()
	request, err := pki.NewRequest(key, old.Subject)
	if err != nil {
		return err
	}
	nodes := g.state().Connected
	if len(nodes) == 0 {
		return ErrUnreached
	}
	var der []byte
	if err := g.call(ctx, nodes[rand.N(len(nodes))], callRenew, request, &der); err != nil {
		return err
	}
	cert, err := pki.ParseCert(der)
	if err != nil {
		return err
	}
	next, err := pki.NewIdentity(cert, key, slices.Clone(old.CAs))
	if err != nil {
		return err
	}
	if err := next.Replace(g.cfg.Dir); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cert = next
	return nil
}

func (g *Guest) dial(ctx context.Context, addrs []netip.AddrPort) (net.Conn, error) {
	id := g.identity()
	v := pki.Verifier{ClusterID: id.Subject.ClusterID, Roots: id.CAs, Now: g.cfg.Now, Known: func(s pki.Subject) string { return g.serialOf(s.ID) }}
	return link.Outsider{ClusterID: id.Subject.ClusterID, Certificate: id.TLS(), Verify: func(chain []*x509.Certificate) error {
		_, err := v.Verify(chain, cluster.RoleNode)
		return err
	}}.Dial(ctx, addrs, link.Site)
}

// serialOf is that of the newest certificate of a node, as far as this guest was told.
func (g *Guest) serialOf(id cluster.NodeID) string {
	for _, c := range g.lastTold().Copies {
		for _, p := range c.Facts.Peers {
			if p.ID == id {
				return p.Serial
			}
		}
	}
	return ""
}

// hear notes a message from a node of the host, and says whether it brought news.
func (g *Guest) hear(node string, l *hostLine, t *Told) (news bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	news = g.lines[node] != l
	g.lines[node], g.heard, g.out = l, time.Now(), false
	if t == nil {
		return news
	}
	if g.distrusts == nil {
		g.distrusts = map[string][]string{}
	}
	g.distrusts[node], t.RolledBack, t.Self.Inc = t.RolledBack, nil, g.runLocked()
	g.checkLogLocked(t.mark())
	if t.Index < g.told.Index || reflect.DeepEqual(t, g.told) {
		return news
	}
	g.setToldLocked(t)
	return true
}

func (g *Guest) setToldLocked(t *Told) {
	g.told = t
	select {
	case g.news <- struct{}{}:
	default:
	}
}
