package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
)

func TestASplitGroupIsToldFromAMove(t *testing.T) {
	seen := func(site, member string, ms int) sighting {
		at := cluster.Instant(time.Duration(ms) * time.Millisecond)
		return sighting{site, member, at, at.Add(time.Millisecond)}
	}
	move := []sighting{seen("paris", webName, 0), seen("paris", ledgerName, 200), seen("lyon", ledgerName, 600), seen("lyon", webName, 800)}
	if split := splitAt(move); split != "" {
		t.Errorf("a move counts as a split: %s", split)
	}
	if splitAt(append(move, seen("paris", webName, 700))) == "" {
		t.Error("the front end stayed behind, and that was not found")
	}
}

// The commands of docs/guides/groups.md, with Apache, an application server and PostgreSQL.
func TestCommandsApplyToAWholeGroup(t *testing.T) {
	if _, err := os.Stat(apacheProgram); os.Getenv("HANODE_GROUPS") == "" || err != nil || postgres.Find() == "" {
		t.Skip("needs Apache, PostgreSQL and HANODE_GROUPS=1; run make test-groups")
	}
	w := twoSites(t, siteSetting{group: true, postgres: postgres.Find()})
	says := func(node, command string, want ...string) {
		w.do(func() error {
			out, err := w.command(w.ctx, node, strings.Fields(command)...)
			t.Logf("%s# hanode %s\n%s", node, command, out)
			for _, text := range want {
				if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), text) {
					err = errors.Join(err, fmt.Errorf("hanode %s does not say %q", command, text))
				}
			}
			return err
		})
	}
	const group = "group shop (echo, ledger, app, web)"
	says(nodeA, "status", "group shop starts in the order echo, ledger, app, web")
	says(nodeD, "site status", "moves between sites as a unit", "none (no volumes)")
	says(nodeD, "site switchover web --plan", group, "stop web gracefully", "start web")
	says(nodeA, "simulate --runs 5 a dies", "fails over to b")

	run := w.play(&siteRow{distance: 50 * time.Millisecond, play: func(p *sitePlay) {
		says(nodeA, "service stop shop --yes", group+" is stopped")
		says(nodeA, "service start web --group --yes", group+" is active")
		p.serves(p.paris)
		says(nodeD, "site switchover web --yes", group+" is active at lyon")
		p.serves(p.lyon)
		says(nodeD, "explain web", "group shop")
	}}, 1, 0)
	if len(run.Problems) > 0 || run.Loss[ledgerName].Lost+run.Loss[serviceName].Lost > 0 {
		t.Fatalf("planned moves: %+v", run)
	}

	// A stopped database delays no failover of the application server, but it does delay a start.
	w.order(nodeA, "service", "stop", ledgerName, "--yes")
	w.order(nodeA, "wait", appName, "--for", "locally-protected", "--timeout", "1m")
	w.order(nodeA, "service", "stop", appName, "--yes")
	if err := w.ask(nil, nodeA, "service", "start", appName, "--yes"); w.err == nil && err == nil {
		t.Error("the application server started without its database")
	}
	says(nodeA, "explain shop", "stopped")
	says(nodeA, "explain app", "app starts after ledger, which is not ready")
	w.until("web to be degraded", func() error {
		var st api.Status
		out, _ := w.command(w.ctx, nodeA, "status", "--json") // its exit status says that app is down
		if err := json.Unmarshal(out, &st); err != nil || !slices.Contains(st.Service(webName).ProtectionReasons, api.ReasonStartOrder) {
			return fmt.Errorf("%s: %v", out, err)
		}
		return nil
	})
	w.order(nodeA, "service", "start", ledgerName, "--yes")
	w.settle()

	p := &sitePlay{siteWorld: w}
	p.kill(p.paris.hosts...)
	w.until("the failover", func() error { return w.ask(nil, nodeD, "site", "failover", appName, "--plan") })
	says(nodeD, "site failover app --i-have-verified-off=paris --yes", group+" is active at lyon", "for ledger, at most")
	w.serves(w.lyon)

	p.kill(w.lyon.hosts...)
	w.boot(w.lyon.hosts...)
	w.until("the claim", func() error { return w.ask(nil, nodeD, "site", "claim", shopName, "--plan") })
	says(nodeD, "site claim shop --i-have-verified-off=paris --yes", group+" is active at lyon")
	w.serves(w.lyon)
}

// A service without a volume, one with only a memory region, and two that requires joins.
func TestServicesWithoutVolumesHaveASecondSite(t *testing.T) {
	if os.Getenv("HANODE_GROUPS") == "" {
		t.Skip("needs HANODE_GROUPS=1; run make test-groups")
	}
	w := twoSites(t, siteSetting{})
	block := func(name, keys string) string {
		return fmt.Sprintf("service %q {\nnodes = [\"a\", \"b\"]\nremote \"lyon\" {}\n%s\nprocess \"p\" {\nstart = [\"/bin/sleep\", \"1000\"]\nready = \"started\"\n}\n}\n", name, keys)
	}
	w.applySpec(nodeA, w.clusterBlock()+w.serviceBlocks()+block("plain", "")+block("cache", `memory "m" { size = "1MiB" }`)+block("sidecar", `requires = ["echo"]`))
	for _, verb := range []string{"switchover", "failback"} {
		for service, want := range map[string]string{"plain": "plain is active on", "cache": "memory regions", "sidecar": "group echo (echo, sidecar) is active at"} {
			var out []byte
			w.until(service+" to run", func() error {
				return w.ask(nil, map[string]string{"switchover": nodeA, "failback": nodeD}[verb], "wait", service, "--for", "active", "--timeout", "20s")
			})
			w.do(func() (err error) {
				out, err = w.command(w.ctx, nodeA, "site", verb, service, "--yes")
				return err
			})
			if text := strings.Join(strings.Fields(string(out)), " "); w.err == nil && !strings.Contains(text, want) {
				t.Errorf("site %s %s does not say %q: %s", verb, service, want, text)
			}
		}
	}
	w.serves(w.paris)
}
