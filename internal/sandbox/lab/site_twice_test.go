package lab

import (
	"os"
	"testing"
)

// Each site is declared off in its turn. paris has the higher term, and lyon has the service (T13).
func TestTheSiteThatRunsKeepsTheServiceAfterTwoDeclarations(t *testing.T) {
	if os.Getenv("HANODE_SITE_TROUBLES") == "" {
		t.Skip("it takes a minute: set HANODE_SITE_TROUBLES=1")
	}
	o := twoOffices(t)
	o.linksAndShares()
	o.switchesOff(lyon, nodeA, nodeB, witnessHost)

	o.switchesOn(nodeA, nodeB, witnessHost)
	o.sees(nodeA, "hanode site claim db --yes --i-have-verified-off=lyon && echo claimed-$?", "claimed-0", siteWait)
	o.switchesOff(nodeA, nodeB, witnessHost)

	o.switchesOn(lyon)
	o.sees(lyon, "hanode site failover db --yes --i-have-verified-off=paris && echo taken-$?", "taken-0", siteWait)
	o.writes(lyon, "theirs")

	o.switchesOn(nodeA, nodeB, witnessHost)
	o.sees(nodeA, "hanode status", "away (lyon)", siteWait)
	o.servedAt(lyon, "first", "theirs")
	o.followed()
	o.types(nodeA, "hanode site failback db")
	o.sees(nodeA, "grep -q theirs /srv/db/theirs && echo found-$?", "found-0", siteWait)
}
