package lab

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
)

// TestThirtyServicesAreAllTakenOver is the quick form of `make bench-scale`. Its figures are for the log: the machine may be busy.
func TestThirtyServicesAreAllTakenOver(t *testing.T) {
	alongside(t)
	dir := programs(t)
	var out bytes.Buffer
	rows, err := Scale(t.Context(), Config{Self: testSelf(t), Hanode: filepath.Join(dir, "hanode"), Witness: filepath.Join(dir, "witness")}, []int{30}, time.Second, &out)
	t.Logf("\n%s", out.String())
	must(t, err)
	r := rows[0]
	if r.Missing != 0 || r.FirstMS < r.LeaseMS/2 || r.LastMS < r.MedianMS || r.ActiveMS == 0 || r.StatusMS == 0 || r.ProgramMS == 0 || len(r.Hosts) != 3 || r.Hosts[0].RSSBytes == 0 {
		t.Errorf("%+v", r)
	}
}

func TestTheSpecOfManyServicesIsOneThatTheProductTakes(t *testing.T) {
	for _, hot := range []bool{false, true} {
		text := scaleSpec(cluster.MaxServices, scaleChecked, "normal", hot)
		s, problems := spec.Parse("lab.hcl", []byte(text))
		if problems != nil || len(s.Services) != cluster.MaxServices || len(s.Services[0].Checks) != 1 || len(s.Services[scaleChecked].Checks) != 0 {
			t.Fatalf("%v\n%.2000s", problems, text)
		}
	}
}

func TestOnlyTheClaimsOfTheNewActiveAfterTheFaultCount(t *testing.T) {
	file := filepath.Join(t.TempDir(), "claims")
	must(t, os.WriteFile(file, []byte(strings.Join([]string{"5 10.79.1.1 b", "11 10.79.1.1 a", "12 10.79.1.1 b", "13 10.79.1.1 b", "14 10.79.1.2 b", "15 10."}, "\n")), 0o644))
	got, err := claimsOf(file, "b", 10)
	if err != nil || len(got) != 2 || got["10.79.1.1"] != 12 || got["10.79.1.2"] != 14 {
		t.Errorf("%v, %v", got, err)
	}
}
