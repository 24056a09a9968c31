package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

func onlyForLongGuides(t *testing.T) {
	t.Helper()
	if os.Getenv("HANODE_LONG_GUIDES") == "" {
		t.Skip("takes minutes: make test-long-guides")
	}
}

func emptyOffice(t *testing.T) *office {
	t.Helper()
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	return openOffice(t, ctx, programs(t))
}

// addsLocation adds a machine with the programs, on a network of its own, and returns that network.
func (o *office) addsLocation(name string, number int) int {
	o.Helper()
	link, err := o.world.AddLink(o.ctx)
	must(o.T, err)
	_, err = o.world.Add(o.ctx, world.Spec{Name: name, Nics: []world.Nic{{Link: link, Prefix: fmt.Sprintf("10.0.0.%d/24", number), MAC: fmt.Sprintf("02:00:00:00:00:%d", number)}}})
	must(o.T, err)
	o.furnish(name)
	must(o.T, os.CopyFS(o.at(name, "/root/bin"), os.DirFS(o.at(nodeA, "/root/bin"))))
	return link
}

func TestGuideStretchedPair(t *testing.T) {
	onlyForLongGuides(t)
	const nice, oneWay, files = "x", 10 * time.Millisecond, 50
	o := emptyOffice(t)
	atLyon, atNice := o.addsLocation(lyon, 14), o.addsLocation(nice, 15)
	wires := func(parisLyon, parisNice bool) {
		for _, w := range []world.Wire{{B: atLyon, Cut: !parisLyon}, {B: atNice, Cut: !parisNice}, {A: atLyon, B: atNice}} {
			w.Delay = oneWay
			must(t, o.world.Join(o.ctx, w))
		}
	}
	wires(true, true)
	o.opens("Setting up a stretched pair").rest()

	began := time.Now()
	o.types(nodeA, fmt.Sprintf("set -e; for i in $(seq %d); do echo $i > /srv/db/f$i; sync /srv/db/f$i; done", files))
	if each := time.Since(began) / files; each < 2*oneWay {
		t.Errorf("an fsync takes %v, so it cannot have waited for the other location", each)
	}
	wires(false, false)
	isolated := time.Now()
	o.sees(nice, fmt.Sprintf("curl -sf --max-time 1 http://10.0.0.51:8081/f%d", files), fmt.Sprint(files), siteWait)
	t.Logf("lyon answered %v after paris was isolated", time.Since(isolated).Round(10*time.Millisecond))
	o.types(lyon, fmt.Sprintf(`set -e; for i in $(seq %d); do test "$(cat /srv/db/f$i)" = $i; done`, files))
	if _, exit := o.sh(nodeA, "touch /srv/db/stale"); exit == 0 {
		t.Error("paris accepts a write after the failover")
	}
	wires(true, true)
	o.sees(lyon, "hanode status", "PROTECTED", siteWait)

	wires(false, true)
	o.writes(lyon, "alone")
	o.sees(lyon, "hanode status", "DEGRADED", siteWait)
	wires(true, true)
	o.sees(lyon, "hanode status", "PROTECTED", siteWait)
	o.types(lyon, "hanode failback db")
	o.sees(nice, "curl -sf --max-time 1 http://10.0.0.51:8081/alone", "alone", siteWait)
}

func TestGuideBothSitesDuringAPartition(t *testing.T) {
	onlyForLongGuides(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.cutsLine(true)
	o.opens("Starting the second site too").rest()
	paris := o.dbActive()
	for host, site := range map[string]string{paris: "paris", lyon: "lyon"} {
		o.writes(host, site)
		o.types(host, "echo "+site+" >> /srv/db/first && sync /srv/db/first")
	}
	o.servedAt(nodeA, "paris")
	o.servedAt(lyon, "lyon")
	o.cutsLine(false)
	o.sees(nodeA, "hanode status", "away (lyon)", siteWait)
	o.followed()

	var list api.VolumeAnswer
	o.until("both nodes at paris have a divergent set", siteWait, func() bool {
		out, _ := o.sh(nodeA, "hanode volume divergent list db/data --json")
		return json.Unmarshal([]byte(out), &list) == nil && len(list.Sets) == 2
	})
	page := o.opens("Merging the two sites")
	for i := range page.left {
		if s := &page.left[i]; strings.Contains(s.line, "discard") {
			s.line = strings.Replace(s.line, "SET", list.Sets[0].Set+" --yes", 1) + " && " + strings.Replace(s.line, "SET", list.Sets[1].Set+" --yes", 1)
		} else {
			s.line = strings.Replace(s.line, "SET", list.Sets[0].Set, 1)
		}
	}
	for len(page.left) > 0 {
		t.Log(page.next(1))
	}
	if got := o.types(o.dbActive(), "cd /srv/db && cat paris lyon first first.theirs | xargs"); got != "paris lyon first lyon first paris\n" {
		t.Errorf("after the merge, the files have %q", got)
	}
}

// waitsFiveMinutes polls until a failover has happened, and checks when that was.
func (o *office) waitsFiveMinutes(fault time.Time, slack time.Duration, movedOver func() bool) {
	o.Helper()
	for !movedOver() && time.Since(fault) < 5*time.Minute+slack {
		must(o.T, sleep(o.ctx, 2*time.Second))
	}
	took := time.Since(fault)
	o.Logf("the wait ended %v after the fault", took.Round(time.Second))
	if took < 5*time.Minute-time.Second || took >= 5*time.Minute+slack {
		o.Errorf("want a failover after 5 minutes, and at most %v later", slack)
	}
}

func TestGuideFiveMinutesForAnApplication(t *testing.T) {
	onlyForLongGuides(t)
	o := emptyOffice(t)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.opens("Five minutes for an application").rest()
	fault := time.Now()
	o.types(nodeA, "rm /srv/app/alive")
	o.sees(nodeA, "hanode check list", "failing", siteWait)
	o.waitsFiveMinutes(fault, time.Minute, func() bool {
		_, exit := o.sh(witnessHost, "curl -sf --max-time 1 http://10.0.0.52:8080/alive")
		return exit == 0
	})
	o.tells(nodeB, "hanode explain app", api.ExitDone, "b took over")
}

func TestGuideFiveMinutesForASite(t *testing.T) {
	onlyForLongGuides(t)
	const arbiter = "x"
	o := twoOffices(t)
	o.linksAndShares()
	link := o.addsLocation(arbiter, 15)
	for _, site := range []int{0, 1} {
		must(t, o.world.Join(o.ctx, world.Wire{A: site, B: link, Delay: far}))
	}
	token, err := tokenIn([]byte(o.types(arbiter, "./bin/witness arbiter add shop --advertise 10.0.0.15 --start --json 2> /dev/null")))
	must(t, err)
	o.types(nodeA, "hanode site arbiter join --token "+token)
	_, keys, _ := strings.Cut(o.opens("Five minutes for a site").page.text, "```text\n")
	keys, _, _ = strings.Cut(keys, "\n```")
	o.types(nodeA, changedSpec(`/^service "db"/a `+strings.ReplaceAll(keys, "\n", `\n`)))
	o.until("the failover is automatic", siteWait, func() bool { s := o.sites(lyon).Services; return len(s) == 1 && s[0].Failover == "automatic" })
	o.followed()
	fault := time.Now()
	o.switchesOff(nodeA, nodeB, witnessHost)
	o.waitsFiveMinutes(fault, time.Minute, func() bool {
		_, exit := o.sh(lyon, "curl -sf --max-time 1 http://10.0.0.61:8081/first")
		return exit == 0
	})
}
