package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEachWayToInstallADaemonBringsTheRuleForNeedrestart(t *testing.T) {
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	if read("../../../contrib/needrestart/hanode.conf") != NeedrestartRule {
		t.Error("contrib/needrestart/hanode.conf differs from NeedrestartRule")
	}
	for _, name := range []string{"hanode", "hanode-witness"} {
		root, rule := t.TempDir(), needrestartDir+"/"+name+".conf"
		if !strings.Contains(read("../../../contrib/packages/"+name+".yaml"), "dst: "+rule) {
			t.Errorf("the package %s lacks %s", name, rule)
		}
		for _, want := range []string{NeedrestartRule, "# edited\n"} {
			if _, err := (Unit{Name: name, Exec: []string{"/bin/true"}}).Install(root); err != nil {
				t.Fatal(err)
			}
			if got := read(filepath.Join(root, rule)); got != want {
				t.Errorf("%s is %q, want %q", rule, got, want)
			}
			if err := os.WriteFile(filepath.Join(root, rule), []byte("# edited\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}
