// Command echo is a TCP echo server whose clients stay connected during a switchover.
//
//	echo :9090    run as root with standby = "hot" and ready = "notify" in a service with memory "connections" { size = "1MiB" }
//	echo move     run as the before-stop hook
//	echo stay     run as the after-start hook, in case the switchover was aborted
//
// The region contains the connections that are being migrated, and zeros at all other times. A service that keeps more state
// per client must store that state in the region too.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hanode/hanode/replication/memory/alive"
	"github.com/hanode/hanode/replication/memory/region"
)

// control is where the hooks find the process that runs.
const control = "/run/hanode-echo.sock"

type echo struct {
	region  *region.Region
	release func() error // lets the listener answer to what it does not know

	mu     sync.Mutex
	served map[*net.TCPConn]chan struct{} // closed when nobody reads the connection any more
	still  []*alive.Stopped
}

func main() {
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	if len(os.Args) != 2 {
		log.Fatal("usage: echo ADDRESS | move | stay")
	}
	if word := os.Args[1]; word == "move" || word == "stay" {
		log.SetFlags(0)
		if err := order(word); err != nil {
			log.Fatal(err)
		}
		return
	}
	log.Fatal((&echo{served: map[*net.TCPConn]chan struct{}{}}).run(os.Args[1]))
}

// order asks the process that runs, and waits until it has done so.
func order(word string) error {
	c, err := net.Dial("unix", control)
	if err != nil {
		return err
	}
	defer c.Close()
	fmt.Fprint(c, word)
	answer, err := io.ReadAll(c)
	if err == nil && string(answer) != "done" {
		err = errors.New(string(answer))
	}
	return err
}

func (e *echo) run(address string) error {
	app, err := region.Dial("")
	if err != nil {
		return err
	}
	// The address may come here before the last image was looked at: until release nobody hears that his connection is unknown.
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	l, err := plain.Listen(context.Background(), "tcp", address)
	if err != nil {
		return err
	}
	if e.release, err = alive.Hold(l.(*net.TCPListener)); err != nil {
		return err
	}
	if e.region, err = app.Open("connections", region.Options{Size: 1 << 20, OnImage: e.restore}); err != nil {
		return err
	}
	e.restore(e.region)
	app.OnRole(func(r region.Role, _ uint64) {
		if r == region.Active {
			go e.takeOver()
		}
	})
	role, epoch := app.Role()
	if role == region.Active {
		go e.takeOver()
	}
	_ = os.Remove(control)
	orders, err := net.Listen("unix", control)
	if err != nil {
		return err
	}
	go e.obey(orders)
	if err := app.Ready(epoch); err != nil { // nothing is moved to here before
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		e.serve(c.(*net.TCPConn))
	}
}

func (e *echo) obey(orders net.Listener) {
	for {
		c, err := orders.Accept()
		if err != nil {
			return
		}
		word := make([]byte, 4)
		if _, err = io.ReadFull(c, word); err == nil {
			if string(word) == "move" {
				err = e.move()
			} else {
				e.goOn()
			}
		}
		if err != nil {
			fmt.Fprint(c, err)
		} else {
			fmt.Fprint(c, "done")
		}
		c.Close()
	}
}

func (e *echo) serve(c *net.TCPConn) {
	ended := make(chan struct{})
	e.mu.Lock()
	e.served[c] = ended
	e.mu.Unlock()
	go func() {
		defer close(ended)
		_, err := io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) // without splice(2), which would have bytes that no state tells of
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return // it is to move
		}
		e.mu.Lock()
		delete(e.served, c)
		e.mu.Unlock()
		c.Close()
	}()
}

// move stops every connection and returns when the standby has them.
func (e *echo) move() error {
	began := time.Now()
	e.mu.Lock()
	served := e.served
	e.served = map[*net.TCPConn]chan struct{}{}
	e.mu.Unlock()
	var conns []*net.TCPConn
	for c, ended := range served {
		_ = c.SetReadDeadline(time.Unix(1, 0))
		<-ended
		conns = append(conns, c)
	}
	var err error
	e.region.Update(func(b []byte) { e.still, err = alive.StopAll(b, conns) })
	err = errors.Join(err, e.region.Checkpoint())
	log.Println(len(e.still), "connections frozen in", time.Since(began), err)
	return err
}

// restore is the standby's part, whenever an image has come.
func (e *echo) restore(r *region.Region) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, s := range e.still {
		_ = s.Discard()
	}
	var err error
	e.still, err = alive.RestoreAll(r.Bytes())
	log.Println(len(e.still), "connections restored", err)
}

func (e *echo) takeOver() {
	e.mu.Lock()
	none := len(e.still) == 0
	e.mu.Unlock()
	if none {
		e.restore(e.region)
	}
	if err := e.release(); err != nil {
		log.Println(err)
	}
	e.goOn()
}

// goOn lets those that stand still go on here. What the region says of them is not true from then on.
func (e *echo) goOn() {
	e.mu.Lock()
	still := e.still
	e.still = nil
	e.mu.Unlock()
	for _, s := range still {
		c, err := s.Go()
		if err != nil {
			log.Println(err)
			continue
		}
		_ = c.SetReadDeadline(time.Time{})
		e.serve(c)
	}
	log.Println(len(still), "connections resumed")
	e.region.Update(func(b []byte) { clear(b[:4]) })
	if err := e.region.Checkpoint(); err != nil {
		log.Println(err)
	}
}
