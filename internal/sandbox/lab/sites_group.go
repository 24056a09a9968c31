package lab

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// The shop is a group of four services: Apache starts after an application server, which starts after
// PostgreSQL. The hot service of the other rows is a member too, and has a second volume.
const (
	shopName   = "shop"
	shopFigure = "outage of the shop ms"
)

func (w *siteWorld) shopFile(name string) string {
	return filepath.Join(w.bed.world.Dir(), "shop-"+name)
}

func (w *siteWorld) shopArgv(args ...string) []byte {
	argv, _ := json.Marshal(w.selfWith(append([]string{shopCommand}, args...)...)) // strings always can be
	return argv
}

// shopKeys are what makes a service a member of the shop. Its hooks record the order as its neighbors see it.
func (w *siteWorld) shopKeys(name string) string {
	if !w.group {
		return ""
	}
	keys, chain := fmt.Sprintf("group = %q\n", shopName), []string{ledgerName, appName, webName}
	hook := func(event, other string) {
		keys += fmt.Sprintf("hook %q {\n  at = \"before-%[1]s\"\n  exec = %s\n  timeout = \"1m\"\n}\n", event, w.shopArgv("hook", event, name, other, w.shopFile("order")))
	}
	i := slices.Index(chain, name)
	if i < 0 {
		return keys
	}
	if i > 0 {
		keys += fmt.Sprintf("after = [%q]\n", chain[i-1])
		hook("start", chain[i-1])
	}
	if i < len(chain)-1 {
		hook("stop", chain[i+1])
	}
	_, port, _ := strings.Cut(tierAddress(name, ""), ":")
	check := fmt.Sprintf(`http = "http://127.0.0.1:%s/alive"`, port)
	if name == ledgerName {
		check = fmt.Sprintf(`postgres = "host=127.0.0.1 port=%s user=postgres"`, port)
	}
	return keys + fmt.Sprintf("check \"answers\" {\n  %s\n  timeout = \"10s\"\n  failures = 10\n}\n", check)
}

// shopBlocks are the two services without a volume. Apache prefers the node that the others do not.
func (w *siteWorld) shopBlocks() (text string) {
	if !w.group {
		return ""
	}
	for name, nodes := range map[string][2]string{appName: {nodeA, nodeB}, webName: {nodeB, nodeA}} {
		start := w.shopArgv(appName)
		if name == webName {
			start = w.shopArgv(webName, "/srv/apache")
		}
		here, _, _ := strings.Cut(tierAddress(name, w.paris.name), ":")
		there, _, _ := strings.Cut(tierAddress(name, w.lyon.name), ":")
		text += fmt.Sprintf("service %q {\nnodes = [%q, %q]\n%s%sprocess %[1]q {\n  start = %[6]s\n  start_timeout = \"2m\"\n}\n}\n",
			name, nodes[0], nodes[1], w.siteKeys(here, there), w.shopKeys(name), start)
	}
	return text
}

func (w *siteWorld) watchShop(at place) {
	if w.group {
		w.start(at.client, "shop", shopCommand, "watch", at.name, w.shopFile(at.name))
	}
}

// shopServes waits until an order passes through all three tiers of a site.
func (w *siteWorld) shopServes(at place) {
	if w.group {
		w.until("all tiers of the shop to respond at "+at.name, func() error {
			_, err := w.exec(at.client, w.selfWith(shopCommand, "order", at.name)...)
			return err
		})
	}
}

// sighting is one answer of a member at a site. It was given at some time between start and end.
type sighting struct {
	site, member string
	start, end   cluster.Instant
}

// splitAt finds a member that answered at one site between two answers at the other site, which are so
// close that the group cannot have moved there and back. It returns "" if there is none.
func splitAt(all []sighting) string {
	slices.SortFunc(all, func(a, b sighting) int { return cmp.Compare(a.start, b.start) })
	for i, before := range all {
		var between *sighting
		for k := i + 1; k < len(all) && all[k].start.Sub(before.end) < time.Second; k++ {
			switch s := &all[k]; {
			case s.site != before.site && between == nil && s.start > before.end:
				between = s
			case s.site == before.site && between != nil && s.start > between.end:
				return fmt.Sprintf("%s answered at %s between answers of %s and %s at %s", between.member, between.site, before.member, s.member, s.site)
			}
		}
	}
	return ""
}

// judgeShop fails the run if the group was split, or started or stopped out of order.
func (p *sitePlay) judgeShop() {
	if !p.group || p.err != nil {
		return
	}
	var all []sighting
	for _, at := range p.places() {
		lines, _ := os.ReadFile(p.shopFile(at.name)) // missing if nothing has ever answered there
		for line := range strings.Lines(string(lines)) {
			s := sighting{site: at.name}
			if _, err := fmt.Sscan(line, &s.member, &s.start, &s.end); err == nil && s.start > p.begin {
				all = append(all, s)
			}
		}
		for _, r := range p.bed.coll.Since(at.client, p.begin) {
			if r.Why == probe.OK {
				all = append(all, sighting{at.name, serviceName, r.Start, r.End})
			}
		}
	}
	if split := splitAt(all); split != "" {
		p.fail("the group was split: %s", split)
	}
	hooks, _ := os.ReadFile(p.shopFile("order")) // missing if nothing has started or stopped
	_ = os.Remove(p.shopFile("order"))
	counts := map[string]int{}
	for line := range strings.Lines(string(hooks)) {
		var site, event, tier, other string
		var answered bool
		if _, err := fmt.Sscan(line, &site, &event, &tier, &other, &answered); err != nil {
			p.fail("cannot read the record of a hook, %q: %v", line, err)
		} else if counts[event]++; answered != (event == "start") {
			p.fail("wrong order: at the %s of %s at %s, it was %t that %s answered", event, tier, site, answered, other)
		}
	}
	for _, at := range p.places() {
		for _, member := range p.services() {
			moved := slices.ContainsFunc(all, func(s sighting) bool { return s.site == p.lyon.name })
			if (moved || at.name == p.paris.name) && !slices.ContainsFunc(all, func(s sighting) bool { return s.site == at.name && s.member == member }) {
				p.fail("%s never answered at %s", member, at.name)
			}
			if moved && (counts["start"] < 4 || counts["stop"] < 2) {
				p.fail("the group moved to lyon and back, but its hooks recorded only %v", counts)
				return
			}
		}
	}
	p.figure("starts checked for order", float64(counts["start"]))
	p.figure("stops checked for order", float64(counts["stop"]))
}
