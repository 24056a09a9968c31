package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A node that bootstraps on Galera's flag alone creates a second cluster if the operator has chosen another node.
func TestGaleraNodeBootstrapsOnlyOnRequest(t *testing.T) {
	script, err := os.ReadFile("../../../contrib/galera/galera-node")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	state := "uuid:    5ee99582-bb8d-11e2-b8e3-23de375c1d30\nseqno:   7\nsafe_to_bootstrap: 1\n"
	if err := os.WriteFile(filepath.Join(dir, "grastate.dat"), []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	// The script runs with functions in place of MariaDB's programs, and prints the arguments of the server.
	const programs = `my_print_defaults() { echo "--datadir=$DATADIR"; }; galera_recovery() { :; }; pgrep() { false; }; sync() { :; }` + "\n"
	text := programs + strings.Replace(string(script), "exec /usr/sbin/mariadbd", "echo mariadbd", 1)
	if strings.Contains(text, "exec ") {
		t.Fatal("the test does not know how the script starts MariaDB")
	}
	for i, step := range [][2]string{{"start", "mariadbd\n"}, {"bootstrap", "This node"}, {"start", "mariadbd --wsrep-new-cluster\n"}, {"start", "mariadbd\n"}} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", text, "galera-node", step[0])
		cmd.Env = append(os.Environ(), "DATADIR="+dir)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), step[1]) {
			t.Fatalf("step %d (%s) printed %q, want %q: %v", i+1, step[0], out, step[1], err)
		}
	}
}
