package collect

import "testing"

func TestAHungFileHidesNoOtherChange(t *testing.T) {
	var m Machine
	m.statting.Store("/hung", true)
	if got := m.Changed(t.Context(), map[string]map[string]string{"db": {"/hung": "old"}, "web": {t.TempDir(): "old"}}); len(got) != 1 || !got["web"] {
		t.Errorf("changed: %v", got)
	}
}
