package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/volume"
)

// This file connects volumes with the image layout to the tenure.

// OrderGrow enlarges the image of a volume on the active node. Its argument is the size in bytes.
const OrderGrow = "grow"

// imageHelper is the argument after Subcommand that starts the helper process of an image. No service can have this name.
const imageHelper = "--image"

// diskImage is a loopImage, which tests replace because it needs a loop device.
type diskImage interface {
	Mount() (image.Mounted, error)
	Check() (covers bool, err error)
	Usage() *image.Usage
	Grow(size int64) error
	Freeze(ctx context.Context) error
	Thaw(failed func(error))
	Abort(abortVolume func()) ([]volume.Holder, error)
}

type loopImage struct{ *image.Image }

// Abort also kills the processes that use the image, and returns them.
func (m loopImage) Abort(abortVolume func()) (holders []volume.Holder, _ error) {
	mount, err := m.Image.Abort(abortVolume)
	if mount.ID != 0 {
		holders = volume.KillHolders(mount)
	}
	return holders, err
}

// newImages returns one entry for each volume, which is nil for the default layout.
func newImages(volumes []cluster.VolumeSpec) []diskImage {
	images := make([]diskImage, len(volumes))
	for i, v := range volumes {
		if v.Image() {
			images[i] = loopImage{image.New(image.Config{Path: v.Path, Size: v.Size, Suid: v.Suid, Dev: v.Dev}, "/proc/self/exe", Subcommand, imageHelper)}
		}
	}
	return images
}

func (w *works) hasImages() bool {
	return slices.ContainsFunc(w.start.Volumes, cluster.VolumeSpec.Image)
}

// prepareForImages returns a warning if the process cannot be protected from memory reclaim.
func (w *works) prepareForImages() []string {
	if !w.hasImages() {
		return nil
	}
	if err := image.MarkIOFlusher(); err != nil {
		return []string{fmt.Sprintf("writes to an image can stall when this node is short of memory, because the daemon does not have the capability CAP_SYS_RESOURCE (%v)", err)}
	}
	return nil
}

// withImage adapts the configuration of a volume that contains an image.
func (w *works) withImage(i int, c volume.Config) volume.Config {
	if w.images[i] == nil {
		return c
	}
	c.Log = imageLog{c.Log}
	c.WriteFailed = func(err error) {
		// ext4 cannot tell the application about every lost write, and later writes would leave a gap in the image.
		if w.gate() == nil && w.tenure.Swap(nil) != nil {
			w.unreachable(fmt.Errorf("cannot write to the image of volume %s: %w", c.Volume, err))
		}
	}
	return c
}

// imageLog refuses operations that would delete an image or add files next to it.
type imageLog struct{ volume.Log }

func (l imageLog) Submit(op *replication.Op) (volume.Ticket, error) {
	if !image.Permits(op) {
		return 0, syscall.EROFS
	}
	return l.Log.Submit(op)
}

// mountImages is the last step of a promotion. It returns what is worth reporting about the images.
func (w *works) mountImages() (notes []string, _ error) {
	for i, m := range w.images {
		if m == nil {
			continue
		}
		name := w.start.Volumes[i].Name
		stop := w.countAsProgress(w.mounts[i].Stats())
		mounted, err := m.Mount()
		stop()
		if mounted.Unlimited != nil {
			w.h.log.Info("cannot limit the kernel's cache of an image, which requires Linux 6.2; a switchover can take longer", "volume", name, "err", mounted.Unlimited)
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("cannot mount the image of volume %s: %w", name, err)
		case mounted.Created:
			notes = append(notes, fmt.Sprintf("image of volume %s created (%s)", name, human.Bytes(mounted.Size)))
		case mounted.Checked != "":
			w.h.log.Warn("checked the image of a volume", "volume", name, "result", mounted.Checked)
			notes = append(notes, fmt.Sprintf("volume %s: %s", name, mounted.Checked))
		}
	}
	return notes, nil
}

// countAsProgress keeps the daemon from giving up on a promotion while mke2fs, e2fsck or a journal replay uses the volume.
func (w *works) countAsProgress(stats *volume.Stats) (stop func()) {
	ctx, stop := context.WithCancel(w.h.ctx)
	w.h.wg.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for last := uint64(0); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now := stats.Reads.Load() + stats.Writes.Load(); now != last {
				last = now
				w.promotion.steps.Add(1)
			}
		}
	})
	return stop
}

// keepInPlace is putBack for one volume.
func (w *works) keepInPlace(i int) (again bool, err error) {
	m := w.images[i]
	if m == nil {
		return w.mounts[i].PutBack()
	}
	if covers, err := m.Check(); covers {
		return false, err
	}
	again, err = w.mounts[i].PutBack()
	if covers, _ := m.Check(); covers { // a promotion began in the meantime
		return again, nil
	}
	return again, err
}

// freezeImages flushes the images for a planned move, and keeps them unchanged until Undrain.
func (w *works) freezeImages(ctx context.Context) error {
	for i, m := range w.images {
		if m == nil {
			continue
		}
		if err := m.Freeze(ctx); err != nil {
			return fmt.Errorf("cannot flush the image of volume %s: %w", w.start.Volumes[i].Name, err)
		}
	}
	return nil
}

func (w *works) thawImages() {
	for i, m := range w.images {
		if m != nil {
			m.Thaw(func(err error) {
				w.unreachable(fmt.Errorf("cannot thaw the image of volume %s: %w", w.start.Volumes[i].Name, err))
			})
		}
	}
}

// abortMount ends the mounts of one volume, and kills the processes that use them.
func (w *works) abortMount(i int) (err error) {
	abort := func() { _, err = w.mounts[i].Shut(true) }
	if w.images[i] == nil {
		abort()
		return err
	}
	holders, imageErr := w.images[i].Abort(abort)
	for _, h := range holders {
		w.h.log.Warn("a process is still using an aborted mount", "volume", w.start.Volumes[i].Name, "pid", h.PID, "name", h.Name, "what", h.What, "killed", h.Gone)
	}
	return errors.Join(err, imageErr)
}

func (w *works) growImage(o Order) error {
	var size int64
	if err := json.Unmarshal(o.Args, &size); err != nil {
		return err
	}
	i := slices.Index(cluster.VolumeNames(w.start.Volumes), o.Volume)
	if i < 0 || w.images[i] == nil {
		return fmt.Errorf("volume %q has no image", o.Volume)
	}
	return w.images[i].Grow(size)
}
