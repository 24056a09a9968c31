package data

import (
	"cmp"
	"context"
	"errors"
	"net"
	"reflect"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/replication/server"
)

// Sites is what this node knows of the other site: a *site.Sites.
type Sites interface {
	Source(service string) (cluster.Source, bool)
	Changed() <-chan struct{} // closed when Source may say something else
}

// farSide is what a Copy keeps about the other site, under Copy.mu.
type farSide struct {
	away        bool
	staleImages bool
	source      *cluster.Source // nil: the other site has said nothing of the service
	call        uint64          // id of the connection to its active; 0: there is none
	called      cluster.Run     // ... and that active
	unreached   string          // why the last call failed
	handOver    *handOver
}

func (s *farSide) noteFacts(f *decide.Facts) {
	s.staleImages = s.staleImages || f.Away && !s.away
	s.away = f.Away
	if h := s.handOver; h != nil && f.Holder.Member != 0 && f.Grant != h.grant {
		s.voidHandOver()
	}
}

// watchSource tells the volume server what the other site's log says, while the service is away.
func (v *Copy) watchSource(ctx context.Context) {
	for v.Sites != nil && ctx.Err() == nil {
		v.mu.Lock()
		away, stale, told := v.facts.Away, v.hasStaleImages(), v.told
		v.mu.Unlock()
		if stale {
			v.renew()
		}
		var changed <-chan struct{}
		var source *cluster.Source
		if away {
			changed = v.Sites.Changed()
			if s, ok := v.Sites.Source(v.Service); ok {
				source = &s
			}
		}
		v.setSource(source)
		select {
		case <-told:
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (v *Copy) setSource(s *cluster.Source) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if reflect.DeepEqual(s, v.far.source) {
		return
	}
	v.far.source = s
	if v.server != nil {
		v.server.SetFacts(v.wireFacts())
	}
}

// callHost connects to the active of the other site for the volume server, which does TLS on it.
func (v *Copy) callHost() {
	v.mu.Lock()
	defer v.mu.Unlock()
	srv, s := v.server, v.far.source
	if srv == nil || v.off || s == nil || v.far.call != 0 && v.far.called == s.Facts.Holder {
		return
	}
	v.nextID++
	id := v.nextID
	v.far.call, v.far.called = id, s.Facts.Holder
	v.dialing.Go(func() {
		c, err := dialAny(v.ctx, s.Addrs)
		if err == nil {
			err = srv.Give(server.Conn{ID: id, Peer: s.Facts.Holder.Member, ToHost: true}, c)
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.far.call != id {
			return
		}
		if v.far.unreached = ""; err != nil {
			v.far.call, v.far.unreached = 0, err.Error()
		}
	})
}

// dialAny connects to the first address that answers.
func dialAny(ctx context.Context, addrs []string) (net.Conn, error) {
	err := errors.New("the address of the active node is unknown")
	for _, a := range addrs {
		var c net.Conn
		if c, err = sockets.DialTCP(ctx, net.Dialer{Timeout: dialWait}, a); err == nil {
			return c, nil
		}
	}
	return nil, err
}

// Standing is what a copy offers to a site that wants to take the service.
type Standing struct {
	WhyNot     string           `json:"why_not,omitempty"` // "": it is whole, and may be taken
	Pos        cluster.Position `json:"pos"`
	Age        time.Duration    `json:"age"` // it has every write that was acknowledged longer ago
	AgeKnown   bool             `json:"age_known"`
	Distrusted bool             `json:"distrusted,omitempty"`
	Following  bool             `json:"following"`
	Fed        bool             `json:"fed"`                 // it follows, or is being made whole
	Unreached  string           `json:"unreached,omitempty"` // why the other site's active is not reached, or not followed
	LacksOps   int64            `json:"lacks_ops"`           // as of the last word of the active
	LacksBytes int64            `json:"lacks_bytes"`
	Aside      []server.Aside   `json:"aside,omitempty"`
	Resync     *cluster.Resync  `json:"resync,omitempty"` // the progress of a first copy or resync

	// InRepair: a resync or undo is incomplete. Unless WhyNot is set, a promotion rolls back to the
	// last consistent state, which Pos, Age and LacksOps describe.
	InRepair bool `json:"in_repair,omitempty"`
	Held     bool `json:"held,omitempty"`
}

// standingWait bounds the wait for the volume server's word.
const standingWait = 3 * time.Second

// Standing asks the volume server how this copy is now.
func (v *Copy) Standing(ctx context.Context) Standing {
	v.mu.Lock()
	srv, why, unreached := v.server, v.why, v.far.unreached
	v.mu.Unlock()
	if srv == nil {
		return Standing{WhyNot: cmp.Or(why, "the volume server is starting")}
	}
	if len(v.Spec().Volumes) == 0 {
		return Standing{AgeKnown: true, Following: true}
	}
	ctx, cancel := context.WithTimeout(ctx, standingWait)
	defer cancel()
	asked := time.Now()
	st, err := srv.Status(ctx)
	if err != nil {
		return Standing{WhyNot: err.Error()}
	}
	own := &st.Own
	s := Standing{WhyNot: cmp.Or(st.Failed, st.Inconsistent), Pos: st.Pos, Following: own.State == "following", Unreached: cmp.Or(unreached, own.Why),
		AgeKnown: own.Remote && own.AgeMs >= 0, LacksOps: own.LagOps, LacksBytes: own.LagBytes, Aside: st.Aside, Resync: own.Resync}
	s.Held = st.Role == "standby" && own.Why != ""
	s.Fed = s.Following || own.State == "resync"
	if st.Promotable { // it may have failed to follow, but it can serve
		s.WhyNot, s.Unreached = "", cmp.Or(st.Failed, s.Unreached)
	}
	if s.Distrusted = st.Distrusted != ""; s.Distrusted {
		s.Unreached = "its replica is not trusted, because " + st.Distrusted
	}
	if s.InRepair = st.Inconsistent != ""; st.Preserved != nil {
		s.Pos, s.Following = *st.Preserved, false
	}
	if s.AgeKnown {
		s.Age = time.Duration(own.AgeMs+1)*time.Millisecond + time.Since(asked) // rounded up
	}
	if s.Pos.Seq == 0 {
		s.WhyNot = cmp.Or(s.WhyNot, "it has not received any data yet")
	}
	return s
}
