package lab

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"golang.org/x/sys/unix"
)

// commit is a transaction that the database acknowledged.
type commit struct {
	id   int
	node string
	at   time.Time
}

// userGroup writes to one virtual IP, one transaction after the other, and reconnects after each error.
type userGroup struct {
	service, address, home string

	mu      sync.Mutex
	commits []commit
}

func (g *userGroup) since(t time.Time) []commit {
	g.mu.Lock()
	defer g.mu.Unlock()
	first, _ := slices.BinarySearchFunc(g.commits, t, func(c commit, t time.Time) int { return c.at.Compare(t) })
	return slices.Clone(g.commits[first:])
}

// write runs until ctx ends. pid is a process of the clients' host.
func (g *userGroup) write(ctx context.Context, pid int) error {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Passwd, cfg.Net, cfg.Addr, cfg.DBName = "app", "secret", "tcp", g.address+":3306", "app"
	cfg.Logger, cfg.InterpolateParams = &mysql.NopLogger{}, true
	cfg.DialFunc = func(ctx context.Context, _, address string) (net.Conn, error) { return dialFrom(ctx, pid, address) }
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	for id := 1; sleep(ctx, 25*time.Millisecond) == nil; id++ {
		attempt, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		var node string
		err := db.QueryRowContext(attempt, "insert into orders values (?, ?, @@hostname) returning node", g.service, id).Scan(&node)
		cancel()
		if err == nil { // Scan has also read the end of the result, which follows the commit
			g.mu.Lock()
			g.commits = append(g.commits, commit{id, node, time.Now()})
			g.mu.Unlock()
		}
	}
	return nil
}

// dialFrom connects from the network namespace of a process.
func dialFrom(ctx context.Context, pid int, address string) (c net.Conn, err error) {
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread ends with this goroutine
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			c, err = (&net.Dialer{Timeout: 200 * time.Millisecond}).DialContext(ctx, "tcp4", address)
		}
	}()
	<-done
	return c, err
}

// recovery returns the longest time without a commit since a fault, and when the group was served again: at the end of that gap, but not before its first
// commit on the survivor that follows the decision.
func (g *userGroup) recovery(fault, decision time.Time, survivor string) (gap time.Duration, served time.Time) {
	last, commits := fault, g.since(fault)
	for _, c := range commits {
		if d := c.at.Sub(last); d > gap {
			gap, served = d, c.at
		}
		last = c.at
	}
	if i := slices.IndexFunc(commits, func(c commit) bool { return c.node == survivor && c.at.After(decision) }); i >= 0 && commits[i].at.After(served) {
		served = commits[i].at
	}
	return gap, served
}
