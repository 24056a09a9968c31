package status

import (
	"slices"

	"github.com/hanode/hanode/internal/api"
)

// addVerifyFailures degrades each running service whose standby has failed a check that refuses moves. It changes no decision: a failover is
// still attempted, because the cause may have been fixed since.
func addVerifyFailures(st *api.Status, failures []api.VerifyFinding) {
	for i := range st.Services {
		v := &st.Services[i]
		if v.Protection == api.Down || v.Active == "" || !slices.ContainsFunc(failures, func(f api.VerifyFinding) bool { return f.Service == v.Name && f.Member == v.Standby }) {
			continue
		}
		if v.Protection == api.Protected {
			v.SetOutlook(v.Outlook, "failover to "+v.Standby+" may fail")
		}
		v.Protection, v.ProtectionReasons = api.Degraded, append(v.ProtectionReasons, api.ReasonVerifyFailed)
	}
}
