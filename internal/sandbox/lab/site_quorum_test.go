package lab

import (
	"strings"
	"testing"
)

// A node that starts without quorum has not applied its log, and so does not know its guests yet.
func TestASiteWithoutQuorumIsNotSaidToHaveEndedTheLink(t *testing.T) {
	onlyInLongSuite(t)
	o := twoOffices(t)
	o.linksAndShares()
	o.switchesOff(parisHosts...)
	o.switchesOn(nodeB)
	if screen := o.sees(lyon, "hanode site status --json", "waiting for quorum", siteWait); strings.Contains(screen, "has removed the link") {
		t.Errorf("lyon shows:\n%s", screen)
	}
	o.switchesOn(nodeA, witnessHost)
	o.servedAt(nodeA, "first")
}
