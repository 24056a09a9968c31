package decide

import (
	"testing"
	"time"
)

func (k *bench) stallB() []Action {
	return k.step(Received{From: b, Frame: &Beat{Inc: 1, Heard: []Heard{{No: a}}, Reports: []Report{{Service: 1, DiskStalled: true}}}})
}

func TestAHungDiskCausesAFailoverOnlyWhenTheStandbysDiskResponds(t *testing.T) {
	k := dataBench(t)
	hung := DiskFailed{Service: 1, Text: "no response", Hung: true}
	k.pass(100*time.Millisecond, b, w)
	k.step(waitingForB(1600))
	if k.stallB(); find[Close](k.step(hung)) != nil {
		t.Fatal("the service left for a disk that is stalled too")
	}
	if len(degrades(k.pass(2*time.Second, b, w))) != 0 {
		t.Error("the standby was dropped")
	}
	if find[Close](k.step(hung)) == nil {
		t.Error("the service stayed although the standby's disk has recovered")
	}
}

func TestADiskErrorCausesAFailoverToAStalledStandby(t *testing.T) {
	k := dataBench(t)
	k.pass(100*time.Millisecond, b, w)
	if k.stallB(); find[Close](k.step(DiskFailed{Service: 1, Text: "EIO"})) == nil {
		t.Error("the service stayed on the failed disk")
	}
}

func TestAStandbyProbesItsDiskWhenTheActiveNodeIsStalled(t *testing.T) {
	k := dataBench(t)
	k.grant(1, b, b, w)
	if f := find[FactsChanged](k.stallB()); f == nil || !f.Facts.ProbeDisk {
		t.Errorf("no probe was requested: %+v", f)
	}
	k.step(DiskStalled{Service: 1, Stalled: true})
	if beat := sent[*Beat](k.pass(200*time.Millisecond, b, w))[0]; !beat.Reports[0].DiskStalled {
		t.Errorf("the result is not in the heartbeat: %+v", beat)
	}
}

func TestAStandbyThatStalledFirstStaysInSyncForAWhile(t *testing.T) {
	k := dataBench(t)
	k.pass(100*time.Millisecond, b, w)
	k.step(DiskStalled{Service: 1, Stalled: true})
	k.stallB()
	if early, late := degrades(k.step(waitingForB(2300))), degrades(k.step(waitingForB(4000))); len(early) != 0 || len(late) == 0 {
		t.Errorf("after 2.3 s: %v; after 4 s: %v", early, late)
	}
}

func TestANodeWhoseDiskStallsKeepsItsStandbyUntilTheHangIsReported(t *testing.T) {
	k := dataBench(t)
	k.step(DiskStalled{Service: 1, Stalled: true})
	if d := degrades(k.step(waitingForB(2100))); len(d) != 0 {
		t.Errorf("the only successor was dropped: %v", d)
	}
}
