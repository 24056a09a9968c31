package output

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/hanode/hanode/failover/supervise/launch"
)

// maxEntry bounds one entry in journalctl's JSON output. journalctl omits messages of more than 4096 bytes.
const maxEntry = 256 << 10

// journalctl is the program that reads the journal. Tests replace it.
var journalctl = "journalctl"

// readJournal returns the latest output of a systemd unit, which writes to the journal instead of the daemon.
func readJournal(ctx context.Context, unit, process string, cursor int64, limit int) (selection, error) {
	argv := []string{journalctl, "--quiet", "--no-pager", "--output=json", "--output-fields=MESSAGE", "--unit=" + unit, "--lines=" + strconv.Itoa(limit+1)}
	read, write, err := os.Pipe()
	if err != nil {
		return selection{}, err
	}
	defer read.Close()
	p, err := launch.Start(launch.Program{Argv: argv, Env: launch.BaseEnv("", ""), Stdout: write})
	write.Close()
	if err != nil {
		return selection{}, err
	}
	kill := func() { _ = p.Signal(syscall.SIGKILL) } // it may have exited
	defer context.AfterFunc(ctx, kill)()
	t, err := parseJournal(read, process)
	if err != nil {
		kill()
	}
	err = errors.Join(err, ctx.Err(), p.Exec(askWithin))
	if state, waitErr := p.Wait(); err == nil && (waitErr != nil || !state.Success()) {
		err = fmt.Errorf("journalctl failed (%v)", state)
	}
	return t.after(cursor, "", limit), err
}

// parseJournal reads the JSON output of journalctl. A message is a string, an array of bytes if it is not printable, or null if it is too long.
func parseJournal(r io.Reader, process string) (*tail, error) {
	t, last := new(tail), int64(0)
	entries := bufio.NewScanner(r)
	entries.Buffer(nil, maxEntry)
	for entries.Scan() {
		var e struct {
			At      int64           `json:"__REALTIME_TIMESTAMP,string"`
			Message json.RawMessage `json:"MESSAGE"`
		}
		if err := json.Unmarshal(entries.Bytes(), &e); err != nil {
			return t, fmt.Errorf("cannot parse the output of journalctl: %w", err)
		}
		text := "(the message is too long; read it with journalctl --all)"
		var raw []byte
		if json.Unmarshal(e.Message, &text) != nil && json.Unmarshal(e.Message, &raw) == nil {
			text = strings.ToValidUTF8(string(raw), "?")
		}
		last = max(e.At, last+1)
		t.add(line{last, process, text}, maxPerService)
	}
	return t, entries.Err()
}
