package web

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api/apitest"
)

func TestThePagesOfADatabaseShowEachPositionAndLag(t *testing.T) {
	f := apitest.New()
	f.Do(apitest.WithDatabase)
	c := run(t, Config{Clusters: oneCluster(f)}, "read")
	for _, path := range []string{"/c/lab/service/db", "/c/lab/data"} {
		_, page := c.get(t, path)
		contains(t, path, page, "a: primary at 0/3001000", "b: streaming at 0/3000000, lag 4 KiB", "slowest replica")
	}
}

func TestBlockedCommitsAreNotShownAsAFailure(t *testing.T) {
	f := apitest.New()
	f.Do(apitest.WithBlockedCommits)
	c := run(t, Config{Clusters: oneCluster(f)}, "read")
	for _, path := range []string{"/c/lab/", "/c/lab/service/db"} {
		_, page := c.get(t, path)
		contains(t, path, page, "db is answering reads, but commits are blocked.")
		if strings.Contains(page, "db is down") || strings.Contains(page, "db failed") {
			t.Errorf("%s reports a failure:\n%s", path, textOf(page, "<main", "</main>"))
		}
	}
}
