package launch

import (
	"slices"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// SummaryLines is how many of a program's last lines Summary should get.
const SummaryLines = 6

var (
	fatalLine = lazyregexp.New(`(?i)\b(fatal|panic|emerg)\b`)
	errorLine = lazyregexp.New(`(?i)error\b|\b(cannot|can't|could not|denied|failed)\b`)
)

// Summary returns the last of a program's lines, preceded by the one that most likely names the cause of its exit.
// Many servers log their shutdown after the error.
func Summary(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	last := lines[len(lines)-1]
	cause := slices.IndexFunc(lines, fatalLine.MatchString)
	if cause < 0 {
		cause = slices.IndexFunc(lines, errorLine.MatchString)
	}
	if cause < 0 || lines[cause] == last {
		return last
	}
	return lines[cause] + " ... " + last
}
