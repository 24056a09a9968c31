package lab

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/sandbox/demoapp"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// hogCommand keeps all CPUs busy: the fault cpu-load.
const hogCommand = "hog"

// Child runs args as one of the processes that the lab starts of its own program (first processes of hosts, probes,
// the service, load) and returns its exit status; ok is false when args are none of these. The program that embeds the
// lab calls it with the words after Config.Self's before it does anything else.
func Child(args []string, stderr io.Writer) (status int, ok bool) {
	if len(args) == 0 {
		return 0, false
	}
	switch args[0] {
	case world.HostCommand, world.SwitchCommand, world.NothingCommand:
		return world.RunChild(args[0]), true
	case probe.Command:
		return probe.Main(args[1:], stderr), true
	case demoapp.Command:
		return demoapp.Main(args[1:], stderr), true
	case demoapp.LedgerCommand:
		return demoapp.LedgerMain(args[1:], stderr), true
	case demoapp.TallyCommand:
		return demoapp.TallyMain(args[1:], stderr), true
	case demoapp.ClerkCommand:
		return demoapp.ClerkMain(args[1:], stderr), true
	case callServerCommand, phonesCommand:
		return callsMain(args, stderr), true
	case shelfCommand, porterCommand, callersCommand, readbackCommand:
		return stormClientMain(args, stderr), true
	case loadCommand:
		if len(args) != 3 {
			return 2, true
		}
		fmt.Fprintln(stderr, makeLoad(args[1], args[2]))
		return 1, true
	case claimsCommand:
		if len(args) != 2 {
			return 2, true
		}
		fmt.Fprintln(stderr, hearClaims(args[1]))
		return 1, true
	case postgres.ServerCommand:
		return postgres.ServerMain(args[1:], stderr), true
	case postgres.ClientCommand:
		return postgres.ClientMain(args[1:], os.Stdout, stderr), true
	case postgres.LoadCommand:
		return postgres.LoadMain(args[1:], stderr), true
	case pourCommand, lookupCommand:
		return sitesChildMain(args, stderr), true
	case shopCommand:
		return shopMain(args[1:], stderr), true
	case knockCommand:
		return knockMain(args[1:], stderr), true
	case standInCommand:
		return standInMain(args[1:], stderr), true
	case starveCommand:
		if err := starve(args[1:]); err != nil {
			fmt.Fprintln(stderr, err)
			return 1, true
		}
		return 0, true
	case answerCommand:
		return answerMain(args[1:], os.Stdout, stderr), true
	case stallsCommand:
		fmt.Fprintln(stderr, printStalls(os.Stdout))
		return 1, true
	case hogCommand:
		hog(8, time.Minute)
		return 0, true
	}
	return 0, false
}

// hog burns CPU in n threads, for at most d.
func hog(n int, d time.Duration) {
	runtime.GOMAXPROCS(n)
	end := time.Now().Add(d)
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			for i := 0; i%1024 != 0 || time.Now().Before(end); i++ {
			}
		})
	}
	wg.Wait()
}

func hogCmd(self []string, h *world.Host) world.Cmd {
	return world.Cmd{Argv: append(append([]string(nil), self...), hogCommand), Log: h.Log("hog")}
}
