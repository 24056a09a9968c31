package browser

import (
	"net/url"
	"os"
	"strings"
	"testing"
)

func TestShotsJudgesFindPlantedFaults(t *testing.T) {
	axe := os.Getenv("HANODE_AXE")
	if axe == "" {
		t.Skip("needs axe-core: make shots")
	}
	script, err := os.ReadFile(axe)
	if err != nil {
		t.Fatal(err)
	}
	const page = `<html lang="en"><meta name="viewport" content="width=device-width"><title>planted</title><main>
		<button></button><p style="color: #ccc">pale</p><p style="width: 900px">wider than a phone</p></main>`
	p := Start(t).Open(t, "data:text/html,"+url.PathEscape(page))
	p.Dress(360, "light")
	p.JS(string(script) + "; true")
	for _, rule := range []string{"button-name", "color-contrast"} {
		if found := p.JS(axeFaults); !strings.Contains(found, rule) {
			t.Errorf("axe-core misses %s: %q", rule, found)
		}
	}
	if p.JS(layoutFaults) == "" {
		t.Error("a page that is wider than the screen passes")
	}
}
