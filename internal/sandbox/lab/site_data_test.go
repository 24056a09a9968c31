package lab

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

const sequencerAtTwoSites = `cluster {
  profile = "normal"
}
service "numbers" {
  nodes = ["a", "b"]
  volume "data" { path = "/srv/numbers" }
  memory "sequence" { size = "4KiB" }
  remote "lyon" {}
  process "sequencer" {
    start   = ["/root/bin/sequencer", ":8090"]
    standby = "hot"
    ready   = "started"
  }
}
`

// The sequencer begins with 1 on an empty region, and with 1001 on the image of its predecessor.
func TestRegionsBeginEmptyAfterEachMoveBetweenSites(t *testing.T) {
	if os.Getenv("HANODE_SITE_TROUBLES") == "" {
		t.Skip("it takes a minute: set HANODE_SITE_TROUBLES=1")
	}
	o := twoOffices(t)
	o.opens("Link two sites").rest()
	for _, host := range []string{nodeA, nodeB, lyon} {
		if out, err := exec.Command("go", "build", "-o", o.at(host, "/root/bin/sequencer"), "../../../replication/memory/examples/sequencer").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	gives := func(host, want string) {
		t.Helper()
		out, exit := "", 0
		o.until(host+" gives a number", siteWait, func() bool {
			out, exit = o.sh(host, "curl -sf --max-time 20 http://127.0.0.1:8090/")
			return exit == 0
		})
		if got := strings.TrimSpace(out); got != want {
			t.Errorf("%s gives %s, want %s", host, got, want)
		}
		o.followed()
	}
	must(t, os.WriteFile(o.at(nodeA, "/root/numbers.hcl"), []byte(sequencerAtTwoSites), 0o600))
	o.types(nodeA, "hanode apply numbers.hcl")
	gives(nodeA, "1")
	for range 2 {
		// The process on a sees the image as a standby, and lives on while the service is away.
		o.types(nodeA, "hanode wait numbers --for protected && hanode switchover numbers --to b --yes && hanode wait numbers --for protected")
		gives(nodeB, "1001")
		o.types(nodeA, "hanode site switchover numbers --to lyon")
		gives(lyon, "1")
		o.types(nodeA, "hanode site failback numbers")
		gives(nodeA, "1")
	}
}

func TestACopyThatIsAwayIsGivenUpOnlyWhileTheActiveAnswers(t *testing.T) {
	if os.Getenv("HANODE_SITE_TROUBLES") == "" {
		t.Skip("it takes a minute: set HANODE_SITE_TROUBLES=1")
	}
	o := twoOffices(t)
	o.linksAndShares()
	orders := []string{"hanode volume replace db/data --node c --yes", "hanode volume resync db/data --node c --yes"}
	for _, order := range orders {
		o.types(lyon, order)
		o.followed()
	}
	o.cutsLine(true)
	for _, order := range orders {
		if out, exit := o.sh(lyon, order); exit == 0 || !strings.Contains(out, "data is at risk") {
			t.Errorf("%s without the line: status %d: %s", order, exit, out)
		}
	}
	o.tells(lyon, "cat /srv/db/first", 0, "first")
}
