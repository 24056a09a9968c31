package raft

import (
	"testing"
)

func TestAFailedTransferToAnUnreachableMemberDoesNotBlockCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := newCluster(t, "a-1", "b-2", "w-3")
		a, _, _ := c.three()
		c.leads("a-1")
		c.net.isolate("w-3", "a-1", "b-2")
		if _, _, err := a.prop.ProposeSettled(short(t), add(1), []byte("nop")); err != nil { // which the leader keeps trying to send to w
			t.Fatal(err)
		}
		for range 3 {
			if err := a.TransferTo(short(t), "w-3"); err == nil {
				t.Fatal("the leadership was transferred to an unreachable member")
			}
		}
		if _, _, err := a.prop.ProposeSettled(short(t), add(1), []byte("nop")); err != nil {
			t.Fatalf("after the failed transfers: %v", err)
		}
	})
}
