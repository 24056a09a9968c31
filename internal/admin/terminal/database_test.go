package terminal

import (
	"testing"

	"github.com/hanode/hanode/internal/api/apitest"
)

func TestThePageOfADatabaseShowsEachPositionAndLag(t *testing.T) {
	f := apitest.New()
	f.Do(apitest.WithDatabase)
	d := start(t, local(t, f))
	d.press("enter")
	d.sees("a: primary at 0/3001000", "b: streaming at 0/3000000, lag 4 KiB")
}

func TestBlockedCommitsAreNotShownAsAFailure(t *testing.T) {
	f := apitest.New()
	f.Do(apitest.WithBlockedCommits)
	d := start(t, local(t, f))
	d.sees("db has no standby in sync.", "READS ONLY")
	d.seesNo("failed", "is down")
	d.press("enter")
	d.sees("clients READS ONLY", "a: reads only")
}
