package member

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEveryDamagedFileNamesTheWayOut(t *testing.T) {
	for _, file := range []string{"identity.json", "incarnation", "node.crt", "node.key", "ca.crt"} {
		dir := filepath.Join(t.TempDir(), "a")
		if _, err := Init(InitOptions{Dir: dir, Name: "a", Cluster: "test", Site: "default", Advertise: "127.0.7.9"}); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, file), []byte("99 0"), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := OpenDir(dir)
		if err == nil || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "hanode member replace") || strings.Contains(err.Error(), "backup") {
			t.Errorf("%s is damaged: %v", file, err)
		}
	}
}
