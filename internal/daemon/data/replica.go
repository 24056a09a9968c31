package data

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

// Replica asks the volume server for the state of this replica. The caller adds the names and what
// the log says. A replica whose server or disk does not work is reported as unreachable, because it
// is no evidence that data exists.
func (v *Copy) Replica(ctx context.Context) loss.Replica {
	r := v.askServer(ctx)
	if !r.Reachable {
		r.Reached = server.Reached(v.receiptFile())
	}
	return r
}

func (v *Copy) askServer(ctx context.Context) loss.Replica {
	ctx, cancel := context.WithTimeout(ctx, standingWait)
	defer cancel()
	var srv *server.Server
	// The server restarts whenever a tenure ends, for example after a drain or "service stop".
	err := v.wait(ctx, func() bool {
		if srv = nil; v.isOpen() {
			srv = v.server
		}
		return srv != nil || !v.since.IsZero()
	})
	if err != nil || srv == nil {
		return loss.Replica{Why: cmp.Or(v.Unopened(), "its volume server is starting")}
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return loss.Replica{Why: "its volume server is not responding"}
	}
	if st.Failed != "" && !st.Promotable {
		return loss.Replica{Why: st.Failed}
	}
	// Memory regions have a position but no history.
	r := loss.Replica{Reachable: true, HasData: st.Pos.Seq > 0, Consistent: st.Inconsistent == "", Position: st.Pos, NoHistory: true, Following: st.Own.Good}
	if len(st.Volumes) > 0 {
		r = loss.Replica{}
		described, err := srv.Order(ctx, server.Order{What: server.OrderDescribe})
		if err != nil || json.Unmarshal(described, &r) != nil {
			return loss.Replica{Why: "its volume server is not responding"}
		}
	}
	r.Active = st.Role == "active" && (r.Active || len(st.Volumes) == 0)
	for _, set := range st.Aside {
		r.Divergent = append(r.Divergent, loss.DivergentSet{Name: set.Set, Last: set.To, Operations: uint64(set.Operations)})
	}
	return r
}
