// Command callserver runs the call server of package calls, or simulated phones that call it.
//
//	callserver serve :5060              run with standby = "hot" in a service with memory "calls" { size = "1MiB" }
//	callserver phones 10.0.0.50:5060    keep 10,000 calls open and print statistics every second until interrupted
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hanode/hanode/replication/memory/examples/calls"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: callserver serve|phones ADDRESS")
		os.Exit(2)
	}
	if os.Args[1] == "serve" {
		s := &calls.Server{Address: os.Args[2], Most: 20000}
		if err := s.Run(ctx); ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "callserver:", err)
			os.Exit(1)
		}
		return
	}
	p := &calls.Phones{Address: os.Args[2], Calls: 10000, Every: 2 * time.Second}
	go func() {
		for range time.Tick(time.Second) {
			fmt.Println(p.Account())
		}
	}()
	p.Run(ctx)
}
