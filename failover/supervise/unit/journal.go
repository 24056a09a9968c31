package unit

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
)

// LastWords summarizes the last lines that a unit has written to the journal in one of its runs; "": none, or it cannot be read soon.
func LastWords(run string) string {
	if run == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	r, err := launch.Run(ctx, launch.Program{Argv: []string{"journalctl", "--quiet", "--no-pager", "--output=cat", "--lines=" + strconv.Itoa(launch.SummaryLines), "_SYSTEMD_INVOCATION_ID=" + run}, Env: launch.BaseEnv("", "")})
	if err != nil || r.Code != 0 {
		return ""
	}
	var lines []string
	for line := range bytes.Lines(r.Output) {
		if text := launch.Line(line, 200); text != "" {
			lines = append(lines, text)
		}
	}
	return launch.Summary(lines)
}
