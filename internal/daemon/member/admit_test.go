package member

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// Both name and id of a member stand in the certificate that it shows to whoever connects.
func TestAUsedTokenIsWorthNothingToAnotherKey(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		tok, _, err := a.m.MakeToken(t.Context(), membership.Invitation{Role: cluster.RoleNode, Name: "b", TTL: time.Minute, Who: "test"})
		if err != nil {
			t.Fatal(err)
		}
		id := pki.NewNodeID()
		request := func() link.JoinRequest {
			csr, err := pki.NewRequest(pki.NewKey(), pki.Subject{ClusterID: a.m.ident.ClusterID, Role: cluster.RoleNode, Name: "b", ID: id})
			if err != nil {
				t.Fatal(err)
			}
			extra, _ := json.Marshal(joinExtra{})
			return link.JoinRequest{Secret: tok.Secret[:], Name: "b", Role: cluster.RoleNode, ID: id, CSR: csr, Data: extra}
		}
		join := func(r link.JoinRequest) (link.JoinAnswer, error) {
			if err := a.m.authorize(t.Context(), r); err != nil {
				return link.JoinAnswer{}, err
			}
			return a.m.admit(t.Context(), r)
		}
		mine, other := request(), request()
		if _, err := join(mine); err != nil {
			t.Fatal(err)
		}
		if a, err := join(mine); err != nil || len(a.Cert) == 0 {
			t.Errorf("whose answer was lost gets no other one: %v", err)
		}
		if a, err := join(other); !errors.Is(err, link.ErrBadToken) {
			t.Errorf("another key gets an answer of %d bytes: %v", len(a.Data), err)
		}
		if a, err := a.m.admit(t.Context(), other); !errors.Is(err, link.ErrBadToken) { // both were authorized before either was admitted
			t.Errorf("another key that was quick gets an answer of %d bytes: %v", len(a.Data), err)
		}
	})
}

func TestACommandThatCannotBeReadIsAnsweredAndNotCommitted(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		for _, v := range []struct {
			what string
			by   *host
			b    []byte
			want string
		}{
			{"nonsense", w, []byte{0xff, 0xff, 0xff, 0xff}, "malformed protobuf message"},
			{"nonsense at the leader", a, []byte{0xff, 0xff, 0xff, 0xff}, "malformed protobuf message"},
			{"a newer version's command", b, []byte{0xfa, 0x7f, 0x01, 0x00}, "upgrade hanode"},
			{"a spec of a witness", w, (&state.Command{SpecApply: &state.SpecApply{}}).Encode(), "on a node"},
		} {
			if _, _, err := v.by.m.proposer.Propose(t.Context(), v.b); err == nil || !strings.Contains(err.Error(), v.want) {
				t.Errorf("%s: the proposer hears %v, want %q", v.what, err, v.want)
			}
		}
		for _, h := range []*host{a, b, w} {
			if _, err := h.m.Commit(t.Context(), &state.Command{Event: &state.Event{Kind: "k"}}); err != nil {
				t.Errorf("%s: %v", h.name, err)
			}
		}
	})
}

// A leader of an earlier version took everything into the log.
func TestAnEntryThatIsNoCommandStopsNobody(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t, func(h *host) { h.lax = true })
		if _, _, err := a.m.proposer.Propose(t.Context(), []byte{0xff, 0xff, 0xff, 0xff}); err != nil {
			t.Fatal(err)
		}
		a.stop()
		a.start()
		eventually(t, "a is admitted again", a.joined)
		a.stop()
		d := &Dir{Path: a.dir}
		if _, err := d.OrderRecover(nil, "test", "the log has such an entry"); err != nil {
			t.Fatal(err)
		}
		if _, err := FinishRecover(a.dir); err != nil {
			t.Error(err)
		}
		a.start()
		eventually(t, "a is admitted to the new cluster", a.joined)
	})
}
