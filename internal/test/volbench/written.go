package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Bytes that reach each node's disk for one byte of write_seq.
const (
	activeDisk  = "write_seq_disk_active"
	standbyDisk = "write_seq_disk_standby"
)

func mostAmplification(figures) float64 { return 1.2 }

// bytesWritten returns what each disk has received, once nothing more arrives. It is 0 where that is unknown.
func (b *bench) bytesWritten() (total [2]float64) {
	for range 20 { // a standby applies its journal in the background
		before := total
		for i, dir := range b.disks {
			total[i] = syncAndCount(dir)
		}
		if total == before {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return total
}

func syncAndCount(dir string) float64 {
	d, err := os.Open(dir)
	if err != nil {
		return 0
	}
	defer d.Close()
	var st unix.Stat_t
	if unix.Syncfs(int(d.Fd())) != nil || unix.Fstat(int(d.Fd()), &st) != nil {
		return 0
	}
	const sectorsWritten = 6
	stat, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	fields := strings.Fields(string(stat))
	if len(fields) <= sectorsWritten {
		return 0
	}
	sectors, _ := strconv.ParseFloat(fields[sectorsWritten], 64)
	return sectors * 512
}

// amplification returns the bytes that each disk has received since before, for one byte of write_seq.
func (b *bench) amplification(system string, before [2]float64) (vs []value) {
	after := b.bytesWritten()
	for i, name := range []string{activeDisk, standbyDisk} {
		if before[i] > 0 && after[i] > 0 && (i == 0 || system != "local" && system != "loopback") {
			vs = append(vs, value{name, "B/B", (after[i] - before[i]) / seqSize})
		}
	}
	return vs
}
