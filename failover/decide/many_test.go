package decide

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
)

// many gives the cluster so many services that nobody holds yet.
func (k *bench) many(n int) {
	spec, err := cluster.DecodeSpec(k.c.st.Spec.Compiled)
	if err != nil {
		k.t.Fatal(err)
	}
	for i := 1; i < n; i++ {
		s := spec.Services[0]
		s.Name = fmt.Sprint("s", i)
		spec.Services = append(spec.Services, s)
	}
	compiled, err := spec.Encode()
	if err != nil {
		k.t.Fatal(err)
	}
	k.apply(&state.Command{SpecApply: &state.SpecApply{Base: 1, Compiled: compiled}})
}

// Each acknowledgement of a lease writes a deadline page and the kernel's gate: if every Grant had all leases renewed, the takeover of 500 services would do that 250,000 times.
func TestAGrantAmongHundredsHasItsOwnLeaseRenewedAndNotAll(t *testing.T) {
	const services = 500
	k := newBench(t, a)
	k.many(services)
	leases := 0
	for i := range services {
		acts := k.apply(&state.Command{Grant: &state.Grant{Service: k.c.svcs[i].no, Grant: lock.Grant{To: lock.Holder{Node: a, Inc: 1}, TTL: 250 * time.Millisecond}}})
		asked := false
		for _, r := range sent[*Renew](acts) {
			leases += len(r.Leases)
			for _, l := range r.Leases {
				asked = asked || l.Service == k.c.svcs[i].no
			}
		}
		if !asked {
			t.Fatalf("the lease of service %d is not asked for", i)
		}
	}
	if leases > 10*services {
		t.Errorf("%d services were granted, and %d leases were asked for", services, leases)
	}
	k.now += 50 * ms
	leases = 0
	for _, r := range sent[*Renew](k.step(Tick{})) {
		leases += len(r.Leases)
	}
	if leases != 2*services {
		t.Errorf("at the next turn %d leases are asked for, want each of %d from two voters", leases, services)
	}
}

func TestAServiceThatCannotStartBeginsAnewLessAndLessOftenUntilSomebodyClearsIt(t *testing.T) {
	k := serve(t)
	fail := func() {
		k.step(Health{Service: 1, Unhealthy: true, GaveUp: "its program is not there", Then: "failover"})
	}
	var pauses []time.Duration
	for range 6 {
		fail()
		failed := k.now
		for {
			k.now += 50 * ms
			k.ack(w, 1)
			if r := find[Restart](k.step(Tick{})); r != nil {
				break
			}
			if k.now.Sub(failed) > time.Minute {
				t.Fatal("it is never started again: what somebody mends is not noticed")
			}
		}
		pauses = append(pauses, k.now.Sub(failed).Round(time.Second))
	}
	if got, want := fmt.Sprint(pauses), "[1s 2s 4s 8s 8s 8s]"; got != want {
		t.Errorf("it begins anew after %s, want %s", got, want)
	}
	for range 200 {
		k.now += 50 * ms
		k.ack(w, 1)
	}
	if fail(); k.c.pause(k.c.svcs[0]) != againFirst {
		t.Errorf("after running for 10 s, it waits %v", k.c.pause(k.c.svcs[0]))
	}
	for _, want := range []string{"clear", "run"} {
		fail()
		if r := find[Restart](k.apply(&state.Command{Desired: &state.Desired{Service: "web", Want: want}})); r == nil || !r.Ordered {
			t.Errorf("%s: it does not begin at once: %+v", want, r)
		}
		if p := k.c.pause(k.c.svcs[0]); p != againFirst {
			t.Errorf("%s: the next pause is %v", want, p)
		}
	}
}
