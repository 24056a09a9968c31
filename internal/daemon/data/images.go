package data

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/server"
)

// growRetry is the pause after an image could not grow.
const growRetry = 30 * time.Second

// growImages enlarges the images of the active node to their size in the spec. It does so after a promotion, so that no failover waits for it.
func (v *Copy) growImages(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.imageStatus:
		}
		if err := v.growOnce(ctx); err == nil {
			v.Clear(alarm.ImageGrowthFailed, v.Service)
		} else if ctx.Err() == nil && v.Leads() {
			v.Raise(alarm.ImageGrowthFailed, v.Service, err)
			select {
			case <-ctx.Done():
			case <-time.After(growRetry):
			}
		}
	}
}

// noteImages wakes growImages after a new status of a service with an image.
func (v *Copy) noteImages(st *server.Status) {
	if slices.ContainsFunc(st.Volumes, func(x server.Volume) bool { return x.Layout != "" }) {
		select {
		case v.imageStatus <- struct{}{}:
		default:
		}
	}
}

func (v *Copy) growOnce(ctx context.Context) error {
	st, _, _ := v.Status()
	for _, want := range v.Spec().Volumes {
		i := slices.IndexFunc(st.Volumes, func(x server.Volume) bool { return x.Name == want.Name })
		if i < 0 || st.Volumes[i].Image == nil || !image.NeedsGrowth(st.Volumes[i].Image.SizeBytes, want.Size) {
			continue
		}
		size := spec.FormatSize(want.Size)
		if _, err := v.Order(ctx, server.Order{What: server.OrderGrow, Volume: want.Name, Args: fmt.Appendf(nil, "%d", want.Size)}); err != nil {
			return fmt.Errorf("cannot grow the image of volume %s/%s to %s: %w", v.Service, want.Name, size, err)
		}
		v.Log.Info("the image of a volume has grown", "service", v.Service, "volume", want.Name, "size", size)
		v.Refresh(ctx)
	}
	return nil
}

// fullImage names an image that has no space left, or returns "". A failover would not help, because all replicas of it are equally full.
func fullImage(st *server.Status) string {
	for _, x := range st.Volumes {
		if m := x.Image; m != nil && (m.FreeBytes < 1<<20 || m.FreeInodes == 0) {
			return fmt.Sprintf("the image of volume %s is full: %s and %d inodes free", x.Name, human.Bytes(m.FreeBytes), m.FreeInodes)
		}
	}
	return ""
}
