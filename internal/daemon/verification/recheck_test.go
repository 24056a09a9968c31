package verification

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestAnEditOnOnlyTheActiveNodeEndsProtection(t *testing.T) {
	dir := t.TempDir()
	spec := fmt.Sprintf(`service "db" {
		nodes = ["a", "b"]
		volume "data" { path = "/srv/db" }
		process "p" { start = ["/opt/postgres", "-D", %q] }
	}`, dir)
	inCluster(t, daemontest.Config{Self: "b", Spec: spec}, func(f *fixture) {
		write := func(name, text string) { f.want(os.WriteFile(dir+"/"+name, []byte(text), 0o600), "<nil>") }
		write("postgresql.conf", "")
		write("pg_hba.conf", "local all all peer")
		f.c.Grant("db", "b")
		standby := f.v.collect(f.t.Context(), api.VerifyFactsRequest{Services: []string{"db"}, BeforeMove: true})
		daemontest.Answer(f.c.Node("a"), api.OpVerifyFacts, json.RawMessage(must(json.Marshal(standby))), nil)
		f.running = activeService{}
		f.v.Recheck(f.t.Context())
		f.want(f.v.BlockingFailures(), "[]")

		write("pg_hba.conf", "host all all 10.0.0.0/24 md5")
		time.Sleep(5 * time.Second)
		f.want(f.v.FilesChanged("db"), "true")
		f.v.Recheck(f.t.Context())
		f.want(f.v.BlockingFailures(), "app.access-rules", "Member:a", "pg_hba.conf")
	})
}
