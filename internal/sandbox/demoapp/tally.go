package demoapp

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/replication/memory/region"
)

// TallyCommand is the word behind which TallyMain is reached.
const TallyCommand = "tally"

// Tally is the service with memory: it counts, for each name, how often it was told of it and the highest number that came with it, in a region and nowhere
// else. It speaks to the clerks of the ledger: "add NAME-NUMBER" is answered by "ok NAME-NUMBER" when the standby holds the counter; "all" by a line
// "NAME COUNT HIGHEST" for each name, and a line with a dot.
type Tally struct {
	Listen string
	Region string

	app   *region.App
	reg   *region.Region
	slots map[string]int
	mu    sync.Mutex // one change and its checkpoint after the other
}

// A slot of the region: 48 bytes of the name, ended by zeros, then how often, then the highest number.
const (
	slotSize  = 64
	slotName  = 48
	tallySize = 64 << 10
)

// Run waits until this process is the active's, and serves until ctx ends or it is the active's no more.
func (t *Tally) Run(ctx context.Context) error {
	var err error
	if t.app, err = region.Dial(""); err != nil {
		return err
	}
	defer t.app.Close()
	if t.reg, err = t.app.Open(t.Region, region.Options{Size: tallySize, Layout: 1}); err != nil {
		return err
	}
	ln, err := net.Listen("tcp4", t.Listen) // clients of the first moment wait until they are accepted
	if err != nil {
		return fmt.Errorf("tally: %w", err)
	}
	defer ln.Close()
	epoch, err := t.app.WaitActive(ctx)
	if err != nil {
		return err
	}
	t.read()
	fmt.Printf("active in epoch %d with %d counters\n", epoch, len(t.slots))
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	for {
		c, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("tally: %w", err)
		}
		go func() { // they end with the process
			defer c.Close()
			t.serve(c)
		}()
	}
}

// read finds the counters that the region has.
func (t *Tally) read() {
	t.slots = map[string]int{}
	b := t.reg.Bytes()
	for at := 0; at+slotSize <= len(b) && b[at] != 0; at += slotSize {
		t.slots[strings.TrimRight(string(b[at:at+slotName]), "\x00")] = at
	}
}

func (t *Tally) serve(c net.Conn) {
	br := bufio.NewReaderSize(c, maxLine)
	for {
		_ = c.SetDeadline(time.Now().Add(idle))
		line, err := br.ReadString('\n')
		if err != nil {
			return
		}
		word, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		switch word {
		case "add":
			if err := t.add(text); err != nil {
				fmt.Fprintln(os.Stderr, "request not counted:", err)
				return // the client is told nothing: it asks again, elsewhere if need be
			}
			_, err = fmt.Fprintf(c, "ok %s\n", text)
		case "all":
			_, err = io.WriteString(c, t.all())
		default:
			return
		}
		if err != nil {
			return
		}
	}
}

// add counts, and returns when the standby knows.
func (t *Tally) add(text string) error {
	cut := strings.LastIndexByte(text, '-')
	if cut <= 0 || cut > slotName {
		return errors.New("expected NAME-NUMBER")
	}
	n, err := strconv.ParseUint(text[cut+1:], 10, 64)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	at, known := t.slots[text[:cut]]
	if !known {
		if at = len(t.slots) * slotSize; at+slotSize > tallySize {
			return errors.New("no free counters")
		}
		t.slots[text[:cut]] = at
	}
	t.reg.Update(func(b []byte) {
		s := b[at : at+slotSize]
		copy(s, text[:cut])
		binary.LittleEndian.PutUint64(s[slotName:], binary.LittleEndian.Uint64(s[slotName:])+1)
		binary.LittleEndian.PutUint64(s[slotName+8:], max(n+1, binary.LittleEndian.Uint64(s[slotName+8:])))
	})
	return t.reg.Checkpoint()
}

func (t *Tally) all() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out strings.Builder
	b := t.reg.Bytes()
	for name, at := range t.slots {
		s := b[at : at+slotSize]
		fmt.Fprintf(&out, "%s %d %d\n", name, binary.LittleEndian.Uint64(s[slotName:]), binary.LittleEndian.Uint64(s[slotName+8:]))
	}
	return out.String() + ".\n"
}

// TallyMain is the tally as a process of its own.
func TallyMain(args []string, stderr io.Writer) int {
	t := &Tally{}
	fs := flag.NewFlagSet(TallyCommand, flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&t.Listen, "listen", ":8082", "address and port to listen on")
	fs.StringVar(&t.Region, "region", "tally", "name of the memory region in the spec")
	if err := fs.Parse(args); err != nil {
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := t.Run(ctx); err != nil && ctx.Err() == nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}
