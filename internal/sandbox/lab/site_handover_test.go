package lab

import (
	"strings"
	"testing"
)

// The WAN link fails while the service stops, so its last write cannot reach lyon. If paris released the
// ticket now, lyon would later serve without that write.
func TestAMoveWhoseHandoverFailsKeepsTheService(t *testing.T) {
	o := twoOffices(t)
	o.linksAndShares()
	o.beginsAMove()
	o.cutsLine(true)
	o.types(nodeA, "rm hold")
	o.until("the move has an outcome", siteWait, func() bool {
		out, _ := o.sh(nodeA, "cat moved")
		if strings.Contains(out, "is released") {
			t.Fatalf("paris released db although lyon is missing its last write:\n%s", out)
		}
		return strings.Contains(out, "paris keeps the service")
	})
	o.servedAt(nodeA, "first", "final")
}
