package seed

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestAFlagOverridesTheEnvironmentAndTheDefault(t *testing.T) {
	for _, c := range []struct {
		asked       string
		given, want uint64
	}{{"", 0, 1}, {"7", 0, 7}, {"7", 9, 9}, {"random", 9, 9}, {"random", 0, random()}} {
		t.Setenv(Variable, c.asked)
		if got := Choose(t, c.given); got != c.want {
			t.Errorf("%s=%q and flag %d: seed %d, want %d", Variable, c.asked, c.given, got, c.want)
		}
	}
}

func TestAPropertyGetsTheSameValuesEachTime(t *testing.T) {
	var drawn [2][]int
	for i := range drawn {
		Check(t, func(t *rapid.T) { drawn[i] = append(drawn[i], rapid.Int().Draw(t, "n")) })
	}
	if len(drawn[0]) == 0 || !slices.Equal(drawn[0], drawn[1]) {
		t.Errorf("two checks drew different values:\n%v\n%v", drawn[0], drawn[1])
	}
}
