package lab

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/sandbox"
)

func parsed(t *testing.T, text string) *cluster.Spec {
	t.Helper()
	s, wrong := spec.Parse("spec", []byte(text))
	if len(wrong) > 0 {
		t.Fatalf("%+v in\n%s", wrong, text)
	}
	return s
}

func TestASpecIsChangedAsLittleAsItsTrialNeeds(t *testing.T) {
	const text = `# ours

alert "night" {
  mail = "night@example.org"
}

service "web" {
  nodes    = ["lb1", "lb2"] # both
  failback = "automatic"

  vip "192.0.2.50/24" {
    interface = "bond0"
  }

  vip "2001:db8::50/64" {}

  volume "data" {
    path = "/srv/web"
  }

  process "nginx" {
    start   = ["/no/such/nginx"]
    standby = "hot"
  }

  check "page" {
    http = "http://127.0.0.1:8080/"
  }
}
`
	s := parsed(t, text)
	why := whyStandIn(s.Service("web"), isProgram, isUser)
	if why != "/no/such/nginx is not installed on this machine" {
		t.Errorf("%q", why)
	}
	for _, standIns := range []map[string]string{{}, {"web": why}} {
		out, err := forTrial([]byte(text), s, standIns, []string{"/lab/hanode", "demo"})
		must(t, err)
		web := parsed(t, string(out)).Service("web")
		if web.VIPs[0].Interface != "eth1" && web.VIPs[1].Interface != "eth1" || web.VIPs[0].Interface == web.VIPs[1].Interface || web.Volumes[0].Backing != "/plain/web-data" || web.Failback != "manual" || !web.Hot() {
			t.Errorf("%s", out)
		}
		if strings.Contains(string(out), "night@") || !strings.Contains(string(out), "# ours") {
			t.Errorf("%s", out)
		}
		if standIn := slices.Contains(web.Processes[0].Start, standInCommand); standIn != (len(standIns) > 0) || standIn && web.Checks[0].Target != "127.0.0.1:8001" {
			t.Errorf("%s", out)
		}
	}
}

func TestAHookWhoseProgramIsAbsentBringsAStandIn(t *testing.T) {
	s := parsed(t, `service "web" {
  nodes = ["a", "b"]
  hook "tell" {
    at   = "after-start"
    exec = ["/no/such/notify.sh"]
  }
}`)
	if why := whyStandIn(s.Service("web"), isProgram, isUser); why != "/no/such/notify.sh is not installed on this machine" {
		t.Errorf("%q", why)
	}
}

func TestAUnitIsRehearsedWithItsOwnProgram(t *testing.T) {
	alongside(t)
	const unit = "[Service]\nEnvironment=WORD=well\nExecStartPre=/bin/touch /run/prepared\n" +
		"ExecStart=/bin/sh -c 'ls /run/prepared && printenv WORD && exec sleep infinity'\n"
	text := "\ufeff" + strings.ReplaceAll(`service "web" {
  nodes = ["a", "b"]
  vip "192.0.2.50/24" {} // ours
  process "p" { systemd = "web.service" }
  check "unit" { systemd = "web.service" }
}
`, "\n", "\r\n")
	c := Trial{Text: []byte(text), Self: []string{filepath.Join(programs(t), "hanode"), "demo"},
		FromUnit: func(name string) (string, error) { return spec.FromUnit(name, []string{unit}, os.ReadFile) }}
	inlined, notes := c.withoutSystemd()
	r, err := sandbox.Rehearse(t.Context(), sandbox.Trial{Text: inlined, Program: c.Self[0]}, "web", "b")
	must(t, err)
	if !r.Ready || !slices.Contains(r.Output, "p: well") || len(notes) != 2 || r.Decision == nil {
		t.Errorf("%+v", r)
	}
}

func TestNetworksThatOverlapAreOne(t *testing.T) {
	nets := networksOf(parsed(t, `service "a" {
  nodes = ["x", "y"]
  vip "192.0.2.33/25" {}
  vip "192.0.2.1/24" {}
  vip "192.0.2.2/32" {
    interface = "eth0"
  }
  vip "203.0.113.9/28" {}
}`))
	if len(nets) != 2 || nets[0].prefix.String() != "192.0.2.0/24" || nets[0].next().String() != "192.0.2.3/24" {
		t.Errorf("%+v", nets)
	}
}

