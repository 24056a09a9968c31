package member

import (
	"context"
	"errors"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// MakePass lets somebody operate from elsewhere, in the place of an operator of the same name. FewClocks is an error that passes by itself.
func (m *Member) MakePass(ctx context.Context, name, role, who string) (*membership.Pass, error) {
	now, err := m.mostClocks()
	if err != nil {
		return nil, err
	}
	id := pki.NewNodeID()
	sub := pki.Subject{ClusterID: m.ident.ClusterID, Role: pki.RoleOperator, Name: name, ID: id}
	key := pki.NewKey()
	request, err := pki.NewRequest(key, sub)
	if err != nil {
		return nil, err
	}
	der, err := m.sign(request, sub, now)
	if errors.Is(err, errCannotSign) {
		return nil, fmt.Errorf("%w; run the command on a node that has it", err)
	}
	if err != nil {
		return nil, err
	}
	cert, err := pki.ParseCert(der)
	if err != nil {
		return nil, err
	}
	keyPEM, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	p := &membership.Pass{Cluster: m.ident.Cluster, ClusterID: m.ident.ClusterID, Name: name, Role: role, Until: cert.NotAfter, Key: string(keyPEM),
		Cert: string(pki.EncodeCerts(cert)), CA: string(pki.EncodeCerts(m.identity.Load().CAs...))}
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if n := &c.State().Members[i]; !n.Removed && n.Role == cluster.RoleNode {
				p.Addrs = append(p.Addrs, membership.LocationOf(n).FromOutside()...)
			}
		}
	})
	o, err := m.Commit(ctx, &state.Command{Who: who, OperatorSet: &state.OperatorSet{Operator: state.Operator{ID: id, Name: name, Role: role, Serial: pki.Serial(cert), Until: state.Millis(cert.NotAfter), Who: who}},
		Decision: &state.Decision{Kind: "operator", OrderedBy: who, Outcome: "done", Sentence: fmt.Sprintf("%s was granted remote access (role %s) by %s", name, role, who)}})
	return p, errors.Join(err, o.Err())
}

// PassRefused says whether an error of Dial means that the cluster does not take the pass.
func PassRefused(err error) bool {
	var r *link.RefusedError
	return errors.As(err, &r)
}
