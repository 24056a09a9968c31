package data

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/server"
)

// Verify compares this node's copy of a volume with the active's, as fast as it can.
func (v *Copy) Verify(ctx context.Context, volume string, p api.Progress) (server.Verified, error) {
	return v.compare(ctx, volume, server.VerifyArgs{}, p)
}

func (v *Copy) compare(ctx context.Context, volume string, how server.VerifyArgs, p api.Progress) (out server.Verified, err error) {
	args, err := json.Marshal(how)
	if err != nil {
		return out, err
	}
	told := make(chan struct{})
	over := make(chan struct{})
	go func() {
		defer close(told)
		v.tellVerify(over, volume, p)
	}()
	b, err := v.Order(ctx, server.Order{What: server.OrderVerify, Volume: volume, Args: args})
	close(over)
	<-told
	if err != nil {
		return out, err
	}
	return out, json.Unmarshal(b, &out)
}

// tellVerify says each second how far a verification is.
func (v *Copy) tellVerify(over chan struct{}, volume string, p api.Progress) {
	if p == nil {
		return
	}
	began := time.Now()
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-over:
			return
		case <-t.C:
		}
		st, _, _ := v.Status()
		if c := st.Verify; c != nil {
			p(api.Step{Text: fmt.Sprintf("%s on %s: %d files, %s of %s compared, %s/s", volume, v.Dir.Identity.Name, c.Files, human.Bytes(c.DoneBytes), human.Bytes(c.TotalBytes), human.Bytes(c.Rate)),
				AtMs: api.Ms(time.Since(began))})
		}
	}
}

// scrubRate bounds what a scrub reads per second where no volume sets resync_rate: a tenth or less of what a disk gives.
const scrubRate = 16 << 20

// scrub compares this copy with the active's from time to time, as the spec says. It returns when ctx ends.
func (v *Copy) scrub(ctx context.Context) {
	for {
		look := time.Minute
		for _, vol := range v.Spec().Volumes {
			if vol.Scrub > 0 {
				look = max(min(look, vol.Scrub), time.Second)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(look):
		}
		for _, vol := range v.Spec().Volumes {
			v.scrubOne(ctx, &vol)
		}
	}
}

// scrubOne compares one volume if its time has come and this copy follows. A difference is an alarm: nothing is repaired unasked.
func (v *Copy) scrubOne(ctx context.Context, vol *cluster.VolumeSpec) {
	now, volume, every, rate := time.Now(), vol.Name, vol.Scrub, cluster.SharedResyncRate(v.Spec().Volumes)
	last, known := v.remember().Scrubbed[volume]
	if every <= 0 || known && now.Sub(last) < every || !v.follows() {
		return
	}
	if known {
		if rate == 0 {
			rate = scrubRate
		}
		r, err := v.compare(ctx, volume, server.VerifyArgs{Rate: rate, Scrub: true}, nil)
		if err != nil {
			v.Log.Info("a scrub was interrupted and will be restarted", "service", v.Service, "volume", volume, "why", err)
			return
		}
		v.scrubbed(vol, &r)
	}
	if _, err := v.keep(func(k *disks.Kept) {
		if k.Scrubbed == nil {
			k.Scrubbed = map[string]time.Time{}
		}
		k.Scrubbed[volume] = now // a new copy was compared when it was made
	}); err != nil {
		v.Log.Warn("cannot record the time of the scrub", "service", v.Service, "err", err)
	}
}

func (v *Copy) scrubbed(vol *cluster.VolumeSpec, r *server.Verified) {
	name := v.Service + "/" + vol.Name
	if vol.Image() && r.Undecided > 0 && len(r.Differences) == 0 {
		v.Log.Warn("the scrub could not verify an image that kept changing; run hanode volume verify while the service is idle", "volume", name)
		return
	}
	v.Log.Info("verified a replica against the active node", "volume", name, "files", r.Files, "bytes", r.Bytes, "differences", len(r.Differences)+r.More, "took", time.Duration(r.TookMs)*time.Millisecond)
	if len(r.Differences) == 0 {
		v.Clear(alarm.CopiesDiffer, name)
		return
	}
	d := r.Differences[0]
	v.Raise(alarm.CopiesDiffer, name, len(r.Differences)+r.More, v.Dir.Identity.Name, d.Path, d.What)
}

// follows says whether this copy is a standby's that follows the active, whole.
func (v *Copy) follows() bool {
	st, age, _ := v.Status()
	return age < 5*time.Second && st.Own.State == "following" && st.Own.Good
}
