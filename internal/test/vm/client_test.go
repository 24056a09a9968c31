package vm

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// transaction is pgbench's TPC-B transaction with a unique name in its history row. pgbench prints that name only
// after the server has acknowledged the commit.
const transaction = `\set aid random(1, 5000)
\set tid random(1, 10)
\set delta random(-5000, 5000)
\set n :n + 1
begin;
update pgbench_accounts set abalance = abalance + :delta where aid = :aid;
select abalance from pgbench_accounts where aid = :aid;
update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;
update pgbench_branches set bbalance = bbalance + :delta where bid = 1;
insert into pgbench_history values (:tid, 1, :aid, :delta, now(), concat_ws(' ', :run, :client_id, :n));
commit;
\shell echo :run :client_id :n
`

// client runs pgbench outside the machines and remembers every acknowledged transaction.
type client struct {
	net *Network

	mu        sync.Mutex
	runs      int          // pgbench is started again after each lost connection
	output    bytes.Buffer // the name of one acknowledged transaction per line
	last      time.Time    // of the latest acknowledgement
	longest   time.Duration
	lastError string
}

func (c *client) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for line := range bytes.Lines(p) {
		if line[0] >= '0' && line[0] <= '9' { // not pgbench's summary
			c.output.Write(line)
			if !c.last.IsZero() {
				c.longest = max(c.longest, time.Since(c.last))
			}
			c.last = time.Now()
		}
	}
	return len(p), nil
}

func (c *client) acknowledged() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := strings.Split(c.output.String(), "\n")
	return names[:len(names)-1]
}

// longestGap returns the longest time between two acknowledgements since its previous call.
func (c *client) longestGap() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	gap := c.longest
	c.longest = 0
	return gap.Round(100 * time.Millisecond)
}

// load runs pgbench until the test ends, and returns after the first commits.
func (c *client) load(t testing.TB, options ...string) {
	t.Helper()
	script := filepath.Join(t.TempDir(), "transaction.sql")
	must(t, os.WriteFile(script, []byte(transaction), 0o644))
	c.mu.Lock()
	c.last, c.longest = time.Time{}, 0
	c.mu.Unlock()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; {
			c.runs++
			cmd := c.net.Client.Command("pgbench", slices.Concat(options, []string{"-n", "-T", "3600", "-f", script, "-D", "n=0", "-D", fmt.Sprint("run=", c.runs),
				"host=" + dbAddress + " user=postgres connect_timeout=10 keepalives_idle=2 keepalives_interval=1 tcp_user_timeout=15000"})...)
			cmd.Stdout = c
			p := start(cmd)
			select {
			case <-ctx.Done():
				p.kill()
			case <-p.exited:
				c.mu.Lock()
				c.lastError = p.output.String()
				c.mu.Unlock()
				time.Sleep(time.Second) // each attempt costs the server a process
			}
		}
	})
	c.awaitCommits(t)
}

// awaitCommits waits for more new commits than can have been in flight when it was called.
func (c *client) awaitCommits(t testing.TB) {
	t.Helper()
	want := len(c.acknowledged()) + 10
	Await(t, patience, "pgbench to commit", func() error {
		if len(c.acknowledged()) >= want {
			return nil
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		return fmt.Errorf("its last error was: %s", c.lastError)
	})
}

func (c *client) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = c.net.Client.Do(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, netip.MustParseAddrPort(address).String())
		return err
	})
	return conn, err
}

func (c *client) connect(ctx context.Context, address string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig("user=postgres dbname=postgres port=5432 sslmode=disable host=" + address)
	if err != nil {
		return nil, err
	}
	config.DialFunc = c.dial
	return pgx.ConnectConfig(ctx, config)
}

// verify checks that the database contains every acknowledged transaction once, and no partial transaction.
func (c *client) verify(t testing.TB) {
	t.Helper()
	acknowledged := c.acknowledged()
	var stored []string
	var accounts, tellers, branches, history int64
	Await(t, patience, "the database to answer", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		conn, err := c.connect(ctx, dbAddress)
		if err != nil {
			return err
		}
		defer conn.Close(ctx)
		return conn.QueryRow(ctx, `select array_agg(trim(filler)), sum(delta), (select sum(abalance) from pgbench_accounts),
			(select sum(tbalance) from pgbench_tellers), (select sum(bbalance) from pgbench_branches) from pgbench_history`).
			Scan(&stored, &history, &accounts, &tellers, &branches)
	})
	if accounts != history || tellers != history || branches != history {
		t.Errorf("the sums differ: accounts %d, tellers %d, branches %d, history %d", accounts, tellers, branches, history)
	}
	count := map[string]int{}
	for _, name := range stored {
		count[name]++
	}
	total := len(acknowledged)
	if wrong := slices.DeleteFunc(acknowledged, func(name string) bool { return count[name] == 1 }); len(wrong) > 0 {
		t.Fatalf("%d of %d acknowledged transactions are missing or duplicated, among them %q", len(wrong), total, wrong[:min(len(wrong), 10)])
	}
	t.Logf("all %d acknowledged transactions are present; longest wait for a commit: %v", total, c.longestGap())
}
