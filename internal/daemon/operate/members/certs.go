package members

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
)

// CertStatus says what the log knows of the members' certificates.
func (b *Handlers) CertStatus(context.Context) (*api.CertStatus, error) {
	now, _ := b.Member.AgreedTime()
	ca := b.RootCert
	out := &api.CertStatus{AuthorityTo: api.At(ca.NotAfter), Fingerprint: pki.FingerprintOf(ca).String()}
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	for i := range c.State().Members {
		if m := &c.State().Members[i]; !m.Removed {
			one := certOf(m, now)
			out.Members = append(out.Members, one)
			if one.State == "due" || one.State == "expired" { // of itself it happens where the member runs
				out.Next = []string{"hanode cert renew"}
			}
		}
	}
	return out, nil
}

func certOf(m *state.Member, now time.Time) api.Cert {
	out := api.Cert{Member: m.Name, Role: m.Role.String(), State: "unknown", Serial: m.Serial}
	if m.CertEnd == 0 {
		return out // it tells within seconds of its start
	}
	end := time.UnixMilli(m.CertEnd)
	renews := end.Add(-pki.MemberLife / 3)
	out.Until, out.Renews, out.LeftMs = api.At(end), api.At(renews), api.Ms(end.Sub(now))
	switch {
	case !now.Before(end):
		out.State = "expired"
	case !now.Before(renews), m.Renew == m.Serial:
		out.State = "due"
	default:
		out.State = "ok"
	}
	return out
}

// CertRenew writes the wish into the log: each member follows it, a witness too, and one that is away when it is back.
func (b *Handlers) CertRenew(ctx context.Context, r api.CertRequest, p api.Progress) (*api.Outcome, error) {
	var names []string
	serials := map[string]string{}
	c := b.Cluster.Snapshot()
	for i := range c.State().Members {
		if m := &c.State().Members[i]; !m.Removed && (r.Member == "" || r.Member == m.Name) {
			names = append(names, m.Name)
			serials[m.Name] = m.Serial
		}
	}
	if len(names) == 0 {
		return nil, api.UnknownMember(r.Member)
	}
	began := time.Now()
	var out *api.Outcome
	for _, name := range names {
		var err error
		out, err = b.Commits.CommitOne(ctx, r.Order, "cert-renew", "renew the certificate of "+strings.Join(names, ", "),
			fmt.Sprintf("%s requested a new certificate for %s", r.Who, strings.Join(names, ", ")), "", &state.Command{MemberSet: &state.MemberSet{Name: name, Renew: true}})
		if err != nil || r.Plan {
			return out, err
		}
		r.Base = 0 // what was planned is under way
	}
	waiting := func() (away, late []string) {
		c := b.Cluster.Snapshot()
		for _, name := range names {
			m := c.State().MemberByName(name)
			switch {
			case m == nil || m.Serial != serials[name]:
			case m.No != c.Self() && !c.Alive(m.No):
				away = append(away, name)
			default:
				late = append(late, name)
			}
		}
		return away, late
	}
	b.News.Wait(ctx, func() bool { _, late := waiting(); return len(late) == 0 })
	away, late := waiting()
	if err := b.Cluster.Snapshot().Err(); err != nil { // an empty snapshot lists no member as late
		return nil, &api.Error{Code: api.CodeFailed, What: "the renewal was requested, but its result is unknown", Why: err.Error(), Do: "hanode cert status"}
	}
	if len(late) > 0 {
		return nil, &api.Error{Code: api.CodeTimeout, What: "certificates not renewed yet: " + strings.Join(late, ", "), Why: "each member checks every 10 seconds, and logs the reason if it cannot renew its certificate", Do: "hanode cert status"}
	}
	out.Text = fmt.Sprintf("renewed %d of %d certificates without interrupting connections or leases", len(names)-len(away), len(names))
	if len(away) > 0 {
		out.Text += "; " + strings.Join(away, ", ") + " will renew when reachable again"
	}
	out.TookMs, out.OutageMs, out.ReadyMs, out.Next = api.Ms(time.Since(began)), api.Ms(-time.Millisecond), api.Ms(-time.Millisecond), []string{"hanode cert status"}
	return out, nil
}
