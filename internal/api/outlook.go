package api

import (
	"cmp"
	"slices"
)

// Outlook is what happens to a service if its active node, or the site that owns it, fails now.
// The keys if_active_fails and if_lost say the same for people.
type Outlook string

const (
	OutlookNone            Outlook = "none"             // the service is stopped, or runs at another site
	OutlookFailover        Outlook = "failover"         // it fails over automatically
	OutlookManual          Outlook = "manual"           // it fails over after an operator confirms
	OutlookHeld            Outlook = "held"             // the failover limit is reached
	OutlookOthersContinue  Outlook = "others-continue"  // it runs everywhere, and other nodes keep serving
	OutlookDown            Outlook = "down"             // it is down, or would be
	OutlookFailsEverywhere Outlook = "fails-everywhere" // it is down because it fails on every node that starts it
	OutlookUnknown         Outlook = "unknown"
)

// IsDown reports whether no node would serve the service.
func (o Outlook) IsDown() bool { return o == OutlookDown || o == OutlookFailsEverywhere }

// SetOutlook sets the outlook together with its text.
func (s *Service) SetOutlook(o Outlook, text string) { s.Outlook, s.IfActiveFails = o, text }

// CommitsNeed reports whether a database in mode strict would have no standby in sync after the failure of a node.
func (s *Service) CommitsNeed(node string) bool {
	return s.Replication != nil && s.Replication.Mode == "strict" && len(s.InSync) <= 2 && slices.Contains(s.InSync, node)
}

// EffectiveOutlook returns the outlook, also of a service that an older daemon reported.
func (s *Service) EffectiveOutlook() Outlook {
	return cmp.Or(s.Outlook, legacyOutlook(s.IfActiveFails))
}

// EffectiveOutlook returns the outlook, also of a service that an older daemon reported.
func (s *SiteService) EffectiveOutlook() Outlook { return cmp.Or(s.Outlook, legacyOutlook(s.IfLost)) }
