package supervise

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

func newSweepWorld(t *testing.T, effect string) (a agentWorld, sv *cluster.ServiceSpec) {
	a = newAgentWorld(t, effect, 0, func(p *cluster.ProcessSpec, c *Config) {
		sv = &cluster.ServiceSpec{Name: c.Service, Processes: []cluster.ProcessSpec{*p}, Volumes: make([]cluster.VolumeSpec, 1)}
	})
	return a, sv
}

func TestSweep(t *testing.T) {
	for _, c := range []struct {
		effect, monitor, stop string
		mayStop               bool
		actions, codes        string
	}{
		{"processes", "exit 7", "", true, "probe", ""},
		{"processes", "exit 0", "rm monitor", true, "probe stop probe", "0 7"},
		{"processes", "exit 8", "", true, "probe stop probe", "8 8"},
		{"processes", "exit 1", "rm monitor", true, "probe stop probe", "1 7"},
		{"processes", "exit 0", "", false, "probe", "0 0"},
		{"processes", "kill -9 $$", "", true, "probe", "-1 -1"},
		{"processes", "exit 5", "", true, "probe", ""},
		{"persistent", "exit 5", "", true, "probe", "5 5"},
	} {
		t.Run(c.monitor, func(t *testing.T) {
			a, sv := newSweepWorld(t, c.effect)
			a.replace("monitor", c.monitor)
			a.replace("stop", c.stop)
			strays, ok := Sweep(t.Context(), sv, nil, func() bool { return c.mayStop })
			codes := ""
			for _, s := range strays {
				codes += fmt.Sprintf("%d %d", s.Found.Code, s.Last.Code)
			}
			if a.wantActions(c.actions); !ok || codes != c.codes {
				t.Errorf("got %q, %v, want %q", codes, ok, c.codes)
			}
		})
	}
}

func TestASweepNeverStopsWhatTheSupervisorStarts(t *testing.T) {
	a, sv := newSweepWorld(t, "processes")
	a.replace("monitor", "rm monitor; exit 0")
	a.replace("stop", "rm stop; printf 'hangs ' >> actions; sleep 1000")
	sweep := func() bool { _, ok := Sweep(t.Context(), sv, nil, func() bool { return true }); return ok }
	completed := make(chan bool, 1)
	go func() { completed <- sweep() }()
	for limit := time.Now().Add(tier.Hang); !strings.Contains(a.read("actions"), "hangs") && time.Now().Before(limit); {
		time.Sleep(time.Millisecond)
	}
	if a.start(Active); <-completed || sweep() {
		t.Error("a sweep has completed next to the supervisor")
	}
	a.wantActions("probe stop hangs probe start")
}

func TestASweepLeavesTheResourceOfAnotherServiceAlone(t *testing.T) {
	a, sv := newSweepWorld(t, "processes")
	a.start(Active)
	sv.Name += "-other"
	a.replace("monitor", "exit 0")
	if strays, ok := Sweep(t.Context(), sv, nil, func() bool { return true }); !ok || len(strays) > 0 || strings.Contains(a.read("actions"), "stop") {
		t.Errorf("strays %v after the actions %q", strays, a.read("actions"))
	}
}
