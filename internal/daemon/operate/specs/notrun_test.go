package specs

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

// The released version has taken such checks: files that have them go on working.
func TestACheckThatNobodyWouldRunIsAWarning(t *testing.T) {
	text := func(block string) []byte {
		return []byte("service \"web\" {\n  nodes = [\"a\", \"b\"]\n" + block + "}\n")
	}
	for _, x := range []struct {
		block         string
		refused, idle int
	}{
		{"  check \"port\" {\n    tcp  = \"10.0.0.50:80\"\n    from = [\"active\", \"witness\"]\n  }\n", 0, 1},
		{"  check \"port\" {\n    tcp  = \"10.0.0.50:80\"\n    from = [\"active\", \"standby\"]\n  }\n", 0, 0},
		{"  process \"p\" {\n    ocf = \"heartbeat:pgsql\"\n  }\n", 0, 0},
		{"vip \"10.0.0.5/24\" {}\nvip \"10.0.0.6/24\" { announce = \"ready\" }\n", 1, 0},
		{"volume \"a\" { path = \"/srv/a\" }\nvolume \"b\" {\npath = \"/srv/b\"\njournal_size = \"2GiB\"\n}\n", 0, 1},
	} {
		s, ds := spec.Parse("new.hcl", text(x.block))
		if len(ds) > 0 {
			t.Fatal(ds)
		}
		if refused, idle := notRun(s); len(refused) != x.refused || len(idle) != x.idle {
			t.Errorf("%srefused %v, warnings %v", x.block, refused, idle)
		}
		if ds := CheckText("new.hcl", text(x.block)); len(ds) != x.refused+x.idle || len(ds) > 0 && ds[0].Severity != "warning" {
			t.Errorf("%shanode spec check: %+v", x.block, ds)
		}
	}
}

func TestAPlanNamesWhatIsChangedAndWhatIsDeleted(t *testing.T) {
	if d, _ := deltaOf(spec.Change{Key: "cluster max_failovers", Old: "3", New: "9", Class: spec.Live}, nil, nil); d.Object != "cluster" || d.Key != "max_failovers" {
		t.Errorf("a key of the cluster: %+v", d)
	}
	gone := spec.Change{Service: "web", Key: "service", Old: spec.Present, Class: spec.Refused}
	for kept, was := range map[string]cluster.ServiceSpec{
		"":                                    {Name: "web"},
		"; the files of its volumes are kept": {Name: "web", Volumes: []cluster.VolumeSpec{{Name: "data"}}},
		"; its data directory /pg is kept on every node": {Name: "web", Replication: &cluster.ReplicationSpec{DataDirectory: "/pg"}},
	} {
		d, warning := deltaOf(gone, &cluster.Spec{Services: []cluster.ServiceSpec{was}}, []string{"web"})
		if d.Class != api.ClassNeedsStop || warning != "web will be stopped and deleted from the spec"+kept {
			t.Errorf("a service that is to be deleted: %+v, %q", d, warning)
		}
	}
	if d, _ := deltaOf(gone, nil, []string{"mail"}); d.Class != string(spec.Refused) {
		t.Errorf("a service that is missing in the file: %+v", d)
	}
}

func TestARefusalNamesEveryMissingService(t *testing.T) {
	var all []spec.Change
	for _, name := range []string{"db", "mail", "web"} {
		all = append(all, spec.Change{Service: name, Key: "service", Old: spec.Present, Class: spec.Refused})
	}
	if e := api.AsError(refusedChange(all[0], all, []string{"mail"})); !strings.HasSuffix(e.Why, "services db, web") || !strings.Contains(e.Do, "hanode spec edit") ||
		!strings.HasSuffix(e.Do, "with --remove db --remove web") {
		t.Error(e)
	}
}

func TestAWarningInAPlanHasNoPeriodBeforeItsRemedy(t *testing.T) {
	got := warningLine(spec.Problem{Service: "web", Node: "b", What: "the port is in use.", Remedy: "stop that program"})
	if want := "web, on b: the port is in use: stop that program"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