func TestHowLongNobodyAnswered(t *testing.T) {
	const s = cluster.Instant(time.Second)
	answers := []cluster.Instant{1 * s, 2 * s, 3 * s, 7 * s, 8 * s}
	for _, x := range []struct {
		from, to cluster.Instant
		want     time.Duration
		ok       bool
	}{{2 * s, 8 * s, 4 * time.Second, true}, {3 * s, 6 * s, 3 * time.Second, false}, {7 * s, 8 * s, time.Second, true}, {9 * s, 10 * s, time.Second, false}} {
		if got, ok := longestSilence(answers, x.from, x.to); got != x.want || ok != x.ok {
			t.Errorf("%d to %d: %v, %v", x.from/s, x.to/s, got, ok)
		}
	}
}

// played are the shapes of keepalived's files that are served: what their nodes are called, and which programs they run, is put in the place of that.
var played = []string{"one-address", "two-crossed-addresses", "gateway-with-routes", "cache-whose-role-scripts-change", "database-with-python-scripts", "check-that-lowers-the-priority", "network-card-moved-by-scripts"}

var (
	nodesRE = regexp.MustCompile(`nodes( +)= \["(\w+)", "(\w+)"\]`)
	execRE  = regexp.MustCompile(`exec( +)= \["[^"]+"`)
	nameRE  = regexp.MustCompile(`(?m)^service "`)
)

// What a person has comes over from keepalived, beside services with all that a trial has an answer to. Nothing of it reaches this machine.
func TestAPersonsOwnSpecFailsOverInNamespaces(t *testing.T) {
	alongside(t)
	var text strings.Builder
	for i, shape := range played {
		b, err := os.ReadFile(filepath.Join("../../admin/import/convert/testdata", shape, "want.hcl"))
		must(t, err)
		s := nodesRE.ReplaceAllStringFunc(withoutClusterBlock(string(b)), func(l string) string {
			if shape == "two-crossed-addresses" && strings.Contains(l, `["right"`) {
				return `nodes = ["lb-north-2", "lb-north-1"]`
			}
			return `nodes = ["lb-north-1", "lb-north-2"]`
		})
		s = execRE.ReplaceAllString(s, `exec$1= ["/bin/echo"`)
		text.WriteString(nameRE.ReplaceAllString(s, `service "k`+string(rune('0'+i))+`-`))
	}
	data := t.TempDir()
	must(t, os.WriteFile(filepath.Join(data, "of-this-machine"), []byte("x"), 0o600))
	text.WriteString(`
service "unit" {
  nodes = ["lb-north-1", "lb-north-2"]
  vip "198.51.100.9/24" {}
  process "p" {
    systemd = "no-such-unit.service"
  }
}
service "files" {
  nodes = ["lb-north-1", "lb-north-2"]
  volume "data" {
    path = "/var/lib/hanode-trial"
  }
  process "p" {
    start = ["/bin/sh", "-c", "echo x >> /var/lib/hanode-trial/starts; touch /etc/hanode-trial; exec sleep inf"]
  }
}
service "data" {
  nodes = ["lb-north-1", "lb-north-2"]
  volume "data" {
    path = "` + data + `"
  }
  process "p" {
    start = ["/bin/sh", "-c", "grep -q x ` + data + `/of-this-machine && echo y >> ` + data + `/of-this-machine && exec sleep inf"]
  }
}
service "sick" {
  nodes = ["lb-north-1", "lb-north-2"]
  vip "198.51.100.10/24" {}
  process "p" {
    start = ["/bin/sh", "-c", "echo no such configuration >&2; exit 3"]
  }
}
`)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var said strings.Builder
	r, err := Try(ctx, Trial{Text: []byte(text.String()), Out: &said, Self: []string{filepath.Join(programs(t), "hanode"), "demo"}})
	t.Log(said.String())
	must(t, err)
	if r.Verdict != "pass" || len(r.StandIns) != 2 || r.StandIns["unit"] == "" || !strings.Contains(r.StandIns["sick"], "no such configuration") {
		t.Errorf("%+v", r)
	}
	moves := map[string]int{}
	for _, m := range r.Moves {
		moves[m.What]++
		if m.Address != "" && m.OutageMS <= 0 || m.Decision == nil {
			t.Errorf("%+v", m)
		}
	}
	if moves["node-dead"] < len(played) || moves["switchover"] != mostTried {
		t.Errorf("%v", moves)
	}
	if b, err := os.ReadFile(filepath.Join(data, "of-this-machine")); err != nil || string(b) != "x" {
		t.Errorf("the data of this machine were changed: %q, %v", b, err)
	}
	for _, left := range []string{"/etc/hanode-trial", "/var/lib/hanode-trial"} {
		if _, err := os.Lstat(left); err == nil {
			t.Errorf("%s is on this machine now", left)
		}
	}
}
