package data

import (
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/internal/daemon/disks"
)

// noFiles is the reason why no volume server starts until an operator has provided the files of all volumes.
type noFiles string

func (e noFiles) Error() string { return string(e) }

// checkFiles changes nothing on disk, so that "volume adopt" can run at the same time.
func (v *Copy) checkFiles() error {
	v.mu.Lock()
	f := v.facts
	v.mu.Unlock()
	k := v.remember()
	if awaited := k.Awaited(v.Spec().Volumes, f.Files, disks.MayStartHere(f.Self.Member, f.InSync, f.Away)); len(awaited) > 0 {
		if f.InSync == 0 {
			return noFiles(v.Service + " starts from the data on its first node, " + v.Spec().Nodes[0] + ". Join that node, or list another node first")
		}
		return noFiles(disks.HowToProvide(v.Service, v.Dir.Identity.Name, awaited))
	}
	return nil
}

// awaitFiles reports whether a start has failed with noFiles. If so, it first waits until that reason has changed.
func (v *Copy) awaitFiles(ctx context.Context, cause error) bool {
	if !errors.As(cause, new(noFiles)) {
		return false
	}
	for ctx.Err() == nil && errors.Is(v.checkFiles(), cause) {
		time.Sleep(200 * time.Millisecond)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.why, v.since = "", time.Time{} // a large volume takes a while to open
	return true
}
