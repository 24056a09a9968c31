package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The seams for simulated time replace the clock, the sockets, the guard and the gate. A daemon that used one would not be safe.
func TestOnlyTestsEnableTheSeamsForSimulatedTime(t *testing.T) {
	seam := regexp.MustCompile(`\b(boottime|sockets|launch|volume)\.Simulate\(|\bcgroup\.Simulated\(|\bserver\.Embed\(|\bnode\.Simulation\{`)
	inTests := 0
	for _, p := range packages(t) {
		for _, name := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if use := seam.Find(text); use != nil && within(p.ImportPath, "internal/test") {
				inTests++
			} else if use != nil {
				t.Errorf("%s/%s uses %s", p.ImportPath, name, use)
			}
		}
	}
	if inTests == 0 {
		t.Error("the pattern matches no seam")
	}
}
