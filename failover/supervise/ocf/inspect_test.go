package ocf

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestOnlyExecutableFilesAreAgents(t *testing.T) {
	install(t, "")
	must(t, os.WriteFile(Root()+"/resource.d/test/README", nil, 0o644))
	if got := Installed(); !slices.Equal(got, []string{"test:x"}) {
		t.Errorf("got %v", got)
	}
	wantError(t, errorOf(Find("test:README")), "not an executable file")
}

func TestMetadataIsCachedUntilTheAgentChanges(t *testing.T) {
	install(t, "echo '"+sample+"'")
	first, err := Describe(t.Context(), "test:x", nil)
	must(t, err)
	if again, _ := Describe(t.Context(), "test:x", nil); again != first {
		t.Error("the agent was run again")
	}
	if a, _ := first.Action(Monitor, 20); a.Name != Monitor {
		t.Errorf("the advice for an unlisted depth is %+v", a)
	}
	script := "#!/bin/sh\necho '" + strings.Replace(sample, `name="dir"`, "", 1) + "'"
	must(t, os.WriteFile(Root()+"/resource.d/test/x", []byte(script), 0))
	wantError(t, errorOf(Describe(t.Context(), "test:x", nil)), "a parameter has no name")
}

func TestScanFollowsTheLibrariesOfAnAgent(t *testing.T) {
	install(t, ". ${OCF_FUNCTIONS_DIR}/db.sh")
	must(t, os.MkdirAll(Root()+"/lib/heartbeat", 0o755))
	must(t, os.WriteFile(Root()+"/lib/heartbeat/db.sh", []byte("su - db"), 0o644))
	if got := Scan("test:x"); got != (Calls{Login: "su"}) {
		t.Errorf("got %+v", got)
	}
}

func TestACheckWithoutParametersMonitorsTheResourceOfAProcess(t *testing.T) {
	sv := &cluster.ServiceSpec{Name: "s", Processes: []cluster.ProcessSpec{{Name: "a", OCF: "t:x"}, {Name: "b", OCF: "t:x"}}}
	for want, check := range map[string]cluster.CheckSpec{
		"s.a":     {Name: "alive", Target: "t:x"},
		"s.b":     {Name: "b.manual", Target: "t:x"},
		"s.other": {Name: "other", Target: "t:y"},
		"s.own":   {Name: "own", Target: "t:x", Params: map[string]string{"port": "1"}},
	} {
		if got := OfCheck(sv, &check); got.Instance != want {
			t.Errorf("check %s: got %+v", check.Name, got)
		}
	}
}
