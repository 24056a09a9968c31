package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/status"
)

// verifyVolumes has copies compared with the active's, each by its own node: the one that is named, or one after the other. Nothing is changed.
func (b *Handlers) verifyVolumes(ctx context.Context, r *api.VolumeRequest, d *status.Data, p api.Progress, out *api.VolumeAnswer) error {
	if d.Active == "" {
		return commit.Refused("volume verify of "+r.Service+" refused", "the service is not active, so there is no reference replica to compare with", "hanode service start "+r.Service)
	}
	nodes := []string{r.Node}
	if r.Node == "" {
		nodes = slices.DeleteFunc(slices.Clone(d.Spec.Nodes), func(n string) bool { return n == d.Active })
	}
	if len(nodes) == 0 && slices.ContainsFunc(d.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Image() && (r.Volume == "" || r.Volume == v.Name) }) {
		return commit.Refused("volume verify of "+r.Service+" refused", "this site has no other replica to compare with the active node", "hanode volume status "+r.Service)
	}
	for _, name := range nodes {
		if name == d.Self {
			if err := b.verifyHere(ctx, r, d, p, out); err != nil {
				return err
			}
			continue
		}
		c, err := b.Peers.Peer(name)
		if err != nil {
			return api.Errorf(api.CodeUnreachable, "cannot verify the replica on %s: %v", name, err)
		}
		q := *r
		q.Node = name
		a, err := api.CallVolume(ctx, c, q, p)
		c.Close()
		if err != nil {
			return err
		}
		out.Text, out.Verified = append(out.Text, a.Text...), append(out.Verified, a.Verified...)
	}
	for i := range out.Verified {
		out.Verified[i].Image = isImage(&d.Spec, out.Verified[i].Volume)
	}
	return nil
}

func (b *Handlers) verifyHere(ctx context.Context, r *api.VolumeRequest, d *status.Data, p api.Progress, out *api.VolumeAnswer) error {
	s := b.Local.Service(r.Service)
	switch {
	case s == nil || s.Copies() == nil:
		return api.Errorf(api.CodeFailed, "%s is not a node of %s", d.Self, r.Service)
	case d.Active == d.Self:
		return commit.Refused("volume verify on "+d.Self+" refused", d.Self+" is the active node, and its replica is the reference for the others", "hanode volume verify "+r.Service)
	}
	for i := range d.Spec.Volumes {
		name := d.Spec.Volumes[i].Name
		if r.Volume != "" && r.Volume != name {
			continue
		}
		if r.Plan {
			out.Text = append(out.Text, fmt.Sprintf("every file of %s/%s on %s is compared with the replica on %s (content, metadata, attributes and links); nothing is changed", r.Service, name, d.Self, d.Active))
			continue
		}
		v, err := s.Copies().Verify(ctx, name, p)
		if err != nil {
			return api.Errorf(api.CodeFailed, "%v", err)
		}
		c := api.VerifiedCopy{Member: d.Self, Volume: name, Files: v.Files, Bytes: v.Bytes, More: v.More, Undecided: v.Undecided, TookMs: api.Ms(time.Duration(v.TookMs) * time.Millisecond)}
		for _, x := range v.Differences {
			c.Differences = append(c.Differences, api.VolumeDifference{Path: x.Path, Inode: uint64(x.ID), What: x.What, Active: x.Source, Here: x.Here})
		}
		out.Verified = append(out.Verified, c)
	}
	return nil
}
