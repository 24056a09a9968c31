package web

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/test/browser"
	"github.com/hanode/hanode/internal/test/tier"
)

// The lab's recordings of the manual's faults are shown with the words of hanode status and explain.
func TestEachScreenOfTheManualHasItsPage(t *testing.T) {
	tier.Cluster(t)
	files, err := filepath.Glob("testdata/screens/*.json")
	if err != nil || len(files) < 10 {
		t.Fatalf("%d screens, %v", len(files), err)
	}
	p := browser.Start(t).Open(t, "")
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		r := readReplay(t, name)
		c := run(t, Config{Clusters: oneCluster(r)}, "operate")
		c.login(p)
		p.Visit(c.url + "/c/lab/")
		p.Sees(".protection", strings.ToUpper(r.status.Cluster.Protection))
		p.Sees("h1", incident.Headline(r.status).Line())
		p.Sees("#table .outlook", r.status.Services[0].IfActiveFails)
		for _, a := range r.status.Alarms {
			if a.AckedBy == "" {
				p.Sees(".alarm", a.Text)
			}
		}
		p.Review("fault-" + name + "-now")
		d := r.explain.Decision
		p.Visit(c.url + "/c/lab/decision/" + d.ID)
		p.Sees("h1", d.Service)
		p.Sees("#why", d.Sentence)
		for i, m := range d.TimeLine {
			p.Sees(".moments td", m.What)
			p.Sees(".picture .point text", fmt.Sprint(i+1))
		}
		p.Review("fault-" + name + "-decision")
	}
	if said := p.Complaints(); len(said) > 0 {
		t.Errorf("the browser complains: %s", said)
	}
}

func TestKeysOpenPagesAndDialogsUntilTheyAreSwitchedOff(t *testing.T) {
	f := apitest.New()
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	p := browser.Start(t).Open(t, "")
	c.login(p)
	p.Visit(c.url + "/c/lab/")
	for end := time.Now().Add(tier.Hang); p.Text("#box h1") == "" && time.Now().Before(end); time.Sleep(time.Second / 2) {
		p.Key("P") // a page that is old for a moment takes no key
	}
	p.Sees("#box h1", "Pause db")
	p.Until("document.activeElement.matches('[data-close]')")
	p.Key("Enter")
	p.Until("!document.getElementById('dialog').open")
	p.Key("?")
	p.Until("location.pathname === '/me' && document.readyState === 'complete'")
	p.Click("#keys-on")
	p.Visit(c.url + "/c/lab/")
	if p.Key("j"); p.JS("document.activeElement === document.body") != "true" {
		t.Error("a key works although they are switched off")
	}
	f.Do(func(*api.Status) {
		if len(f.Orders) > 0 {
			t.Errorf("obeyed: %q", f.Orders)
		}
	})
}

func TestServicesAreSearchedSelectedAndPausedTogether(t *testing.T) {
	f := fakeWith(fleet(60))
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	p := browser.Start(t).Open(t, "")
	p.Dress(1440, "light")
	c.login(p)
	p.Visit(c.url + "/c/lab/")
	p.JS("window.loaded = true")
	p.Click("#search [name=q]")
	p.Type("web5")
	p.Sees("#count", "11 of 60 services match")
	p.Click("#service-web51 [name=service]")
	p.Click("#service-web52 [name=service]")

	f.Do(func(s *api.Status) { s.Services[51].State, s.Services[51].Protection = api.StateFailed, api.Down })
	p.Sees("#table tbody tr:first-child", "web52") // its row has moved to the top
	p.Sees("#selected-count", "2 selected")
	p.Click("#member-" + nodeOne + " a")
	p.Sees("#loss", "If "+nodeOne+" fails, 59 services will fail over automatically.")
	p.Click("#bulk [value=pause]")
	p.Sees("#box h1", "Pause 2 services")
	p.Click("#box .main")
	p.Sees("#box", "Done for 2 of 2 services.")
	f.Do(func(*api.Status) {
		if got := strings.Join(f.Orders, "; "); len(f.Orders) != 2 || !strings.Contains(got, "web51") || !strings.Contains(got, "web52") {
			t.Errorf("executed: %s", got)
		}
	})
	if got := p.JS("window.loaded + location.search"); got != "true?node="+nodeOne+"&q=web5" || len(p.Complaints()) > 0 {
		t.Errorf("the page was loaded again, or has the wrong address: %s; %s", got, p.Complaints())
	}
}
