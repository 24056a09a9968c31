package snapshot

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
)

// rig is the core of node a, in a cluster with a second node that it has never reached.
type rig struct {
	testing.TB
	core  *decide.Core
	index uint64
}

const now = cluster.Instant(time.Hour)

func newRig(t testing.TB, services int) *rig {
	r := &rig{TB: t, core: decide.New(decide.Config{ID: cluster.NodeID{1}, Role: cluster.RoleNode, Inc: 1}, now, new(state.State))}
	a := state.Member{ID: cluster.NodeID{1}, Name: "a", Role: cluster.RoleNode}
	b := state.Member{ID: cluster.NodeID{2}, Name: "b", Role: cluster.RoleNode}
	r.apply(state.Command{Init: &state.Init{ClusterID: "c", Level: state.FeatureLevel}})
	r.apply(state.Command{MemberAdd: &state.MemberAdd{Member: a}})
	r.apply(state.Command{TokenCreate: &state.Token{Hash: []byte{1}, Role: b.Role, Until: 1 << 60}})
	r.apply(state.Command{MemberAdd: &state.MemberAdd{Member: b, TokenHash: []byte{1}}})
	r.core.Voters(now, []string{a.ServerID()})
	r.apply(state.Command{Join: &state.Join{ID: a.ID, Inc: 1}})
	r.applySpec(services)
	return r
}

// applySpec gives each service a load, so that the view lists them all.
func (r *rig) applySpec(services int) {
	s := &cluster.Spec{Profile: "normal"}
	for i := range services {
		s.Services = append(s.Services, cluster.ServiceSpec{Name: fmt.Sprint("s", i+1), Nodes: []string{"a", "b"}, Run: "active", Load: 1})
	}
	compiled, err := s.Encode()
	if err != nil {
		r.Fatal(err)
	}
	r.apply(state.Command{SpecApply: &state.SpecApply{Base: r.core.State().Spec.N, Compiled: compiled}})
}

func (r *rig) apply(c state.Command) {
	r.Helper()
	r.index++
	if o, _, err := r.core.Apply(now, 0, r.index, &c); err != nil || o.Err() != nil {
		r.Fatalf("command %d: %v, %v", r.index, err, o.Err())
	}
}

func (r *rig) detail() *Detail {
	return TakeDetail(r.core, CopyState(r.core.State()), now, time.Unix(1, 0), func(name string) bool { return name == "s1" })
}

func content(t *testing.T, d *Detail) string {
	look, _ := d.Look(1)
	text, err := json.Marshal([]any{d.State(), d.View(), look})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestLaterCommandsDoNotChangeASnapshot(t *testing.T) {
	r := newRig(t, 2)
	r.apply(state.Command{Decision: &state.Decision{Kind: "start", Steps: append(make([]state.Step, 0, 4), state.Step{Us: 9})}})
	d := r.detail()
	if len(d.View().Others) != 2 {
		t.Fatalf("the view lists %d services, want 2", len(d.View().Others))
	}
	before := content(t, d)

	r.apply(state.Command{Grant: &state.Grant{Service: 1, Grant: lock.Grant{To: lock.Holder{Node: 1, Inc: 1}, TTL: time.Second}}})
	r.apply(state.Command{Join: &state.Join{ID: cluster.NodeID{2}, Inc: 7}})
	r.apply(state.Command{Decision: &state.Decision{ID: 1, Outcome: "done", Steps: []state.Step{{Us: 1}}}})
	for range 600 { // more than the state keeps
		r.apply(state.Command{Event: &state.Event{Kind: "test"}, Decision: &state.Decision{Kind: "test"}})
	}
	for range 25 {
		r.applySpec(3)
	}
	d.View().Expect("s1", 2)

	if later := r.detail(); !later.Tenant("s1").Here || content(t, later) == before {
		t.Error("a new snapshot does not show the grant")
	}
	if after := content(t, d); after != before {
		t.Errorf("the snapshot has changed from\n%s\nto\n%s", before, after)
	}
}

func TestOnlyRequestedServicesAreEvaluated(t *testing.T) {
	d := newRig(t, 2).detail()
	if look, ok := d.Look(1); !ok || look.Facts.Name != "s1" {
		t.Errorf("s1: %+v, %v", look, ok)
	}
	if _, ok := d.Look(2); ok {
		t.Error("s2 was evaluated")
	}
}

func TestAStoppedMemberClaimsNothing(t *testing.T) {
	d := Unavailable(io.EOF)
	_, _, _, quorum := d.Quorum()
	if d.Err() != io.EOF || quorum || d.Joined() || d.Alive(1) || d.Age(1) != plan.Never || d.Tenant("s1").No != 0 {
		t.Errorf("snapshot: %+v", d.Snapshot)
	}
}

// set gives every number in v the value n, and one element to every empty slice and pointer. It leaves out bytes.
func set(t *testing.T, v reflect.Value, n int64) {
	switch kind := v.Kind(); {
	case !v.CanSet(), kind == reflect.String, kind == reflect.Bool, v.Type() == reflect.TypeFor[[]byte]():
	case v.CanInt():
		v.SetInt(n)
	case v.CanUint():
		v.SetUint(uint64(n))
	case kind == reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name != "Decisions" && name != "Events" && name != "Specs" {
				set(t, v.Field(i), n)
			}
		}
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		set(t, v.Elem(), n)
	case kind == reflect.Slice, kind == reflect.Array:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		set(t, v.Index(0), n)
	default:
		t.Errorf("the state contains a %v, which CopyState does not copy", v.Type())
	}
}

func TestCopyStateCoversEveryField(t *testing.T) {
	var live, want state.State
	set(t, reflect.ValueOf(&live).Elem(), 1)
	set(t, reflect.ValueOf(&want).Elem(), 1)
	copied := CopyState(&live)
	set(t, reflect.ValueOf(&live).Elem(), 2)
	if !reflect.DeepEqual(copied, &want) {
		t.Errorf("the copy changed with the original:\n%+v", copied)
	}
}

func BenchmarkCopyStateOf500Services(b *testing.B) {
	r := newRig(b, 500)
	for range 300 {
		r.apply(state.Command{Decision: &state.Decision{Kind: "test"}})
	}
	b.ReportAllocs()
	for b.Loop() {
		CopyState(r.core.State())
	}
}
