package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestAPausedCheckIsNotRunAndStartsAnewAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var paused atomic.Bool
		var runs atomic.Int64
		last := StateUnknown
		began := time.Now()
		d := Deps{Now: func() cluster.Instant { return cluster.Instant(time.Since(began)) + 1 }, Paused: func(name string) bool { return name == "c" && paused.Load() }}.filled()
		done := make(chan error, 1)
		spec := []cluster.CheckSpec{{Name: "c", Kind: "tcp", Target: "127.0.0.1:1", Every: time.Second, Timeout: time.Second, Failures: 2, From: []string{"active"}}}
		go func() {
			done <- run(ctx, spec, d, func(context.Context, *cluster.CheckSpec, *Deps) Result {
				runs.Add(1)
				return Result{At: d.Now(), Output: "no"}
			}, func(s Status) { last = s.State })
		}()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if last != StateFailed {
			t.Fatalf("before the pause it is %s", last)
		}
		paused.Store(true)
		time.Sleep(time.Second)
		synctest.Wait()
		before := runs.Load()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if last != StateUnknown || runs.Load() != before {
			t.Fatalf("while paused it is %s and ran %d times", last, runs.Load()-before)
		}
		paused.Store(false)
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if last != StateFailed || runs.Load() == before {
			t.Fatalf("after the pause it is %s", last)
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// The check sees the interruption when its timer fires, and the interruption ends before the next turn.
func TestACheckRunsAgainAfterAnInterruptionBetweenTwoTurns(t *testing.T) {
	for _, cause := range []string{"pause", "role"} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var interrupted atomic.Bool
				var runs atomic.Int64
				began, turn := time.Now(), make(chan struct{})
				d := Deps{
					Now:    func() cluster.Instant { return cluster.Instant(time.Since(began)) + 1 },
					Turn:   func() <-chan struct{} { return turn },
					Paused: func(string) bool { return cause == "pause" && interrupted.Load() },
					Role: func() string {
						if cause == "role" && interrupted.Load() {
							return "standby"
						}
						return "active"
					},
				}.filled()
				spec := []cluster.CheckSpec{{Name: "c", Kind: "tcp", Target: "127.0.0.1:1", Every: 100 * time.Millisecond, Timeout: time.Second, Failures: 2, From: []string{"active"}}}
				go run(t.Context(), spec, d, func(context.Context, *cluster.CheckSpec, *Deps) Result {
					runs.Add(1)
					return Result{At: d.Now(), OK: true}
				}, func(Status) {})

				time.Sleep(250 * time.Millisecond)
				interrupted.Store(true)
				time.Sleep(200 * time.Millisecond)
				interrupted.Store(false)
				before := runs.Load()
				turn <- struct{}{}
				synctest.Wait()
				if before == 0 || runs.Load() == before {
					t.Errorf("the check ran %d times before the interruption, and %d times after it", before, runs.Load()-before)
				}
			})
		})
	}
}
