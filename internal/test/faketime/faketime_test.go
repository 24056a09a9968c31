package faketime

import "testing"

func TestAnyOtherGoroutineThatRemainsIsReported(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the blocked goroutine was not reported")
		}
	}()
	Test(t, func(*testing.T) { go func() { <-make(chan int) }() })
}
