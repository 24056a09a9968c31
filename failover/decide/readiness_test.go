package decide

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAStandbyWasReadyOnlyIfTheActiveNodeHasNotServedSince(t *testing.T) {
	active := func(k *bench, ready bool) {
		k.hear(a, &Beat{Inc: 1, Reports: []Report{{Service: 1, Epoch: 1, Serving: true, Ready: ready, CheckFailed: !ready}}})
	}
	crash := func(k *bench) { k.hear(a, &Beat{Inc: 1, Reports: []Report{{Service: 1, Epoch: 1, Serving: true}}}) }
	for name, c := range map[string]struct {
		then func(*bench)
		want bool
	}{
		"the active node is dead":        {func(k *bench) { k.now += 60_000 * ms }, true},
		"its service has failed":         {func(k *bench) { active(k, false) }, true},
		"it is still serving":            {func(k *bench) { active(k, true) }, false},
		"a new epoch has begun":          {func(k *bench) { k.grant(1, a, a, b, w) }, true},
		"it has missed an epoch":         {func(k *bench) { k.grant(1, a, a, b, w); k.grant(2, a, a, b, w) }, false},
		"it serves with a failed check":  {func(k *bench) { k.now += 3_600_000 * ms; active(k, false) }, false},
		"its check fails a little later": {func(k *bench) { k.now += 500 * ms; active(k, true); active(k, false) }, true},
		"its program has crashed":        {crash, true},
		"it crashes a little later":      {func(k *bench) { active(k, true); crash(k) }, false},
		"an older version fails later":   {func(k *bench) { k.c.st.Member(a).Level--; active(k, true); crash(k) }, true},
		"only the witness reaches it": {func(k *bench) {
			k.now += 1000 * ms
			k.hear(w, &Beat{Inc: 1, Heard: []Heard{{No: a}}})
		}, false},
	} {
		k := newBench(t, b)
		k.c.spec(k.c.svcs[0]).Checks = []cluster.CheckSpec{{From: []string{"standby"}}}
		k.c.spec(k.c.svcs[0]).Processes = []cluster.ProcessSpec{{Standby: "hot"}}
		k.grant(0, a)
		k.c.st.Member(a).Level = cluster.LevelEvidence
		k.step(Health{Service: 1, Ready: true})
		active(k, true)
		k.step(Health{Service: 1, Unhealthy: true})
		c.then(k)
		k.step(Tick{})
		if got := k.c.report(k.c.svcs[0]).WasReady; got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAStandbyOfAnOlderVersionIsUntracked(t *testing.T) {
	k := newBench(t, w)
	k.c.st.Member(a).Level, k.c.st.Member(b).Level = cluster.LevelEvidence, cluster.LevelEvidence-1
	if got := k.c.facts(k.c.svcs[0]).Untracked; got.Has(a) || !got.Has(b) {
		t.Errorf("got %v", got)
	}
}
