// Command sessions is a key-value cache for sessions that survives the failure of its node.
//
//	sessions :8091                            run with standby = "hot" in a service with memory "sessions" { size = "64MiB" }
//	curl -X PUT -d basket=3 10.0.0.50:8091/anna
//	curl 10.0.0.50:8091/anna                  basket=3
//
// It shows how to replicate a data structure that contains pointers, here a Go map. Each change is appended to the region's
// message log. Periodically the whole map is written to the region, which empties the log. After a failover, the new active
// process loads the map and replays the log.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"sync"

	"github.com/hanode/hanode/replication/memory/region"
)

// cache is the sessions by name.
type cache struct {
	region *region.Region
	mu     sync.Mutex
	texts  map[string]string
	since  int // records since the map was written
}

// change is a record of the message log. An empty text ends the session.
type change struct{ Name, Text string }

func (c *cache) apply(ch change) {
	if c.texts[ch.Name] = ch.Text; ch.Text == "" {
		delete(c.texts, ch.Name)
	}
}

// put returns when the standby has the change too.
func (c *cache) put(ch change) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	record, err := json.Marshal(ch)
	if err != nil {
		return err
	}
	if err := c.region.Append(record); err != nil {
		return err
	}
	c.apply(ch)
	if c.since++; c.since < 10000 {
		return nil
	}
	c.since = 0
	return c.save()
}

// save writes the map into the region.
func (c *cache) save() error {
	all, err := json.Marshal(c.texts)
	if err != nil {
		return err
	}
	if len(all)+8 > len(c.region.Bytes()) {
		return errors.New("the sessions no longer fit in the region: increase its size")
	}
	c.region.Update(func(b []byte) {
		binary.LittleEndian.PutUint64(b, uint64(len(all)))
		copy(b[8:], all)
	})
	return c.region.Checkpoint()
}

// load is what a new active begins with.
func (c *cache) load() error {
	b := c.region.Bytes()
	if n := binary.LittleEndian.Uint64(b); n > 0 {
		if err := json.Unmarshal(b[8:8+n], &c.texts); err != nil {
			return err
		}
	}
	return c.region.Replay(func(record []byte) error {
		var ch change
		err := json.Unmarshal(record, &ch)
		c.apply(ch)
		return err
	})
}

func (c *cache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodPut, http.MethodDelete:
		text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 16<<10))
		if err == nil {
			err = c.put(change{r.URL.Path, string(text)})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	default:
		c.mu.Lock()
		text, ok := c.texts[r.URL.Path]
		c.mu.Unlock()
		if !ok {
			http.NotFound(w, r)
			return
		}
		fmt.Fprintln(w, text)
	}
}

func main() {
	app, err := region.Dial("")
	if err != nil {
		log.Fatal(err)
	}
	r, err := app.Open("sessions", region.Options{Size: 64 << 20})
	if err != nil {
		log.Fatal(err)
	}
	app.OnRole(func(role region.Role, _ uint64) {
		if role == region.Fenced { // another node serves now; the daemon starts this process anew, as the standby
			log.Fatal("fenced")
		}
	})
	if _, err := app.WaitActive(context.Background()); err != nil {
		log.Fatal(err)
	}
	c := &cache{region: r, texts: map[string]string{}}
	if err := c.load(); err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe(os.Args[1], c))
}
