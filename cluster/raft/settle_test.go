package raft

import (
	"context"
	"testing"
	"time"
)

func TestACommandIsAppliedOnceWhenTheLeaderChangesDuringItsCommit(t *testing.T) {
	for name, fault := range map[string]func(c *cluster, on bool){
		"the entry reached no other member": func(c *cluster, on bool) {
			c.net.cut("a-1", "b-2", on)
			c.net.cut("a-1", "w-3", on)
		},
		"the entry was replicated but not acknowledged": func(c *cluster, on bool) {
			for _, id := range []string{"b-2", "w-3"} {
				if on {
					c.net.late.Store(id, time.Second)
				} else {
					c.net.late.Delete(id)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				c := newCluster(t, "a-1", "b-2", "w-3")
				a, _, _ := c.three()
				c.leads("a-1")
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				fault(c, true)
				done := make(chan error, 1)
				go func() {
					_, _, err := a.prop.ProposeSettled(ctx, add(1), []byte("nop"))
					done <- err
				}()
				within(t, 20*time.Second, "a stepped down", func() bool { _, mine, _ := a.Leader(); return !mine })
				if name == "the entry reached no other member" {
					c.leader("b-2", "w-3")
				}
				fault(c, false)
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				within(t, 20*time.Second, "a has caught up", func() bool { return a.prop.catchUp(ctx, []byte("nop")) })
				if times := a.fsm.value(); times != 1 {
					t.Fatalf("the command was applied %d times", times)
				}
			})
		})
	}
}
