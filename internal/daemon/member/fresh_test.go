package member

import (
	"os"
	"strings"
	"testing"
)

func TestInitOnAMemberDoesNotAdviseMovingItsState(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/identity.json", []byte(`{"name": "a", "cluster": "shop"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := CheckFresh(dir); err == nil || !strings.Contains(err.Error(), "needs no further setup") || strings.Contains(err.Error(), " move ") {
		t.Error(err)
	}
}
