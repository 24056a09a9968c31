package memory_test

import (
	"context"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// brokenOff has a checkpoint broken off at each line that the library executes, by a signal whose handler raises an exception, and by one that asks for a checkpoint itself. The one that
// follows must hold all that was written.
const brokenOff = `
import struct, sys
sys.path.insert(0, "../../contrib/python")
import hanode_memory as hm

app = hm.App(sys.argv[1])
r = app.open(sys.argv[2], 65536, 1, 0, int(sys.argv[3]))
app.wait_active(10)

def interrupt():
    raise KeyboardInterrupt

def broken_off(at, handler):
    def line(frame, event, arg):
        nonlocal at
        at -= event == "line"
        if at == 0:
            sys.settrace(None)
            handler()
        return line
    sys.settrace(lambda frame, event, arg: line if frame.f_code.co_filename == hm.__file__ else None)
    try:
        r.checkpoint()
    except (KeyboardInterrupt, RuntimeError):
        pass
    finally:
        sys.settrace(None)
    return at <= 0

n = 0
for handler in interrupt, r.checkpoint:
    at, more = 0, True
    while more:
        at += 1
        n += 1
        for i in range(0, 65536, 4096):
            struct.pack_into("<Q", r.mem, i, n)
        r.mark(0, 65536)
        more = broken_off(at, handler)
        r.checkpoint()
        r.wait()
        r.restore()
        got = [struct.unpack_from("<Q", r.mem, i)[0] for i in range(0, 65536, 4096)]
        if got != [n] * 16:
            sys.exit(f"broken off at line {at} by {handler.__name__}: the image has {got}, want {n}")
print(at, "lines")
`

// manyFiles has a timed region in a process with more than 1024 open files, and gives it back.
const manyFiles = `
import os, resource, sys, time
sys.path.insert(0, "../../contrib/python")
import hanode_memory as hm

resource.setrlimit(resource.RLIMIT_NOFILE, (2000, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
files = [os.open("/dev/null", os.O_RDONLY) for _ in range(1100)]
app = hm.App(sys.argv[1])
r = app.open("ticks", 4096)
app.wait_active(10)
end = time.monotonic() + 10
while r.mem[0] != 1:
    if time.monotonic() > end:
        sys.exit("no timed checkpoint within 10 s")
    with r.update():
        r.mem[0] = 1
    time.sleep(0.05)
    r.restore() # what no checkpoint has is gone
r.release()
left = [line for line in open("/proc/self/maps") if "region ticks" in line]
if left:
    sys.exit("still mapped: " + "".join(left))
`

func TestATimedRegionInPythonWithManyOpenFiles(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("no python3 on this machine")
	}
	_, a, _ := pair(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(30*time.Second))
	defer cancel()
	if out, err := exec.CommandContext(ctx, python, "-B", "-c", manyFiles, a.sock).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestACheckpointInPythonThatIsBrokenOffLosesNothing(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("no python3 on this machine")
	}
	for _, name := range []string{"calls", "more"} {
		for tracking := 1; tracking <= 3; tracking++ {
			t.Run(name+strconv.Itoa(tracking), func(t *testing.T) {
				_, a, _ := pair(t)
				ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(30*time.Second))
				defer cancel()
				out, err := exec.CommandContext(ctx, python, "-B", "-c", brokenOff, a.sock, name, strconv.Itoa(tracking)).CombinedOutput()
				if err != nil {
					t.Errorf("%v\n%s", err, out)
				}
			})
		}
	}
}
