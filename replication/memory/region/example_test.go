package region_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"

	"github.com/hanode/hanode/replication/memory/region"
)

// A counter that continues on the standby after a failover.
func Example() {
	app, err := region.Dial("") // the service's socket, from HANODE_MEMORY
	if err != nil {
		log.Fatal(err)
	}
	r, err := app.Open("counter", region.Options{Size: 8})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := app.WaitActive(context.Background()); err != nil { // a standby blocks here until it is promoted
		log.Fatal(err)
	}
	for n := binary.LittleEndian.Uint64(r.Bytes()) + 1; ; n++ {
		r.Update(func(b []byte) { binary.LittleEndian.PutUint64(b, n) })
		if err := r.Checkpoint(); err != nil {
			log.Fatal(err)
		}
		fmt.Println(n) // safe to publish: the standby has this value
	}
}

// With checkpoint = "timed" in the spec, the library creates the checkpoints, but never during an Update.
func ExampleRegion_Update() {
	app, err := region.Dial("")
	if err != nil {
		log.Fatal(err)
	}
	r, err := app.Open("money", region.Options{Size: 16, OnError: func(err error) { log.Print(err) }})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := app.WaitActive(context.Background()); err != nil {
		log.Fatal(err)
	}
	r.Update(func(b []byte) { // an image contains both writes or neither
		binary.LittleEndian.PutUint64(b, binary.LittleEndian.Uint64(b)-1)
		binary.LittleEndian.PutUint64(b[8:], binary.LittleEndian.Uint64(b[8:])+1)
	})
}
