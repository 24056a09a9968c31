package node

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Until the first spec is applied, the state has no compiled spec.
func TestEveryOperationAnswersBeforeTheFirstSpec(t *testing.T) {
	needNamespace(t)
	dir := t.TempDir()
	if _, err := Init(t.Context(), api.InitOptions{DataDir: filepath.Join(dir, "a"), Name: "a", Cluster: "shop", Advertise: "127.0.9.5:7421"}, nil); err != nil {
		t.Fatal(err)
	}
	n, _ := runs(t, dir, "a")
	eventually(t, "the node has quorum", func() bool {
		st, err := n.operator.Status(t.Context(), api.StatusQuery{})
		return err == nil && st.Cluster.Quorum
	})
	for _, op := range api.Operations() {
		if op == api.OpEvents.Operation || op == api.OpBackup.Operation || op == api.OpDebugBundle.Operation {
			continue // streams cannot be invoked through the table
		}
		for _, action := range append([]api.Action{{}}, op.Actions...) {
			request := op.NewRequest(api.Order{Plan: true}, func(key string) string {
				return map[string]string{"service": "db", "check": "c", "node": "a", "action": action.Name}[key]
			})
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			_, _ = op.Invoke(ctx, n.operator, request, nil) // a panic fails the test
			cancel()
		}
	}
	_, err := api.OpCheck.Get(t.Context(), n.operator, api.CheckRequest{Service: "db", Check: "c", Action: api.CheckRun})
	wantRefusal(t, err, api.CodeNotFound, "db")
}
