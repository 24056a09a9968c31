package bubble_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// The program works, but one page is slower than the timeout of its check, which is meant to raise only an alarm.
func TestAnIgnoredCheckDoesNotShortenAStop(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var slow atomic.Bool
		url := w.ServeHTTP(func(string) int {
			if slow.Load() {
				time.Sleep(10 * time.Second)
			}
			return http.StatusOK
		})
		a, _, _ := startDB(w, pageCheck+fmt.Sprintf("check \"report\" {\nhttp = %q\non_failure {\nrestarts = 0\nthen = \"ignore\"\n}\n}", url), "")
		slow.Store(true)
		time.Sleep(30 * time.Second)
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "db", Action: api.ActionStop})
		if starts, stops := len(w.Calls("start")), len(w.Calls("stop")); starts != 1 || stops != 1 {
			w.Errorf("db had %d starts and %d graceful stops, want one of each", starts, stops)
		}
	})
}
