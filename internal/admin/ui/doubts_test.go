package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestTheStatusQualifiesWhatIsInDoubt(t *testing.T) {
	degrade := func(reason string) func(*api.Service) {
		return func(v *api.Service) { v.Protection, v.ProtectionReasons = api.Degraded, []string{reason} }
	}
	for want, change := range map[string]func(*api.Service){
		"db active a b verify-failed":                     degrade(api.ReasonVerifyFailed),
		"db active a b start-failed":                      degrade(api.ReasonStartFailed),
		"A node failure at the other site could stop db.": degrade(api.ReasonSiteDegraded),
		"A failover of db may need manual fencing.":       degrade(api.ReasonFenceDeviceFailed),
		"process postgres failed on a":                    func(v *api.Service) { v.Processes[0].State = "failed" },
		"db recovering a":                                 func(v *api.Service) { v.State, v.Protection, v.Recovering = api.StateFailed, api.Down, true },
		"db unknown -": func(v *api.Service) {
			v.State, v.Protection, v.Active, v.Remote = api.StateFailed, api.Down, "", &api.RemoteReplica{MayServe: true}
		},
	} {
		s := apitest.Healthy()
		change(&s.Services[0])
		var out strings.Builder
		if Status(&out, &s, Options{}); !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("%q is missing from\n%s", want, &out)
		}
	}
}

func TestAMergeDoesNotShowAnUnknownSizeAsZero(t *testing.T) {
	change := api.MergedChange{Paths: []string{"f"}, Collision: "both changed it", Theirs: api.FileVersion{SizeUnknown: true}}
	var out strings.Builder
	Volume(&out, &api.VolumeAnswer{Merged: &api.Merged{Changes: []api.MergedChange{change}}}, Options{})
	if got := out.String(); !strings.Contains(got, "ours:   0 B,") || !strings.Contains(got, "theirs: size unknown,") {
		t.Error(got)
	}
}
