package server

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/sysfault"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/volume"
)

// fakeImage returns the error that is stored under the name of a method.
type fakeImage struct {
	errs    map[string]error
	mounted image.Mounted
	during  func() // Mount
	size    int64
}

func (m *fakeImage) Mount() (image.Mounted, error) {
	if m.during != nil {
		m.during()
	}
	return m.mounted, m.errs["Mount"]
}

func (m *fakeImage) Check() (bool, error)         { return m.errs["Check"] != nil, m.errs["Check"] }
func (m *fakeImage) Usage() *image.Usage          { return &image.Usage{SizeBytes: m.size} }
func (m *fakeImage) Grow(size int64) error        { m.size = size; return m.errs["Grow"] }
func (m *fakeImage) Freeze(context.Context) error { return m.errs["Freeze"] }

func (m *fakeImage) Thaw(failed func(error)) {
	if err := m.errs["Thaw"]; err != nil {
		failed(err)
	}
}

func (m *fakeImage) Abort(abortVolume func()) ([]volume.Holder, error) {
	abortVolume()
	return nil, m.errs["Abort"]
}

func (m *fakeImage) fail(method string) { m.errs = map[string]error{method: errInjected} }

func TestErrorsOfAnImageReachTheDaemon(t *testing.T) {
	simulate(t, func(b *testbed) {
		a, m := b.a, &fakeImage{mounted: image.Mounted{Created: true, Size: 1 << 30}}
		a.image = m
		a.open().grant()
		for _, method := range []string{"Check", "Mount"} {
			m.fail(method)
			wantInjected(b, errOf(a.lead()))
		}
		m.errs = nil
		led, err := a.lead()
		b.must(err)
		wantEqual(b, "notes", led.Images, []string{"image of volume data created (1 GiB)"})
		wantEqual(b, "a file next to the image", b.await(a.startWrite("f", "x")), error(syscall.EROFS))
		b.must(a.order(OrderGrow, 5, nil))
		wantEqual(b, "size", a.Status().Volumes[0].Image.SizeBytes, 5)

		m.fail("Grow")
		wantInjected(b, a.order(OrderGrow, 6, nil))
		m.fail("Freeze")
		wantErr(b, a.Drain(b.Context()), "cannot flush the image of volume data")
		m.fail("Thaw")
		a.Undrain()
		wantText(b, a.sent.text(kindFailed), "cannot thaw the image of volume data")
		m.fail("Abort")
		wantInjected(b, a.Close(b.Context()))
	})
}

func TestCheckingAnImageCountsAsProgressWhileItReads(t *testing.T) {
	simulate(t, func(b *testbed) {
		a := b.a
		read := func() { a.mounts[0].Stats().Reads.Add(1) }
		a.image = &fakeImage{mounted: image.Mounted{Checked: "repaired"}, during: func() {
			read()
			time.Sleep(3500 * time.Millisecond)
		}}
		wantEqual(b, "notes", a.open().promote().Images, []string{"volume data: repaired"})
		read()
		pass(time.Second)
		wantEqual(b, "steps", a.Status().RewindSteps, 1)
	})
}

func TestAFailedWriteToAnImageEndsTheTenureAndTheProcess(t *testing.T) {
	simulate(t, func(b *testbed) {
		b.a.image = new(fakeImage)
		a := b.active()
		cfg := a.withImage(0, volume.Config{Volume: "data", Log: a.logOf(0)})
		cfg.WriteFailed(syscall.ENOSPC)
		cfg.WriteFailed(syscall.EIO)
		wantEqual(b, "reports", a.sent.text(kindFailed), "cannot write to the image of volume data: no space left on device")
		wantEqual(b, "the next write", errOf(cfg.Log.Submit(&replication.Op{Kind: replication.Write})), errGate)
		wantEqual(b, "the control socket is closed", a.sent.closed.Load(), true)
		a.kill()
		pass(endWithin)
		wantEqual(b, "forced exits", b.exits.Load(), 1)
	})
}

func TestAStandbyExitsIfItsMountOrItsFileSystemIsLost(t *testing.T) {
	simulate(t, func(b *testbed) {
		wantNoLeaks(b.T)
		a, m := b.a, new(fakeImage)
		a.image = m
		ctx, cancel := context.WithTimeout(b.Context(), 3*probeEvery)
		defer cancel()
		a.open().watchBackings(ctx)
		wantEqual(b, "a healthy server exits", a.sent.closed.Load(), false)
		b.must(sysfault.Fail(b, "^open .*/header", func() error { a.watchBackings(soon(b.T)); return nil }))
		wantEqual(b, "it exits without its file system", a.sent.closed.Load(), true)

		m.fail("Check")
		a.open().watchMounts(b.Context())
		wantEqual(b, "it exits without its mount", a.sent.closed.Load(), true)
		wantText(b, a.sent.text(kindFailed), "")
		a.Fence("a move")
		b.must(a.putBack())
	})
}
