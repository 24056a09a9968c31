// Package shop has a mutant for each verdict. A comment names the kind and the verdict.
package shop

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

func Check(price int) error {
	if price < 0 { // negate killed
		return errors.New("negative") // swallow killed
	}
	return nil
}

func Finish(done chan int, stock map[int]int) {
	defer close(done) // drop hung
	clear(stock)      // drop SURVIVED
}

func InChild() {
	println("sold") // drop killed
}

func OnlyInAFailingTest(f func() error) (int, error) {
	switch _ = f(); { // drop UNCOVERED
	case f == nil: // negate UNCOVERED
		go f() // drop UNCOVERED
	}
	return 0, f() // swallow UNCOVERED
}

func Excluded(mu *sync.Mutex, log *slog.Logger) int {
	mu.Lock()
	defer mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if ctx.Err() != nil {
		log.Warn("late")
	}
	panic("closed")
}
