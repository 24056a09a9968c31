package examples

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/spec"
)

func TestEveryExampleIsAWholeSpecInTheUsualForm(t *testing.T) {
	addresses := map[string]string{}
	for _, e := range All() {
		s, wrong := spec.Parse(e.Name, []byte(e.Text))
		if len(wrong) > 0 {
			t.Errorf("%s: %+v", e.Name, wrong)
			continue
		}
		if got := string(spec.Format([]byte(e.Text))); got != e.Text {
			t.Errorf("%s: hanode spec fmt writes\n%s", e.Name, got)
		}
		sv := s.Services[0]
		if len(s.Services) != 1 || len(sv.VIPs) != 1 || len(sv.Processes) != 1 || len(sv.Checks) == 0 {
			t.Errorf("%s is not one service with an address, a process and a check", e.Name)
		}
		if other := addresses[sv.VIPs[0].Prefix.Addr().String()]; other != "" {
			t.Errorf("%s has the address of %s: nobody could use both", e.Name, other)
		}
		addresses[sv.VIPs[0].Prefix.Addr().String()] = e.Name
		if e.Title == "" || strings.HasPrefix(e.Title, "#") || len(e.Steps()) < 2 {
			t.Errorf("%s: title %q, steps %v", e.Name, e.Title, e.Steps())
		}
	}
}

func TestAnExampleTakesNodesAndAddressesOfItsReader(t *testing.T) {
	for _, e := range All() {
		nodes := []string{"lb1", "lb2", "lb3"}
		if e.Name == "mariadb-replication" { // it can have only one standby
			nodes = nodes[:2]
		}
		s, wrong := spec.Parse(e.Name, []byte(e.For(nodes, []string{"192.0.2.7/24", "2001:db8::7/64"})))
		if len(wrong) > 0 {
			t.Fatal(wrong)
		}
		if sv := s.Services[0]; !slices.Equal(sv.Nodes, nodes) || len(sv.VIPs) != 2 || sv.VIPs[1].Prefix.String() != "2001:db8::7/64" {
			t.Errorf("%s: %+v", e.Name, sv)
		}
		if e.For(nil, nil) != e.Text {
			t.Errorf("%s: changed, and nobody has asked for it", e.Name)
		}
	}
}

// The README leads its reader to the same service as the example.
func TestThePostgresOfTheReadmeIsTheExample(t *testing.T) {
	readme, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	e := Find("postgres")
	if _, service, _ := strings.Cut(e.Text, "\n\n"); !strings.Contains(string(readme), service) {
		t.Error("the spec in README.md is another one")
	}
	for _, s := range e.Steps() {
		if !strings.Contains(string(readme), s.Line) {
			t.Errorf("README.md does not say %q", s.Line)
		}
	}
}

func TestOnlyMarkersDecideWhereAStepRuns(t *testing.T) {
	e := Example{Text: "# [other nodes] Any text:\n#     one\n# On the first node:\n#     two\n# [first node]\n#     three\n# [each node]\n#     four\n"}
	if got, want := e.Steps(), []Step{{Others, "one"}, {Others, "two"}, {First, "three"}, {Each, "four"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, e := range All() {
		previous := ""
		for line := range strings.Lines(e.Text) {
			if strings.HasPrefix(line, "#     ") && !strings.HasPrefix(previous, "#     ") {
				m := append(markerRE.FindStringSubmatch(previous), "", "")
				if _, known := placeMarkers[m[1]]; !known {
					t.Errorf("%s: there is no known marker above %q", e.Name, line)
				}
			}
			previous = line
		}
	}
}
