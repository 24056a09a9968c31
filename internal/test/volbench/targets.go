package main

import "fmt"

// target is what a figure is to reach, taken from other figures of the same run: absolute times move from machine to machine.
type target struct {
	system, workload string
	of               string // whose figure of the same workload
	times            float64
	text             string
	bound            func(f figures) float64 // instead of of and times: at most this; 0: it was not measured
}

// figures are the medians of a run, by system and workload.
type figures map[[2]string]float64

// prototype is what share of ext4's rate a prototype that only framed operations over TCP had reached with a 4 KiB write and fdatasync.
const prototype = 0.20

var targets = []target{
	{system: "hanode-sync", workload: "read_seq_warm", of: "local", times: 0.9},
	{system: "hanode-sync", workload: "read_seq_cold", of: "local", times: 0.85},
	{system: "hanode-sync", workload: "read_rand_4k", of: "local", times: 0.9},
	{system: "hanode-sync", workload: "write_rand_4k_p50", text: "loopback + 1.5 round trips", bound: func(f figures) float64 {
		lo, net := f[[2]string{"loopback", "write_rand_4k_p50"}], f[[2]string{"bare", "tcp_round_trip_p50"}]
		if lo == 0 || net == 0 {
			return 0
		}
		return lo + 1.5*net
	}},
	{system: "hanode-sync", workload: "fdatasync_4k_p50", text: "1.2 x both disks", bound: func(f figures) float64 { return 1.2 * f[[2]string{"bare", "both_disks_p50"}] }},
	{system: "hanode-sync", workload: "fdatasync_4k", of: "local", times: prototype},
	{system: "hanode-sync", workload: "fdatasync_4k", of: "gluster", times: 4},
	{system: "hanode-sync", workload: "create_4k", of: "gluster", times: 20},
	{system: "hanode-sync", workload: "untar", of: "gluster", times: 15},
	{system: "hanode-sync", workload: "sqlite_wal", of: "gluster", times: 10},
	{system: "hanode-sync", workload: "sqlite_delete", of: "gluster", times: 10},
	{system: "hanode-sync-on-fsync", workload: "create_4k", of: "gluster", times: 20},
	{system: "hanode-sync-on-fsync", workload: "untar", of: "gluster", times: 15},
	{system: "hanode-sync-on-fsync", workload: "sqlite_delete", of: "gluster", times: 10},
	{system: "hanode-sync-on-fsync", workload: "create_4k", of: "loopback", times: 0.8},
	{system: "hanode-sync-on-fsync", workload: "untar", of: "loopback", times: 0.8},
	{system: imageSystem, workload: "create_4k_durable", of: "local", times: 0.7},
	{system: imageSystem, workload: "untar_durable", of: "local", times: 0.7},
	{system: "hanode-sync-on-fsync", workload: "pgbench", of: pgOwnSystem, times: 0.85},
	{system: "hanode-sync", workload: activeDisk, text: "bytes per byte", bound: mostAmplification},
	{system: "hanode-sync", workload: standbyDisk, text: "bytes per byte", bound: mostAmplification},
	{system: "hanode-sync-on-fsync", workload: activeDisk, text: "bytes per byte", bound: mostAmplification},
	{system: "hanode-sync-on-fsync", workload: standbyDisk, text: "bytes per byte", bound: mostAmplification},
}

// judge says how a figure stands to the target; "" if a figure that it needs was not measured.
func (t *target) judge(f figures) string {
	have := f[[2]string{t.system, t.workload}]
	if have == 0 {
		return ""
	}
	word := map[bool]string{true: "reached", false: "SHORT"}
	if t.bound != nil {
		most := t.bound(f)
		if most == 0 {
			return ""
		}
		return fmt.Sprintf("at most %.1f (%s): %s", most, t.text, word[have <= most])
	}
	other := f[[2]string{t.of, t.workload}]
	if other == 0 {
		return ""
	}
	return fmt.Sprintf("at least %.2f x %s, is %.2f: %s", t.times, t.of, have/other, word[have >= t.times*other])
}

// aims are the judgements on one figure.
func (f figures) aims(system, workload string) (out []string) {
	for i := range targets {
		if t := &targets[i]; t.system == system && t.workload == workload {
			if s := t.judge(f); s != "" {
				out = append(out, s)
			}
		}
	}
	return out
}
