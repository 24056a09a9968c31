package crm

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/import/cib"
)

const sample = `node 1: a
node $id="8a-1" b
# a comment
primitive data ocf:linbit:drbd \
	params drbd_resource=données
primitive web lsb:web
ms ms-data data meta notify=true
colocation together inf: web ms-data:Master
property stonith-enabled=false
property expected-quorum-votes=2
`

func read(t *testing.T, text string) (*cib.Element, error) {
	t.Helper()
	root, err := Read(t.Context(), []byte(text))
	if errors.Is(err, ErrNotInstalled) {
		t.Skip("needs crmsh")
	}
	return root, err
}

func TestElementsHaveTheLinesOfTheirStatements(t *testing.T) {
	t.Setenv("CIB_shadow", "other") // it must not reach crmsh
	root, err := read(t, strings.ReplaceAll(sample, "\n", " \r\n"))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	root.Walk(func(e *cib.Element) bool {
		got[e.Name+" "+e.Get("uname")+e.Get("name")+e.Get("type")] = e.Line
		if value := e.Get("value"); e.Get("name") == "drbd_resource" && value != "données" {
			t.Errorf("the value has become %q", value)
		}
		return true
	})
	for element, line := range map[string]int{"node a": 1, "node b": 2, "nvpair drbd_resource": 4, "primitive web": 6, "nvpair notify": 7, "rsc_colocation ": 8, "nvpair stonith-enabled": 9} {
		if got[element] != line {
			t.Errorf("%s is at line %d, want %d", element, got[element], line)
		}
	}
}

func TestBadTextIsRefusedWithoutQuotingOrRunningIt(t *testing.T) {
	marker := t.TempDir() + "/ran"
	for text, want := range map[string]string{
		"primitive x ocf:a:b;touch${IFS}" + marker + " params a=1":                              "line 11: the agent's name",
		"primitive x \\\n lsb:../../bin/true":                                                   "line 11: the agent's name",
		`xml <primitive id="x" class="lsb" type="$(touch ` + marker + `)"/>`:                    "line 11: the agent's name",
		"group g web undefined meta a=1":                                                        "line 11: member 2",
		"crm(live)configure# primitive x ocf:a:b params password=SECRET":                        "line 11 is not a statement",
		"primitive x ocf:heartbeat:Dummy params password=SECRET op monitor interval=1 op op op": "line 11: crmsh rejects",
		`primitive x ocf:heartbeat:Dummy params password="SECRET`:                               "quotation mark",
	} {
		if _, err := read(t, sample+text+"\n"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("text from the file was run as a command")
	}
}

func TestACanceledTranslationLeavesNoFile(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Read(ctx, []byte(sample))
	if left, _ := os.ReadDir(tmp); len(left) > 0 || !errors.Is(err, context.Canceled) && !errors.Is(err, ErrNotInstalled) {
		t.Errorf("got %v, and the files %v", err, left)
	}
}
