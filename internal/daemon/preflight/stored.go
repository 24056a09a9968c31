package preflight

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
	"github.com/hanode/hanode/replication/tree"
)

// serverExit is how long a validation waits for the volume servers of services that have just been removed.
const serverExit = 4 * time.Second

// NewVolumes returns the volumes that a service gains. was may be nil.
func NewVolumes(was, is *cluster.ServiceSpec) []cluster.VolumeSpec {
	return slices.DeleteFunc(slices.Clone(is.Volumes), func(v cluster.VolumeSpec) bool { return VolumeOf(was, v.Name) != nil })
}

// local gives the services the directories of this node.
func (b *Checker) local(next *cluster.Spec) *cluster.Spec {
	if b.LocalSpec == nil {
		return next
	}
	own := *next
	own.Services = nil
	for _, s := range next.Services {
		own.Services = append(own.Services, b.LocalSpec(s))
	}
	return &own
}

// stored encodes a loss.Stored for each service that gains volumes on this node, by name.
func (b *Checker) stored(ctx context.Context, now, next *cluster.Spec) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, serverExit)
	defer cancel()
	all := map[string]loss.Stored{}
	for i := range next.Services {
		is := &next.Services[i]
		added := NewVolumes(now.Service(is.Name), is)
		if len(added) == 0 || !slices.Contains(is.Nodes, b.Self) {
			continue
		}
		// After a removal, the write protection is the last thing that the daemon takes away.
		for ctx.Err() == nil && slices.ContainsFunc(added, func(v cluster.VolumeSpec) bool { return tree.Protected(v.Backing) }) {
			time.Sleep(50 * time.Millisecond)
		}
		s := loss.Stored{Replica: loss.Replica{Reachable: true}}
		if len(added) == len(is.Volumes) {
			s.Replica = b.inspect(ctx, is)
		}
		k, _ := disks.Read(filepath.Join(b.StateDir, "volumes", is.Name+".json")) // without a record, nothing was adopted
		s.Unserved = k.AdoptedNames()
		returning := slices.DeleteFunc(slices.Clone(added), func(v cluster.VolumeSpec) bool { return k.Had[v.Name].Adopted })
		if data, err := b.DataID(disks.FirstBacking(is)); err == nil { // the checks of the disks report the error
			s.Distrusted = server.WhyDistrusted(ctx, data, disks.FirstBacking(is), returning)
		}
		for _, v := range added {
			switch err := firstEntry(filepath.Join(v.Backing, "tree")); {
			case errors.Is(err, os.ErrNotExist):
				s.Missing = append(s.Missing, v.Name)
			case err == nil:
				s.Filled = append(s.Filled, v.Name)
			case err != io.EOF:
				s.Reachable, s.Why = false, err.Error()
			}
		}
		s.Node = b.Self
		all[is.Name] = s
	}
	if len(all) == 0 {
		return nil, nil
	}
	return json.Marshal(all)
}

// firstEntry returns io.EOF for an empty directory.
func firstEntry(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	_, err = d.Readdirnames(1)
	return err
}

// inspect describes the replica that an earlier service of this name has left on this node.
func (b *Checker) inspect(ctx context.Context, is *cluster.ServiceSpec) loss.Replica {
	data, idErr := b.DataID(disks.FirstBacking(is))
	boot, bootErr := boottime.BootID()
	if err := errors.Join(idErr, bootErr); err != nil {
		return loss.Replica{Why: err.Error()}
	}
	for {
		r, err := server.Inspect(data, is.Name, boot, is.Volumes)
		if err == nil {
			return r
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) || ctx.Err() != nil {
			return loss.Replica{Why: err.Error()}
		}
		time.Sleep(50 * time.Millisecond)
	}
}
