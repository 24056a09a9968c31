package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// A member renews its certificate by itself when two thirds of its life are over, or when an operator wants it. A node that holds the authority
// signs for itself; the others, witnesses among them, ask such a node on a channel of its own, and are who their present certificate says. Open
// connections and the keys of datagrams stay as they are.
//
// The time is that of most members' clocks: one clock that is wrong by years can neither use up a certificate nor make one that nobody accepts.

const (
	certEvery   = 10 * time.Second // how often a member looks at its certificate
	renewTime   = 5 * time.Second  // for one question for a new one, and for its answer
	renewAnswer = 16 << 10         // bytes; a request and a certificate have less than 1 KiB
	clocksAgree = 30 * time.Minute // certificates begin an hour before they are made
)

// renewal is both the request and the answer.
type renewal struct {
	Request []byte `json:"request,omitempty"` // PKCS #10, DER
	Cert    []byte `json:"cert,omitempty"`    // DER
	Error   string `json:"error,omitempty"`
}

// keepCert renews this member's certificate when it is time, and sees to it that the log names the newest one.
func (m *Member) keepCert(ctx context.Context) error {
	t := rt.NewTicker(certEvery)
	defer t.Stop()
	said := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Next()
		}
		why := ""
		if err := m.lookAtCert(ctx); err != nil && ctx.Err() == nil {
			why = err.Error()
		}
		if why != said && why != "" {
			m.log.Warn("cannot renew the certificate; retrying", "ends", m.identity.Load().Cert.NotAfter, "err", why)
		}
		said = why
	}
}

func (m *Member) lookAtCert(ctx context.Context) error {
	var me state.Member
	joined := false
	if err := m.On(func(c *decide.Core) {
		if p := c.State().MemberByID(m.id); p != nil && c.Joined() {
			me, joined = *p, !p.Removed
		}
	}); err != nil || !joined {
		return err
	}
	cert := m.identity.Load().Cert
	now, agreed := m.AgreedTime()
	wanted := me.Renew != "" && me.Renew == pki.Serial(cert)
	if agreed && (wanted || !now.Before(pki.RenewAt(cert)) || now.Before(cert.NotBefore)) {
		if err := m.renewCert(ctx, now); err != nil {
			return err
		}
		cert = m.identity.Load().Cert
	}
	if me.Serial == pki.Serial(cert) && me.CertEnd == state.Millis(cert.NotAfter) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	o, err := m.Commit(ctx, &state.Command{Who: "policy", MemberSet: &state.MemberSet{Name: me.Name, Serial: pki.Serial(cert), CertEnd: state.Millis(cert.NotAfter)}})
	return errors.Join(err, o.Err())
}

// renewCert gets a new certificate for a new key, makes it durable, and uses it for all further connections.
func (m *Member) renewCert(ctx context.Context, now time.Time) error {
	old, key := m.identity.Load(), pki.NewKey()
	request, err := pki.NewRequest(key, old.Subject)
	if err != nil {
		return err
	}
	der, err := m.sign(request, old.Subject, now)
	if errors.Is(err, errCannotSign) {
		der, err = m.askForCert(ctx, request)
	}
	if err != nil {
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
	if next.Subject != old.Subject {
		return fmt.Errorf("the new certificate is for %v instead of %v", next.Subject.URI(), old.Subject.URI())
	}
	if err := next.Replace(m.cfg.Dir.Path); err != nil {
		return err
	}
	m.identity.Store(next)
	m.mesh.Renew(next.TLS())
	m.log.Info("the certificate was renewed", "until", cert.NotAfter)
	return nil
}

var errCannotSign = errors.New("this member does not have the cluster's CA key")

// sign makes a certificate of a request, if this member can.
func (m *Member) sign(request []byte, s pki.Subject, now time.Time) ([]byte, error) {
	if m.cfg.Dir.CA == nil {
		return nil, errCannotSign
	}
	cert, err := m.cfg.Dir.CA.Sign(request, s, now)
	if err != nil {
		return nil, err
	}
	return cert.Raw, nil
}

// askForCert asks one node after the other.
func (m *Member) askForCert(ctx context.Context, request []byte) ([]byte, error) {
	var nodes []state.Member
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if p := &c.State().Members[i]; !p.Removed && p.Role == cluster.RoleNode && p.ID != m.id && c.Alive(p.No) {
				nodes = append(nodes, *p)
			}
		}
	})
	errs := []error{errors.New("no reachable node could sign a new certificate")}
	for i := range nodes {
		der, err := m.askOne(ctx, nodes[i].ID, request)
		if err == nil {
			return der, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", nodes[i].Name, err))
	}
	return nil, errors.Join(errs...)
}

