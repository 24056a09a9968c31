// Command labtool is the init process, the echo server, the client and the analyzer of the lab in contrib/peers.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	probeInterval = 5 * time.Millisecond
	probeTimeout  = 200 * time.Millisecond
)

func main() {
	name := flag.String("name", "", "echo: the name to reply with")
	target := flag.String("target", "", "probe: the address of the server")
	duration := flag.Duration("duration", 10*time.Second, "probe: how long to run")
	dir := flag.String("dir", ".", "analyze: the directory with c.csv, c1.csv and c2.csv")
	from := flag.Float64("from", 0, "analyze: the time of the fault, in Unix seconds")
	until := flag.Float64("until", 0, "analyze: ignore attempts that start after this time")
	const usage = "usage: labtool init|echo|probe|analyze [flags]"
	if len(os.Args) < 2 {
		log.Fatal(usage)
	}
	flag.CommandLine.Parse(os.Args[2:])
	switch os.Args[1] {
	case "init":
		reapOrphans()
	case "echo":
		log.Fatal(serve(*name))
	case "probe":
		probe(*target, *duration)
	case "analyze":
		if err := analyze(*dir, int64(*from*1e9), int64(*until*1e9)); err != nil {
			log.Fatal(err)
		}
	default:
		log.Fatal(usage)
	}
}

// reapOrphans is PID 1 of a host.
func reapOrphans() {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	for range exits {
		for {
			if pid, _ := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid <= 0 {
				break
			}
		}
	}
}

// serve replies to each request with the name of this node.
func serve(name string) error {
	l, err := net.Listen("tcp4", ":8080")
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			c.SetDeadline(time.Now().Add(2 * time.Second))
			if _, err := bufio.NewReader(c).ReadString('\n'); err == nil {
				fmt.Fprintln(c, name)
				io.Copy(io.Discard, c) // The client closes first, so that TIME_WAIT sockets do not accumulate here.
			}
		}()
	}
}

// probe opens a connection at every interval, and prints one line for each: start, end and the node that replied, if any.
func probe(target string, duration time.Duration) {
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	var mu sync.Mutex
	var attempts sync.WaitGroup
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for end := time.Now().Add(duration); (<-ticker.C).Before(end); {
		attempts.Add(1)
		go func() {
			defer attempts.Done()
			start := time.Now()
			node := request(target, start.Add(probeTimeout))
			end := time.Now()
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintf(out, "%d,%d,%s\n", start.UnixNano(), end.UnixNano(), node)
		}()
	}
	attempts.Wait()
}

// request returns the name of the node that replied, or "" if the attempt failed.
func request(target string, deadline time.Time) string {
	c, err := (&net.Dialer{Deadline: deadline, KeepAlive: -1}).Dial("tcp4", target)
	if err != nil {
		return ""
	}
	defer c.Close()
	c.(*net.TCPConn).SetLinger(0)
	c.SetDeadline(deadline)
	fmt.Fprintln(c, "hello")
	reply, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return ""
	}
	return strings.TrimSpace(reply)
}
