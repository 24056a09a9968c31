package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
)

// knockCommand is the client of a trial. It knows nothing of the protocols that it meets: who accepts a connection answers.
const knockCommand = "knock"

// knockEvery is between two connections to one address.
const knockEvery = 10 * time.Millisecond

// knockMain connects to each target again and again, and writes the instants of success into DIR/TARGET. Of a target with port 0 a refusal counts, too: its host has the address.
func knockMain(args []string, stderr io.Writer) int {
	if len(args) < 2 {
		return 2
	}
	failed := make(chan error)
	for _, target := range args[1:] {
		go func() { failed <- knock(args[0], target) }()
	}
	fmt.Fprintln(stderr, <-failed)
	return 1
}

func knock(dir, target string) error {
	f, err := os.Create(filepath.Join(dir, target))
	if err != nil {
		return err
	}
	defer f.Close()
	at, refusalCounts := strings.CutSuffix(target, ":0")
	if refusalCounts {
		at += ":9"
	}
	for tick := time.NewTicker(knockEvery); ; <-tick.C {
		c, err := net.DialTimeout("tcp", at, 150*time.Millisecond)
		if err == nil {
			_ = c.(*net.TCPConn).SetLinger(0) // no port is kept busy
			c.Close()
		}
		if err == nil || refusalCounts && errors.Is(err, syscall.ECONNREFUSED) {
			if _, err := fmt.Fprintln(f, int64(boottime.Now())); err != nil {
				return err
			}
		}
	}
}

// answersIn are the instants that knockMain has written.
func answersIn(file string) (out []cluster.Instant) {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if n, err := strconv.ParseInt(s.Text(), 10, 64); err == nil {
			out = append(out, cluster.Instant(n))
		}
	}
	return out
}

// longestSilence is that between two answers, or between the last one and to. ok says that somebody has answered at the end.
func longestSilence(answers []cluster.Instant, from, to cluster.Instant) (longest time.Duration, ok bool) {
	last := from
	for _, a := range answers {
		if a < from {
			last = from // it answered until then
			continue
		}
		if a > to {
			break
		}
		longest, last, ok = max(longest, a.Sub(last)), a, true
	}
	return max(longest, to.Sub(last)), ok && to.Sub(last) < time.Second
}

// standInMain answers every connection in the place of a program that is not there: NAME PORT.
func standInMain(args []string, stderr io.Writer) int {
	if len(args) != 2 {
		return 2
	}
	host, _ := os.Hostname()
	l, err := net.Listen("tcp", ":"+args[1])
	if err == nil {
		err = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "placeholder for %s on %s\n", args[0], host)
		}))
	}
	fmt.Fprintln(stderr, err)
	return 1
}
