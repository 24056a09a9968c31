package api

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func decoded[T any](t *testing.T, text string) *T {
	t.Helper()
	v := new(T)
	if err := json.Unmarshal([]byte(text), v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestTheOutlookOfAnOlderDaemonIsReadFromItsText(t *testing.T) {
	for text, want := range map[string]Outlook{
		"-":                                     OutlookNone,
		"b takes over by itself":                OutlookFailover,
		"after 30s lyon takes over by itself":   OutlookFailover,
		"b, after approval":                     OutlookManual,
		"b, by your order":                      OutlookManual,
		"held: 3 in 10 min":                     OutlookHeld,
		"the others go on":                      OutlookOthersContinue,
		"DOWN until a returns":                  OutlookDown,
		"DOWN: it fails wherever it is started": OutlookFailsEverywhere,
		"not known: lyon does not answer":       OutlookUnknown,

		"DOWN, because no node at lyon can take it":    OutlookDown,
		`down until "hanode site failover db" at lyon`: OutlookManual,
	} {
		quoted, _ := json.Marshal(text)
		if got := decoded[Service](t, `{"if_active_fails":`+string(quoted)+`}`).EffectiveOutlook(); got != want {
			t.Errorf("if_active_fails %q: %s, want %s", text, got, want)
		}
		if got := decoded[SiteService](t, `{"if_lost":`+string(quoted)+`}`).EffectiveOutlook(); got != want {
			t.Errorf("if_lost %q: %s, want %s", text, got, want)
		}
		if got := decoded[Service](t, `{"outlook":"manual","if_active_fails":`+string(quoted)+`}`).EffectiveOutlook(); got != OutlookManual {
			t.Errorf("the text %q overrides the outlook: %s", text, got)
		}
	}
}

func TestTheLeaseOfAnOlderDecisionIsReadFromItsText(t *testing.T) {
	const old = `"why_not":[{"answer":"c is drained"},{"answer":"profile fast: 3 beats, lease 250 ms (spec version 1)"}]`
	for text, want := range map[string]time.Duration{`{` + old + `}`: 250 * time.Millisecond, `{"lease_ms":1000,` + old + `}`: time.Second, `{}`: 0} {
		if got := decoded[Decision](t, text).Lease(); got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}

func TestAnAddressInUseIsRecognizedInOldAndNewAnswers(t *testing.T) {
	for text, want := range map[string]bool{
		`{"what":"VIP 10.0.0.50/24 is in use already: 02:00:00:00:00:01 answered for it on eth0"}`: true,
		`{"what":"any text","in_use":true}`:                   true,
		`{"what":"VIP 10.0.0.50/24: interface eth0 is down"}`: false,
	} {
		if decoded[Obstacle](t, text).AddressInUse() != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}

// Release 5eec390 refuses a request with a key that it does not know.
func TestAServiceRequestSendsNoUnusedKeys(t *testing.T) {
	b, err := json.Marshal(ServiceRequest{Service: "db", Action: ActionStop})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{`"at"`, `"node"`, `"for_ms"`, `"discard"`} {
		if strings.Contains(string(b), key) {
			t.Errorf("%s contains %s", b, key)
		}
	}
}
