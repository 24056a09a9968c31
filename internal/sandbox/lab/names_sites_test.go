package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/daemons"
)

func TestTwoSitesHaveAnArbiterAndTellTheirClients(t *testing.T) {
	if why := daemons.Missing(daemons.NamedProgram, daemons.BIRDProgram); why != "" {
		t.Skip(why)
	}
	w := twoSites(t, siteSetting{names: true, wrapped: withHealth})
	t.Run("the page about the arbiter", func(t *testing.T) { typeArbiterPage(t, w) })
	t.Run("hooks, pages and client", func(t *testing.T) { followSiteMoves(t, w) })
}

// typeArbiterPage goes through the page twice. The second time the witness runs already.
func typeArbiterPage(t *testing.T, w *siteWorld) {
	page, err := os.ReadFile("../../../docs/guides/sites.md")
	must(t, err)
	refused := func(says string, args ...string) {
		t.Helper()
		if err := w.ask(nil, nodeD, args...); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v: got %v, want %q", args[:3], err, says)
		}
	}
	refused("is a join token for a node", "site", "arbiter", "join", "--token", w.tokenOf(nodeA, "token", "create"))
	refused("has no arbiter", "site", "arbiter", "status")
	var token string
	for _, node := range []string{nodeD, nodeB} {
		for _, line := range regexp.MustCompile(`(?m)^hanode(-witness| site arbiter) .*`).FindAllString(string(page), -1) {
			args := strings.Fields(strings.NewReplacer("TOKEN", token, "10.3.0.9", address(arbiterHost, 0)).Replace(line))
			host := node
			if args[0] == "hanode-witness" {
				host, args = arbiterHost, append(args, "--data", w.dataDir(arbiterHost))
			}
			switch args = args[1:]; {
			case slices.Contains(args, "add"):
				if token = w.tokenOf(host, args...); node == nodeD {
					w.do(func() error { return w.spawnDaemon(w.ctx, host) })
				}
				refused("is an arbiter token", "site", "join", "--token", token)
			case slices.Contains(args, "status"):
				w.until(line, func() error {
					out, err := w.command(w.ctx, host, args...)
					if err == nil && (!strings.Contains(string(out), "paris") || !strings.Contains(string(out), "lyon")) {
						err = fmt.Errorf("it does not name both sites:\n%s", out)
					}
					return err
				})
				w.order(node, "site", "arbiter", "join")
			default:
				w.order(host, args...)
			}
			must(t, w.err)
		}
	}
}

func followSiteMoves(t *testing.T, w *siteWorld) {
	third, file := outsider{t, w.host(namesHost)}, filepath.Join(w.bed.world.Dir(), "hooks")
	var hooks, want string
	for _, at := range []string{"before-site", "after-site"} {
		script := "echo $HANODE_AT $HANODE_OLD_SITE $HANODE_OLD_ADDRESS $HANODE_NEW_SITE $HANODE_NEW_ADDRESS >> " + file
		hooks += fmt.Sprintf("hook %q {\nat = %[1]q\nexec = [\"/bin/sh\", \"-c\", %q]\n}\n", at, script)
	}
	blocks := strings.Replace(w.serviceBlocks(), "server =", "ttl = \"1h\"\nserver =", 1)
	w.applySpec(nodeA, w.clusterBlock()+strings.Replace(blocks, "process ", hooks+"process ", 1))
	nodes := []string{nodeA, nodeB, nodeD}
	pages := []string{address(nodeA, 0), address(nodeB, 0), address(nodeD, 0)}
	connected := third.follows(serviceName, pages...)
	servedAt := func(at place) {
		t.Helper()
		node := w.serves(at)
		w.until("the other site is ready", func() error { return w.readyAt(at) })
		must(t, w.err)
		connected(node, at.vip)
		codes := []string{"503", "503", "503"}
		codes[slices.Index(nodes, node)] = "200"
		third.gets(strings.Join(codes, " "), append([]string{"page", "/service/echo/active"}, pages...)...)
		third.awaits("the hooks", strings.TrimSpace(want), func() string { b, _ := os.ReadFile(file); return string(b) })
	}
	servedAt(w.paris)
	for _, move := range [][2]place{{w.paris, w.lyon}, {w.lyon, w.paris}} {
		from, to := move[0], move[1]
		w.order(nodeA, "site", "switchover", serviceName, "--to", to.name, "--yes")
		told := fmt.Sprintln(from.name, from.vip, routedVIP, to.name, to.vip, routedVIP)
		want += "before-site " + told + "after-site " + told
		servedAt(to)
		w.until("explain tells of caches", func() error {
			out, err := w.command(w.ctx, to.nodes[0], "explain", serviceName)
			if err == nil && !strings.Contains(strings.Join(strings.Fields(string(out)), " "), "caches may return "+from.vip) {
				err = fmt.Errorf("it says:\n%s", out)
			}
			return err
		})
	}
	w.settle()
	w.order(nodeA, "switchover", serviceName, "--yes") // within the site: no hook runs
	servedAt(w.paris)
}

// The site that is cut off keeps its quorum, and its log goes on naming an active node.
func TestASiteThatIsCutOffSendsItsClientsAway(t *testing.T) {
	if os.Getenv("HANODE_SITES") == "" {
		t.Skip("waits for a ticket to run out: set HANODE_SITES=1")
	}
	w := twoSites(t, siteSetting{ticket: 10 * time.Second, wrapped: withHealth})
	a, b, d := address(nodeA, 0), address(nodeB, 0), address(nodeD, 0)
	third := outsider{t, w.host(namesHost)}
	connected := third.follows(serviceName, a, b, d)
	connected(w.serves(w.paris), w.paris.vip)
	w.wires(parisCut)
	connected(nodeD, w.lyon.vip)
	third.gets("200", "page", "/service/echo/active", d)
	codes, err := w.exec(client, third.command("page", "/service/echo/active", a, b)...)
	if codes != "503 503 " {
		t.Errorf("lyon serves, and the nodes of paris answer %q (%v)", codes, err)
	}
}
