// Command hanode-witness is the witness of hanode clusters, without anything that a witness does not need.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/daemon/witness"
)

var version string // set by the linker

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	status := run(ctx, cli.System(version), funcs(), os.Args[1:])
	stop()
	os.Exit(status)
}

func run(ctx context.Context, e *cli.Env, f witness.Funcs, args []string) int {
	return cli.Execute(ctx, e, witness.Whole(e, f), args)
}
