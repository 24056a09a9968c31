package member

import (
	"os"
	"strings"
	"time"
)

// replacedLasts is how long the executable must have been replaced before it is reported. An upgrade usually restarts the daemon sooner.
const replacedLasts = 15 * time.Second

// executable notices that the file of the running daemon has been replaced. The daemons are linked statically, so libraries do not matter.
type executable struct{ replacedAt time.Time }

// isOld takes the target of /proc/self/exe.
func (e *executable) isOld(link string, now time.Time) bool {
	path, deleted := strings.CutSuffix(link, " (deleted)")
	if !deleted {
		return false
	}
	if e.replacedAt.IsZero() {
		if _, err := os.Stat(path); err != nil {
			return false // it was removed, so a restart would not help
		}
		e.replacedAt = now
	}
	return now.Sub(e.replacedAt) >= replacedLasts
}
