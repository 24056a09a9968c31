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

func TestAPassingCheckDoesNotCancelTheRetryOfAnExitedProcess(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startCheckedDB(w, pageCheck+"on_failure { restarts = 0 }")
		var failing atomic.Bool
		failWhen(w, "page", func(bubble.Call) bool { return failing.Load() })
		w.Kill(b)
		time.Sleep(5 * time.Second)
		failing.Store(true)
		time.Sleep(60 * time.Second) // the pause between retries has grown
		starts := len(w.Calls("start"))
		w.Until("db is retried", func() bool { return len(w.Calls("start")) > starts })
		time.Sleep(4500 * time.Millisecond) // it has been given up again
		a.Crash("db")
		failing.Store(false)
		starts = len(w.Calls("start"))
		time.Sleep(2 * time.Minute)
		if w.RunsOn("db") != "a" || len(w.Calls("start")) == starts {
			w.Errorf("db runs on %q after %d further starts, and its state is %s", w.RunsOn("db"), len(w.Calls("start"))-starts, a.Service("db").State)
		}
	})
}
