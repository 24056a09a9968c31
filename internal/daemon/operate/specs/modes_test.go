package specs

import (
	"testing"

	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestApplySaysThatANewModeIsNotInEffectYet(t *testing.T) {
	with := func(mode string) string {
		return db("volume \"data\" {\npath = \"/srv/db\"\nmode = \"" + mode + "\"\n}")
	}
	applying(t, Spec(with("async")))("to sync", apply(with("sync")), `log | Text~mode sync of db/data takes effect when the service is stopped`)
}