func (m *Member) askOne(ctx context.Context, node cluster.NodeID, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	c, err := m.mesh.Dial(ctx, node, link.Renew)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(renewTime))
	var a renewal
	if err := json.NewEncoder(c).Encode(renewal{Request: request}); err != nil {
		return nil, err
	}
	if err := json.NewDecoder(io.LimitReader(c, renewAnswer)).Decode(&a); err != nil {
		return nil, err
	}
	if a.Error != "" {
		return nil, errors.New(a.Error)
	}
	return a.Cert, nil
}

// serveRenewals signs for members that cannot, while this one holds the authority.
func (m *Member) serveRenewals(ctx context.Context) error {
	if m.cfg.Dir.CA == nil {
		return nil
	}
	l := m.mesh.Listener(link.Renew, nil) // any member that the log names
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("cannot accept certificate requests: %w", err)
		}
		wg.Go(func() {
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(renewTime))
			a := m.answerRenewal(c)
			_ = json.NewEncoder(c).Encode(a) // who asked is gone otherwise, and asks again
		})
	}
}

func (m *Member) answerRenewal(c net.Conn) renewal {
	var r renewal
	p, ok := link.PeerOf(c)
	err := json.NewDecoder(io.LimitReader(c, renewAnswer)).Decode(&r)
	now, unsure := m.mostClocks()
	switch {
	case !ok:
		return renewal{Error: "the peer is not authenticated"}
	case err != nil:
		return renewal{Error: "cannot read the request: " + err.Error()}
	case unsure != nil:
		return renewal{Error: unsure.Error()}
	}
	der, err := m.sign(r.Request, pki.Subject{ClusterID: m.ident.ClusterID, Role: p.Role, Name: p.Name, ID: p.ID}, now)
	if err != nil {
		return renewal{Error: err.Error()}
	}
	return renewal{Cert: der}
}

var errClocksDiffer = errors.New("the members' clocks do not agree; see the `clock` alarm")

// AgreedTime is the time by which the clocks of most members go; false: there is no majority that agrees, or too few are heard to tell.
func (m *Member) AgreedTime() (time.Time, bool) {
	now, err := m.mostClocks()
	return now, err == nil
}

// mostClocks is AgreedTime with the reason why there is none: FewClocks or errClocksDiffer.
func (m *Member) mostClocks() (time.Time, error) {
	members := 0
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if !c.State().Members[i].Removed {
				members++
			}
		}
	})
	var off []time.Duration
	for _, h := range m.Health() {
		if h.Known && h.Alive {
			off = append(off, h.ClockOffset)
		}
	}
	d, err := agreedOffset(off, members)
	return m.cfg.Wall().Add(d), err
}

// agreedOffset is by how much most clocks are ahead of the own one, whose offset of 0 is among them.
func agreedOffset(offsets []time.Duration, members int) (time.Duration, error) {
	offsets = slices.Clone(offsets)
	slices.Sort(offsets)
	first, most := 0, 0
	for i := range offsets {
		n := 0
		for i+n < len(offsets) && offsets[i+n]-offsets[i] <= clocksAgree {
			n++
		}
		if n > most {
			first, most = i, n
		}
	}
	switch {
	case members > 0 && 2*most > members:
		return offsets[first+most/2], nil
	case members == 0 || len(offsets) < members:
		return 0, membership.FewClocks{Told: len(offsets), Members: members}
	}
	return 0, errClocksDiffer
}
