// Package seed gives randomized tests their seeds.
//
// A test gets the same seed in every run, so that a commit cannot pass and then fail. Long suites
// ask for other seeds through the environment.
package seed

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// Variable is the environment variable that replaces the default seed: a positive number, or "random".
const Variable = "HANODE_SEED"

var random = sync.OnceValue(func() uint64 { return 1 + rand.Uint64N(1<<62) })

// Choose returns and logs the seed of a test. It is given, usually a flag's value, unless that is 0.
// Otherwise it is what Variable asks for, or 1.
func Choose(t testing.TB, given uint64) uint64 {
	t.Helper()
	seed := given
	switch asked := os.Getenv(Variable); {
	case given != 0:
	case asked == "":
		seed = 1
	case asked == "random":
		seed = random()
	default:
		var err error
		if seed, err = strconv.ParseUint(asked, 10, 64); err != nil || seed == 0 {
			t.Fatalf(`%s=%q is neither a positive number nor "random"`, Variable, asked)
		}
	}
	t.Logf("seed %d", seed)
	return seed
}

// Rand returns a generator with the seed that Choose selects.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Choose(t, 0), 0))
}

var seedRapid sync.Once

// Check is rapid.Check with the seed that Choose selects. The flag -rapid.seed takes precedence.
func Check(t testing.TB, property func(*rapid.T)) {
	t.Helper()
	seedRapid.Do(func() {
		value := flag.Lookup("rapid.seed").Value.(flag.Getter)
		if err := value.Set(strconv.FormatUint(Choose(t, value.Get().(uint64)), 10)); err != nil {
			t.Fatal(err)
		}
	})
	rapid.Check(t, property)
}
