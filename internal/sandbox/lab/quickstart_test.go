package lab

import (
	"strings"
	"testing"
	"time"
)

func TestTheQuickStartLeadsFromNothingToAProtectedService(t *testing.T) {
	began := time.Now()
	o := quickOffice(t, 5*time.Minute)
	t.Logf("%d lines typed, %v with the making of the machines", o.count, time.Since(began).Round(100*time.Millisecond))
	if o.count > 16 {
		t.Errorf("%d commands: at most 16 are promised", o.count)
	}
	if out, exit := o.sh(witnessHost, "curl -s --max-time 2 http://10.0.0.50:8080/"); exit != 0 || !strings.Contains(out, "hello") {
		t.Errorf("the service does not answer on its address: %d %s", exit, out)
	}
	o.plays(recipes) // they begin where the quick start ends
}
