package lineage

import (
	"fmt"
	"os/exec"
	"testing"
)

// The behavior is tested through cgroup.Watcher. These measure what the tracker costs.

func BenchmarkOpen(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		t, err := Open()
		if err != nil {
			b.Skip(err)
		}
		t.Close()
	}
}

// BenchmarkStartAProgram forks and executes a program that belongs to no service.
func BenchmarkStartAProgram(b *testing.B) {
	for _, tracked := range []bool{false, true} {
		b.Run(fmt.Sprint("tracked=", tracked), func(b *testing.B) {
			if tracked {
				t, err := Open()
				if err != nil {
					b.Skip(err)
				}
				defer t.Close()
			}
			for b.Loop() {
				if err := exec.Command("/bin/true").Run(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
