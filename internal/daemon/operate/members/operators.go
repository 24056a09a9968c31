package members

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// OperatorRole is what the log lets a remote operator do now; "": nothing.
func (b *Handlers) OperatorRole(id cluster.NodeID) string {
	now, _ := b.Member.AgreedTime()
	return roleAt(b.Cluster.Snapshot().State().OperatorByID(id), now)
}

// roleAt ends a pass with its time. The links do not: they also take a certificate that was valid when the log last changed, which may be long ago.
func roleAt(o *state.Operator, now time.Time) string {
	if o == nil || now.UnixMilli() >= o.Until {
		return ""
	}
	return o.Role
}

// Operators lists who may ask from elsewhere.
func (b *Handlers) Operators(context.Context) ([]api.RemoteOperator, error) {
	var out []api.RemoteOperator
	c := b.Cluster.Snapshot()
	for _, o := range c.State().Operators {
		out = append(out, api.RemoteOperator{Name: o.Name, Role: o.Role, Until: api.Stamp(o.Until), By: o.Who})
	}
	return out, c.Err()
}

// OperatorCreate makes a pass.
func (b *Handlers) OperatorCreate(ctx context.Context, r api.OperatorRequest, p api.Progress) (*api.Pass, error) {
	if !slices.Contains(api.RemoteRoles, r.Role) {
		return nil, api.Errorf(api.CodeUsage, "unknown role %q; choose one of %s", r.Role, strings.Join(api.RemoteRoles, ", "))
	}
	if err := pki.CheckName(r.Name); err != nil {
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	}
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	pass, err := commit.Persist(ctx, p, func() (*membership.Pass, error) { return b.Member.MakePass(ctx, r.Name, r.Role, r.Who) })
	if err != nil {
		return nil, cmp.Or[error](b.Commits.NoQuorum(), api.Refusal("cannot create a credential for "+r.Name, err.Error(), "hanode status"))
	}
	return &api.Pass{Name: r.Name, Role: r.Role, Until: api.At(pass.Until), File: string(pass.Encode())}, nil
}

// OperatorRemove takes a pass back: it is refused from the next request on.
func (b *Handlers) OperatorRemove(ctx context.Context, r api.OperatorRequest, _ api.Progress) (*api.Outcome, error) {
	text := r.Name + " no longer has remote access"
	return b.Commits.CommitOne(ctx, r.Order, "operator", "revoke the remote access of "+r.Name, fmt.Sprintf("%s (revoked by %s)", text, r.Who), text, &state.Command{OperatorSet: &state.OperatorSet{Remove: true, Operator: state.Operator{Name: r.Name}}})
}
