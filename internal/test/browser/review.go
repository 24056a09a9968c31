package browser

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
)

//go:embed layout.js
var layoutFaults string

const axeFaults = `axe.run(document, {resultTypes: ["violations"], runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]})
	.then(r => r.violations.flatMap(v => v.nodes.map(n => v.id + ": " + n.html.slice(0, 150) + " " + n.failureSummary)).join("\n"))`

// Review judges the layout of the page on a phone and on a desk. Where HANODE_SHOTS names a folder
// it also walks the page by Tab, and keeps its pictures in light and dark. Where HANODE_AXE names
// the script of axe-core, that judges each of them by WCAG 2.2 AA.
func (p *Tab) Review(name string) {
	p.Helper()
	dir, axe := os.Getenv("HANODE_SHOTS"), os.Getenv("HANODE_AXE")
	schemes, judges := []string{"light"}, []string{layoutFaults}
	if dir != "" || axe != "" {
		schemes = []string{"dark", "light"}
	}
	if axe != "" {
		script, err := os.ReadFile(axe)
		if err != nil {
			p.Fatal(err)
		}
		p.JS(string(script) + "; true")
		judges = append(judges, axeFaults)
	}
	for _, width := range []int{360, 1440} {
		for _, scheme := range schemes {
			p.Dress(width, scheme)
			shot := fmt.Sprintf("%s-%d-%s", name, width, scheme)
			if dir != "" {
				p.shoot(filepath.Join(dir, shot+".png"))
			}
			p.JS("window.folded = document.querySelectorAll('details:not([open])'); folded.forEach(d => d.open = true)")
			for _, judge := range judges {
				if faults := p.JS(judge); faults != "" {
					p.Errorf("%s:\n%s", shot, faults)
				}
			}
			p.JS("folded.forEach(d => d.open = false)")
		}
	}
	if dir != "" {
		p.walk(name)
	}
}

// walk presses Tab until every control has had the focus, with a ring around it.
func (p *Tab) walk(name string) {
	p.Helper()
	p.JS(`window.unreached = [...(document.querySelector("dialog[open]") ?? document).querySelectorAll("a[href], button, input, select, textarea, summary")]; true`)
	for range 400 {
		p.Key("Tab")
		if p.JS(`(unreached = unreached.filter(e => e.checkVisibility({visibilityProperty: true}) &&
			(e !== document.activeElement || getComputedStyle(e).outlineStyle === "none"))).length`) == "0" {
			return
		}
	}
	p.Errorf("%s: Tab does not reach, or does not mark: %s", name, p.JS("unreached.map(e => e.outerHTML).join()"))
}

// shoot keeps a picture of the whole page, or of the window while a dialog is open.
func (p *Tab) shoot(file string) {
	p.Helper()
	var r struct{ Data []byte }
	whole := p.JS("document.body.offsetHeight > innerHeight && !document.querySelector('dialog[open]')") == "true"
	p.decode(p.Do("Page.captureScreenshot", Object{"captureBeyondViewport": whole, "optimizeForSpeed": true}), &r)
	if err := os.WriteFile(file, r.Data, 0o644); err != nil {
		p.Fatal(err)
	}
}
