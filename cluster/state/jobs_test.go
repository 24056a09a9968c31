package state

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestOnlyOneNodeClaimsAJob(t *testing.T) {
	s, index := &State{FeatureLevel: KnowsMachines}, uint64(0)
	accepted := func(c *Command) bool {
		index++
		o, err := s.Apply(index, c)
		s = s.Clone()
		return err == nil && o.Err() == nil
	}
	compiled, _ := (&cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Drill: &cluster.DrillSpec{}}}}).Encode()
	if !accepted(&Command{SpecApply: &SpecApply{Compiled: compiled}}) {
		t.Fatal("the spec was refused")
	}
	record := func() *JobRecord { return s.ServiceByName("db").Job(cluster.JobDrill, "") }
	job := func(rev uint64, run JobRun) bool {
		return accepted(&Command{Job: &Job{Service: "db", Kind: cluster.JobDrill, Rev: rev, Run: run}})
	}
	rev := record().Rev
	if !job(rev, JobRun{ID: "1", Node: "b"}) || job(rev, JobRun{ID: "2", Node: "c"}) || job(0, JobRun{ID: "2", Node: "c", Result: JobSucceeded}) {
		t.Fatal("the second node was not refused")
	}
	if !job(0, JobRun{ID: "1", Node: "b", Result: JobFailed}) || job(rev, JobRun{ID: "2", Node: "c"}) {
		t.Fatal("a claim from before the result was not refused")
	}
	for _, c := range []struct {
		run     JobRun
		failing bool
	}{{JobRun{ID: "3", Result: JobInterrupted}, true}, {JobRun{ID: "4", Result: JobSucceeded, Historic: true}, true}, {JobRun{ID: "5", Result: JobSucceeded}, false}} {
		if !job(record().Rev, JobRun{ID: c.run.ID}) || !job(0, c.run) || (record().LastFailure != nil) != c.failing || (record().LastSuccess == nil) != c.failing {
			t.Errorf("after %+v: %+v", c.run, record())
		}
	}
	if s.FeatureLevel--; job(record().Rev, JobRun{ID: "6"}) {
		t.Error("an older cluster accepted the command")
	}
}
