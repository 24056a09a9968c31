package collect

import (
	"os"
	"testing"

	"github.com/hanode/hanode/internal/daemon/verify"
)

func TestTheArchitectureIsUnknownIfItsFileIsUnreadable(t *testing.T) {
	b := newBed(t)
	b.put(b.b, "/proc/sys/kernel/arch", "aarch64")
	if got := b.collect(b.b, false).Host.Arch; got != verify.Known("arm64") {
		t.Errorf("aarch64 is reported as %+v", got)
	}
	b.remove("b/proc/sys/kernel/arch")
	b.mkdir("b/proc/sys/kernel/arch")
	if got := b.collect(b.b, false).Host.Arch; got.Known || got.Why == "" {
		t.Errorf("an unreadable file is reported as %+v", got)
	}
}

func TestRoutingDaemonsAreUnknownUnlessAVirtualIPIsOnLoopback(t *testing.T) {
	b := newBed(t)
	b.put(b.b, "/proc/4711/comm", "bird")
	if got := b.collect(b.b, false).Host.Routing; got.Known || got.Why != "no virtual IP is on lo" {
		t.Errorf("without a virtual IP on lo, the fact is %+v", got)
	}
	b.sv.VIPs[0].Interface = "lo"
	if got := b.collect(b.b, false).Host.Routing; got != verify.Known(true) {
		t.Errorf("with a virtual IP on lo, the fact is %+v", got)
	}
}

func TestAProgramThatCannotBeReadHasNoSample(t *testing.T) {
	b := newBed(t)
	f, err := os.OpenFile(b.file("program", "content"), os.O_WRONLY, 0)
	b.must(err)
	if got, err := sample(f); err == nil {
		t.Errorf("the read fails, but the sample is %q", got)
	}
	b.must(f.Close())
	if got, err := sample(f); err == nil {
		t.Errorf("the seek fails, but the sample is %q", got)
	}
}
