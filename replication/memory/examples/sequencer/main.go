// Command sequencer issues unique, increasing numbers, even across failovers.
//
//	sequencer :8090       run with standby = "hot" in a service with memory "sequence" { size = "4KiB" }
//	curl 10.0.0.50:8090   1, 2, 3, …
//
// It creates one checkpoint per thousand numbers. The region stores the highest number that may have been issued. The next
// active process continues from there, so a failover skips some numbers.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"net/http"
	"os"
	"sync"

	"github.com/hanode/hanode/replication/memory/region"
)

type sequencer struct {
	app        *region.App
	region     *region.Region
	mu         sync.Mutex
	last, upTo uint64 // the last number given; up to where the standby knows that numbers are given
}

const reserve = 1000

func (s *sequencer) next() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == s.upTo {
		s.upTo += reserve
		s.region.Update(func(b []byte) { binary.LittleEndian.PutUint64(b, s.upTo) })
		if err := s.region.Checkpoint(); err != nil {
			s.last = s.upTo // whether the standby has heard of them is not known: they are given to nobody
			return 0, err
		}
	}
	if !s.app.MayAct() { // no checkpoint says so for these numbers
		return 0, region.ErrFenced
	}
	s.last++
	return s.last, nil
}

func main() {
	app, err := region.Dial("")
	if err != nil {
		log.Fatal(err)
	}
	r, err := app.Open("sequence", region.Options{Size: 8})
	if err != nil {
		log.Fatal(err)
	}
	app.OnRole(func(role region.Role, _ uint64) {
		if role == region.Fenced { // another node gives the numbers now; the daemon starts this process anew, as the standby
			log.Fatal("fenced")
		}
	})
	if _, err := app.WaitActive(context.Background()); err != nil {
		log.Fatal(err)
	}
	s := &sequencer{app: app, region: r}
	s.upTo = binary.LittleEndian.Uint64(r.Bytes())
	s.last = s.upTo
	log.Fatal(http.ListenAndServe(os.Args[1], http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n, err := s.next()
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, n)
	})))
}
