package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/admin/import/cib"
)

const crmSession = `node 1: a
crm(live)configure# primitive web ocf:heartbeat:Dummy params state=”données” \
> op monitor depth=0 interval=5
crm(live)configure# property stonith-enabled=false
crm(live)configure# property expected-quorum-votes=2
crm(live)configure# commit
`

func TestCrmshTranslatesASession(t *testing.T) {
	t.Setenv("CIB_shadow", "other") // it must not reach crmsh
	root, err := readCRM(t.Context(), []byte(crmSession))
	if errors.Is(err, errNoCrmsh) {
		t.Skip("needs crmsh")
	} else if err != nil {
		t.Fatal(err)
	}
	lines := map[string]int{}
	root.Walk(func(e *cib.Element) bool {
		lines[e.Get("name")+"="+e.Get("value")+e.Get("interval")] = e.Line
		return true
	})
	for setting, line := range map[string]int{"state=données": 2, "monitor=5": 2, "depth=0": 2, "stonith-enabled=false": 4, "expected-quorum-votes=2": 4} {
		if lines[setting] != line {
			t.Errorf("%s is at line %d, want %d", setting, lines[setting], line)
		}
	}
	for text, want := range map[string]string{
		"primitive x ocf:heartbeat:Dummy params password=SECRET op monitor interval=1 op op op": "line 7: crmsh rejects",
		`primitive x ocf:heartbeat:Dummy params password="SECRET`:                               "quotation mark",
	} {
		if _, err := readCRM(t.Context(), []byte(crmSession+text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestACanceledTranslationLeavesNoFile(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := readCRM(ctx, []byte(crmSession))
	if left, _ := os.ReadDir(tmp); len(left) > 0 || !errors.Is(err, context.Canceled) && !errors.Is(err, errNoCrmsh) {
		t.Errorf("got %v, and the files %v", err, left)
	}
}
