package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// RewindMeasurement is the demo's point-in-time recovery: data is deleted by mistake, and is back from the second before.
type RewindMeasurement struct {
	Mistake string  `json:"mistake"`
	Point   string  `json:"restore_point"`
	Before  string  `json:"rows_before"`
	After   string  `json:"rows_after"`
	TookMS  float64 `json:"took_ms"` // until the service was ready
}

// rewindBlock keeps restore points even on a disk that is nearly full.
const rewindBlock = "  rewind {\n    min_free = \"64MiB\"\n  }\n"

// runScript runs a script on a host, and returns its output.
func (p *product) runScript(ctx context.Context, host, script string) (string, error) {
	res, err := p.bed.world.Host(host).Exec(ctx, world.Cmd{Argv: []string{"/bin/sh", "-ec", script}, Env: p.env(host)})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("%q exited with status %d on %s: %s", script, res.Exit, host, firstLines(string(res.Stderr), 6))
	}
	return strings.TrimSpace(string(res.Stdout)), err
}

// awaitRestorePoints waits until all archives of a service are recording.
func (p *product) awaitRestorePoints(ctx context.Context, service string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		var list api.Archives
		out, err := p.command(ctx, p.askable()[0], "rewind", "list", service, "--json")
		if err == nil && json.Unmarshal(out, &list) == nil && len(list.Nodes) > 0 &&
			!slices.ContainsFunc(list.Nodes, func(a api.Archive) bool { return a.State != api.ArchiveRecording }) {
			return nil
		}
		if sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("the archives of %s are not recording: %v %s", service, err, out)
		}
	}
}

// nextSecond waits for the next whole second, and returns it as a WHEN. That restore point has everything that was acknowledged before the call.
func nextSecond(ctx context.Context) (string, error) {
	next := time.Now().Truncate(time.Second).Add(time.Second)
	return next.UTC().Format(time.RFC3339), sleep(ctx, time.Until(next)+10*time.Millisecond)
}

// rewindAct adds a rewind block to the service with data, destroys data, and gets it back.
func (k *keeper) rewindAct(ctx context.Context, r *Report, out io.Writer) error {
	m := RewindMeasurement{Mistake: "the ledger is deleted by mistake"}
	create, count, mistake := "true", "wc -l < "+ledgerPath+"/ledger", "rm "+ledgerPath+"/ledger"
	if k.bin == "" {
		k.ledger.extra += rewindBlock
	} else {
		sql := func(text string) string {
			return fmt.Sprintf("%s -h %s -p %d -U postgres -qAtXc '%s'", filepath.Join(k.bin, "psql"), ledgerVIP, ledgerPort, text)
		}
		m.Mistake = "a table is dropped by mistake"
		create, count, mistake = sql("create table invoices as select generate_series(1, 10000) as id"), sql("select count(*) from invoices"), sql("drop table invoices")
		vip := fmt.Sprintf("  vip \"%s/24\"", ledgerVIP)
		k.more = strings.Replace(k.more, vip, rewindBlock+"\n"+vip, 1)
	}
	fmt.Fprintf(out, "\nPoint-in-time recovery: %s.\n", m.Mistake)
	onActive := func(script string) (string, error) {
		st, err := k.status(ctx)
		if err != nil {
			return "", err
		}
		return k.runScript(ctx, st.service(ledgerName).Active, script)
	}
	for _, step := range []func() error{
		func() error { return k.apply(ctx) },
		func() error { return k.await(ctx, ledgerName, "protected", 2*time.Minute) },
		func() error { return k.awaitRestorePoints(ctx, ledgerName) },
		func() (err error) { m.Before, err = onActive(create + "; " + count); return err },
		func() (err error) { m.Point, err = nextSecond(ctx); return err },
		func() (err error) { _, err = onActive(mistake); return err },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if rows, err := onActive(count); err == nil {
		return fmt.Errorf("%s rows were left after the mistake, so this run is inconclusive", rows)
	}
	fmt.Fprintf(out, "      %s rows are gone from both nodes\n      hanode rewind to %s %s\n", m.Before, ledgerName, m.Point)
	began := time.Now()
	_, err := k.command(ctx, nodeA, "rewind", "to", ledgerName, m.Point, "--yes")
	if err != nil {
		decision, explainErr := k.command(ctx, nodeA, "explain", ledgerName)
		fmt.Fprintf(out, "\n%s\n", decision)
		return errors.Join(err, explainErr)
	}
	// PostgreSQL opens its port before its crash recovery has finished.
	if m.After, err = onActive("for i in $(seq 600); do " + count + " && exit; sleep 0.1; done; exit 1"); err != nil {
		return err
	}
	m.TookMS, r.Rewind = ms(time.Since(began)), &m
	fmt.Fprintf(out, "      %s rows are back after %.1f s\n", m.After, m.TookMS/1000)
	if m.After != m.Before {
		return fmt.Errorf("there were %s rows before the mistake, but %s after the rewind", m.Before, m.After)
	}
	return nil
}
