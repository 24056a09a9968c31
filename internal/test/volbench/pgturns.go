package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	pgOwnSystem = "postgres-own-sync"

	pgTargetSystem = "hanode-sync-on-fsync"
	pgTarget       = 1.0 // times pgOwnSystem
)

// pgTurns runs a PostgreSQL server on each system, and one with its own synchronous standby, all on the
// same disks. They take short turns, so that a machine whose speed changes affects them alike.
func pgTurns(args []string) error {
	fs := flag.NewFlagSet("pgbench", flag.ContinueOnError)
	systems := fs.String("systems", pgTargetSystem, "with commas")
	rounds := fs.Int("rounds", 15, "turns of each system, after one to warm up")
	seconds := fs.Int("seconds", 2, "length of a turn")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if *rounds < 1 || *seconds < 1 {
		return fmt.Errorf("--rounds and --seconds must be at least 1")
	}
	names := append([]string{pgOwnSystem}, strings.Split(*systems, ",")...)
	b := newBench(0, "")
	defer b.tidy()
	if err := b.makeDisks(len(names) * diskSize * 3 / 4); err != nil {
		return err
	}
	var with func(servers []pgCluster) error
	with = func(servers []pgCluster) error {
		last := servers[len(servers)-1]
		b.later(last.stop) // if the run is interrupted
		if err := last.prewarm(); err != nil {
			return err
		}
		if len(servers) == len(names) {
			return compareServers(names, servers, *rounds, *seconds)
		}
		return b.system(names[len(servers)], func(dir string) error {
			c, err := newCluster(dir)
			defer os.RemoveAll(c.sock)
			defer c.stop()
			if err != nil {
				return err
			}
			return with(append(servers, c))
		})
	}
	return pgOwnSync(b.disks[0], b.disks[1], func(c pgCluster) error { return with([]pgCluster{c}) })
}

// compareServers prints the rates, and their ratios to that of the first server in the same round.
func compareServers(names []string, servers []pgCluster, rounds, seconds int) error {
	rates, ratios := make([][]float64, len(servers)), make([][]float64, len(servers))
	for round := range rounds + 1 {
		now := make([]float64, len(servers))
		for turn := range servers {
			i := (round + turn) % len(servers)
			rest(300 * time.Millisecond)
			var err error
			if now[i], err = servers[i].transactions(seconds); err != nil {
				return fmt.Errorf("%s: %w", names[i], err)
			}
		}
		fmt.Fprintf(os.Stderr, "round %d of %d: %.0f tx/s\n", round, rounds, now)
		for i := 0; i < len(now) && round > 0; i++ {
			rates[i], ratios[i] = append(rates[i], now[i]), append(ratios[i], now[i]/now[0])
		}
	}
	for i, name := range names {
		r, x := slices.Sorted(slices.Values(rates[i])), slices.Sorted(slices.Values(ratios[i]))
		fmt.Printf("%-22s %6.0f tx/s (%.0f to %.0f)", name, r[rounds/2], r[0], r[rounds-1])
		if i > 0 {
			fmt.Printf("  ×%.2f (%.2f to %.2f; quartiles %.2f and %.2f)", x[rounds/2], x[0], x[rounds-1], x[rounds/4], x[rounds-1-rounds/4])
		}
		if name == pgTargetSystem {
			fmt.Printf("  at least %.2f: %s", pgTarget, map[bool]string{true: "reached", false: "SHORT"}[x[rounds/2] >= pgTarget])
		}
		fmt.Println()
	}
	return nil
}
