package alarm

// Part is the part that an alarm can play in an incident.
type Part int

const (
	Unrelated   Part = iota // it is always listed and sent separately
	Cause                   // a member or a site is unreachable
	Outage                  // a service is down, or has failed over
	Consequence             // it follows from an unreachable member or site, if there is one
)

// PartOf returns the part of an alarm code.
func PartOf(code string) Part {
	switch code {
	case NoQuorum.Code, NodeSilent.Code, WitnessLost.Code, WitnessUnreachable.Code, SiteSilent.Code:
		return Cause
	case FailedOver.Code, Down.Code, Held.Code, Unreachable.Code, SiteLost.Code:
		return Outage
	case StandbyBehind.Code, StandbySlow.Code, Lag.Code, Divergent.Code, SiteLag.Code, SiteManual.Code, Excluded.Code, LinkDown.Code, MoreAlarms.Code:
		return Consequence
	}
	return Unrelated
}
