package supervise

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/rt"
)

func TestAProgramThatPrintsWithoutEndIsCutShortAndEachLineIsCounted(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	const lines = 3_000_000
	go func() {
		chunk := bytes.Repeat([]byte("y\n"), 1000)
		for range lines / 1000 {
			w.Write(chunk)
		}
		fmt.Fprint(w, "the end")
		w.Close()
	}()
	handed, leftOut, last := 0, 0, ""
	readLines(r, func(b []byte) {
		n := 0
		if _, err := fmt.Sscanf(string(b), "(%d lines suppressed", &n); err == nil {
			leftOut += n
			return
		}
		handed++
		last = string(b)
	})
	if handed+leftOut != lines+1 || handed < maxLinesAtOnce || handed > lines/10 {
		t.Errorf("%d lines handed on, %d left out; last %q", handed, leftOut, last)
	}
}

func TestOrdinaryOutputIsHandedOnLineByLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("x", maxLine+10)
	go func() { fmt.Fprintf(w, "one\n\ntwo\n%s\nlast", long); w.Close() }()
	var got []string
	readLines(r, func(b []byte) { got = append(got, string(b)) })
	if want := []string{"one", "", "two", long[:maxLine], long[maxLine:], "last"}; strings.Join(got, "|") != strings.Join(want, "|") {
		t.Errorf("%.200q", got)
	}
}

func TestLastWordsAreHandedOnAlthoughTheReaderComesLate(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close() // as a grandchild that keeps it open
	fmt.Fprint(w, "bind: address in use\n")
	r.SetReadDeadline(time.Unix(1, 0))
	var got []string
	readLines(r, func(b []byte) { got = append(got, string(b)) })
	if len(got) != 1 || got[0] != "bind: address in use" {
		t.Errorf("%q", got)
	}
}

func TestAFloodIsThrottledAndReportedWhenOutputResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Now().UnixNano()) })()
		path := t.TempDir() + "/output"
		must(t, os.WriteFile(path, bytes.Repeat([]byte("\n"), maxLinesAtOnce+floodReads*maxLine), 0o600))
		f, err := os.Open(path)
		must(t, err)
		var last string
		emit, began := func(b []byte) { last = string(b) }, time.Now()
		if readLines(f, emit); time.Since(began) != floodPause || !strings.HasPrefix(last, "(65536 lines suppressed") {
			t.Errorf("after %v, the last line is %q", time.Since(began), last)
		}
		b := lineBudget{at: rt.Now(), leftOut: 5, emit: emit}
		if b.take(rt.Now()) || !b.take(rt.Now().Add(time.Second)) || !strings.HasPrefix(last, "(5 lines suppressed") {
			t.Errorf("after a second, the last line is %q", last)
		}
	})
}
