package lab

import (
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// answerCommand waits until a server answers a request, and prints that instant: "answer http|postgres HOST:PORT".
const answerCommand = "answer"

// answerMain starts a request every 20 ms, so that one that hangs does not delay the next.
func answerMain(args []string, stdout, stderr io.Writer) int {
	const every, timeout, patience = 20 * time.Millisecond, 500 * time.Millisecond, 30 * time.Second
	if len(args) != 2 {
		return 2
	}
	ask := func() error {
		if args[0] == "postgres" {
			return postgres.Exec(args[1], "select 1", timeout)
		}
		reply, err := (&http.Client{Timeout: timeout}).Get("http://" + args[1] + "/")
		if err != nil {
			return err
		}
		return reply.Body.Close()
	}
	answered, end := make(chan struct{}), time.After(patience)
	for tick := time.NewTicker(every); ; {
		go func() {
			if ask() == nil {
				answered <- struct{}{}
			}
		}()
		select {
		case <-answered:
			fmt.Fprintln(stdout, int64(probe.Now()))
			return 0
		case <-end:
			fmt.Fprintf(stderr, "%s did not answer within %v\n", args[1], patience)
			return 1
		case <-tick.C:
		}
	}
}
