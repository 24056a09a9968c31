package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// twoSites builds a world of sites for a test, which fails with the world's first error.
func twoSites(t *testing.T, set siteSetting) *siteWorld {
	t.Helper()
	return twoSitesOf(t, "", set)
}

// twoSitesOf is twoSites with the programs in a directory; "": those of this tree.
func twoSitesOf(t *testing.T, dir string, set siteSetting) *siteWorld {
	t.Helper()
	if alongside(t); dir == "" {
		dir = programs(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	set.profile, set.writes = "normal", 50*time.Millisecond
	w := openSites(ctx, Config{Self: testSelf(t), Hanode: filepath.Join(dir, "hanode"), Witness: filepath.Join(dir, "witness")}, set)
	t.Cleanup(func() {
		defer cancel()
		if w.err != nil {
			t.Error(w.err)
		}
		for host := range w.daemons {
			if t.Failed() {
				t.Logf("the log of %s ends with: %s", host, w.host(host).Tail("daemon", 6000))
			}
		}
		must(t, w.close())
	})
	if w.err != nil {
		t.FailNow()
	}
	return w
}

// A person declares paris off while it runs. The clients of the lab must see both sites serve. What
// paris wrote meanwhile is merged at lyon, across the line, and is at paris after the failback.
func TestAFalseDeclarationIsSeenAndWhatBothSitesWroteIsMerged(t *testing.T) {
	w := twoSites(t, siteSetting{})
	inVolume := func(at place, script string) {
		node := w.serves(at)
		w.do(func() error {
			_, err := w.exec(node, "/bin/sh", "-ec", "cd "+echoPath+"; "+script)
			return err
		})
	}
	inVolume(w.paris, "echo common > notes")
	w.until("lyon has the notes", func() error {
		_, err := w.exec(nodeD, "/bin/grep", "common", "/srv/.hanode-echo/tree/notes")
		return err
	})
	run := w.play(&siteRow{distance: 50 * time.Millisecond, play: func(p *sitePlay) {
		p.wires(parisCut)
		p.orderFailover()
		inVolume(p.lyon, "echo lyon > offer")
		inVolume(p.paris, "echo paris >> notes; seq 200000 > offer")
		p.wires(nil)
		var list api.VolumeAnswer
		p.until("lyon sees the sets of paris", func() error {
			if err := p.ask(&list, nodeD, "volume", "divergent", "list", serviceName); err != nil || len(list.Sets) == 0 {
				return fmt.Errorf("%v: %v", list.Text, err)
			}
			return nil
		})
		p.until("the set is merged", func() error {
			return p.ask(nil, nodeD, "volume", "divergent", "merge", serviceName, list.Sets[0].Set, "--policy", "both", "--yes")
		})
	}}, 1, 0)
	inVolume(w.paris, "grep paris notes; grep lyon offer; seq 200000 | cmp - offer.theirs; test -s answers.theirs")
	if l := run.Loss[serviceName]; run.StaleAnswers == 0 || len(run.Problems) == 0 || l.Lost == 0 || l.Aside != l.Lost {
		t.Errorf("two sites served, and the lab saw %+v, %+v", run, l)
	}
	t.Log(run.Problems)
}

func TestASiteThatIsCutOffIsReplacedAndGetsItsServiceBack(t *testing.T) {
	rows, err := chooseRows(siteRows(), []string{"site-cut"})
	must(t, err)
	run := twoSites(t, rows[0].stage.siteSetting).play(rows[0], 1, 0)
	if len(run.Problems) > 0 || run.Loss[serviceName].StatedMS == 0 {
		t.Errorf("%+v", run)
	}
}
