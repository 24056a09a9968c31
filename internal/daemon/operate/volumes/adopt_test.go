package volumes

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/spec"
)

func TestAdoptionPrintsAValidBlock(t *testing.T) {
	block := adoptionSteps("db", "data", "/srv/db", "/srv/other", "a")[1:]
	s, problems := spec.Parse("spec", []byte("service \"db\" {\n  nodes = [\"a\", \"b\"]\n"+strings.Join(block, "\n")+"\n}\n"))
	if len(problems) > 0 || s.Services[0].Volumes[0].Backing != "/srv/other" {
		t.Errorf("%q: %v", block, problems)
	}
	if got := contents(1, 1) + "; " + contents(2, 2); got != "1 file, 1 directory; 2 files, 2 directories" {
		t.Error(got)
	}
}
