package member

import (
	"testing"
	"time"
)

func TestAReplacedExecutableIsReportedAfterAWhile(t *testing.T) {
	for link, want := range map[string]bool{"/bin/sh": false, "/bin/sh (deleted)": true, "/no/such/file (deleted)": false} {
		var e executable
		now := time.Now()
		if e.isOld(link, now) {
			t.Errorf("%s is reported at once", link)
		}
		if got := e.isOld(link, now.Add(replacedLasts)); got != want {
			t.Errorf("%s: got %v, want %v", link, got, want)
		}
	}
}
