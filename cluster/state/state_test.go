package state

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

func id(b byte) cluster.NodeID { return cluster.NodeID{b} }

// group is a cluster of two nodes and a witness with one service.
func group(t *testing.T) *State {
	t.Helper()
	s := new(State)
	spec := &cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}}}}
	compiled, err := spec.Encode()
	if err != nil {
		t.Fatal(err)
	}
	must(t, s, &Command{Init: &Init{ClusterID: strings.Repeat("c", 32), Name: "shop"}})
	must(t, s, &Command{MemberAdd: &MemberAdd{Member: Member{ID: id(1), Name: "a", Role: cluster.RoleNode}}})
	for i, name := range []string{"b", "w"} {
		role := cluster.RoleNode
		if name == "w" {
			role = cluster.RoleWitness
		}
		h := []byte{byte(i + 1)}
		must(t, s, &Command{TokenCreate: &Token{Hash: h, Role: role, Until: 100}})
		must(t, s, &Command{At: 50, MemberAdd: &MemberAdd{TokenHash: h, Member: Member{ID: id(byte(i + 2)), Name: name, Role: role}}})
	}
	s.VotersChanged([]string{s.Members[0].ServerID(), s.Members[1].ServerID(), s.Members[2].ServerID()})
	for n := byte(1); n <= 3; n++ {
		must(t, s, &Command{Join: &Join{ID: id(n), Inc: 1}})
	}
	must(t, s, &Command{SpecApply: &SpecApply{Compiled: compiled}})
	return s
}

func must(t *testing.T, s *State, c *Command) Outcome {
	t.Helper()
	o := apply(t, s, c)
	if o.Err() != nil {
		t.Fatalf("%+v: %v", c, o.Err())
	}
	return o
}

func apply(t *testing.T, s *State, c *Command) Outcome {
	t.Helper()
	back, err := Decode(c.Encode())
	if err != nil {
		t.Fatal(err)
	}
	o, err := s.Apply(1, back)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestAReturnToAutoDoesNotRestoreUltrafast(t *testing.T) {
	s := group(t)
	s.FeatureLevel = KnowsMachines
	use := func(profile string) string {
		compiled, err := (&cluster.Spec{Profile: profile, Services: s.Compiled().Services}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		must(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: compiled}})
		return s.Timing().Profile
	}
	// Older versions keep the other pins, and all members must compute the same state.
	for pinned, want := range map[string]string{cluster.Ultrafast: "normal", "fastest": "fastest"} {
		must(t, s, &Command{Pin: &Pin{Profile: pinned}})
		if got := use("auto"); got != pinned {
			t.Errorf("another spec with auto changed the profile from %s to %s", pinned, got)
		}
		use("wan")
		if got := use("auto"); got != want {
			t.Errorf("after %s and wan, auto began with %s, want %s", pinned, got, want)
		}
	}
}

func TestASnapshotHoldsEverything(t *testing.T) {
	s := group(t)
	must(t, s, &Command{At: 7, Who: "policy", Grant: &Grant{Service: 1, Grant: lock.Grant{To: lock.Holder{Node: 1, Inc: 1}, TTL: time.Second}},
		Decision: &Decision{Kind: "start", Service: "web", Sentence: "first start", Seen: []Seen{{What: "health", Answers: map[string]string{"a": "ok"}}}}})
	back, err := Restore(s.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(s, back) {
		t.Fatalf("the snapshot lost something:\n%+v\n%+v", s, back)
	}
	if !bytes.Equal(s.Snapshot(), back.Snapshot()) {
		t.Fatal("two equal states have different snapshots")
	}
	if d := back.Decision(1); d == nil || d.EpochTo != 1 || d.Index != 1 {
		t.Fatalf("the decision was not kept with its epoch: %+v", d)
	}
}

func TestACommandOfANewerVersionHaltsTheMember(t *testing.T) {
	s := group(t)
	c, err := Decode([]byte{0xfa, 0x7f, 0x01, 0x00}) // field 2047, bytes
	if err != nil {
		t.Fatal(err)
	}
	before := s.Snapshot()
	if _, err := s.Apply(9, c); err != ErrUnknownCommand {
		t.Fatalf("applied an unknown command: %v", err)
	}
	if !bytes.Equal(before, s.Snapshot()) {
		t.Error("the state was changed by it")
	}
}

func TestATokenAdmitsOnlyWhomItNames(t *testing.T) {
	s := group(t)
	add := func(at int64, name string, role cluster.Role, hash byte) Outcome {
		return apply(t, s, &Command{At: at, MemberAdd: &MemberAdd{TokenHash: []byte{hash}, Member: Member{ID: id(hash), Name: name, Role: role}}})
	}
	must(t, s, &Command{TokenCreate: &Token{Hash: []byte{9}, Role: cluster.RoleWitness, Name: "x", Until: 100}})
	for _, c := range []struct {
		why  string
		got  Outcome
		want string
	}{
		{"unknown", add(1, "x", cluster.RoleWitness, 77), "does not recognize"},
		{"used", add(1, "x", cluster.RoleWitness, 1), "already been used"},
		{"expired", add(101, "x", cluster.RoleWitness, 9), "expired"},
		{"role", add(1, "x", cluster.RoleNode, 9), "for a witness"},
		{"name", add(1, "y", cluster.RoleWitness, 9), "for x"},
	} {
		if c.got.Err() == nil || !strings.Contains(c.got.Text, c.want) {
			t.Errorf("%s: %+v", c.why, c.got)
		}
	}
	if o := add(1, "x", cluster.RoleWitness, 9); o.Err() != nil || o.Member != 4 {
		t.Fatalf("the rightful one was refused: %+v", o)
	}
}

func TestReplacingAMemberGivesItsPlaceToANewOne(t *testing.T) {
	s := group(t)
	must(t, s, &Command{TokenCreate: &Token{Hash: []byte{8}, Role: cluster.RoleWitness, Replace: "w", Until: 100}})
	must(t, s, &Command{MemberAdd: &MemberAdd{TokenHash: []byte{8}, Member: Member{ID: id(8), Name: "w", Role: cluster.RoleWitness}}})
	if m := s.MemberByName("w"); m.No != 4 || !s.Members[2].Removed {
		t.Fatalf("members: %+v", s.Members)
	}
	if o := apply(t, s, &Command{Join: &Join{ID: id(3), Inc: 2}}); o.Err() == nil {
		t.Fatal("the replaced witness was admitted again")
	}
}

func TestASpecIsACompareAndSetAndDeletesOnlyWhatIsNamed(t *testing.T) {
	s := group(t)
	empty, _ := (&cluster.Spec{Profile: "fast"}).Encode()
	if o := apply(t, s, &Command{SpecApply: &SpecApply{Base: 0, Compiled: empty}}); o.Err() == nil {
		t.Fatal("a change based on an older version was accepted")
	}
	if o := apply(t, s, &Command{SpecApply: &SpecApply{Base: 1, Compiled: empty}}); o.Err() == nil || !strings.Contains(o.Text, "--remove") {
		t.Fatalf("a service was deleted without being named: %+v", o)
	}
	must(t, s, &Command{SpecApply: &SpecApply{Base: 1, Compiled: empty, Remove: []string{"web"}}})
	if len(s.Services) != 0 || s.Spec.N != 2 {
		t.Fatalf("services %v, version %d", s.Services, s.Spec.N)
	}
}

func TestWhoMayTakeOverIsToldAmongTheEvents(t *testing.T) {
	s := group(t)
	a := lock.Holder{Node: 1, Inc: 1}
	must(t, s, &Command{Grant: &Grant{Service: 1, Grant: lock.Grant{To: a, TTL: 250 * time.Millisecond, Promises: []lock.Holder{{Node: 2, Inc: 1}, {Node: 3, Inc: 1}}}}})
	l := s.Service(1).Lock
	for _, off := range []bool{false, true} {
		must(t, s, &Command{Sticky: &Sticky{Service: 1, Sticky: lock.Sticky{Epoch: l.Epoch, Gen: s.Service(1).Lock.Gen, Holder: a, Off: off}},
			Decision: &Decision{Kind: "witness", Service: "web", Sentence: "the witness"}})
		if e := s.Events[len(s.Events)-1]; e.Kind != "witness" || e.Object != "web" || (e.Severity == "warn") == off {
			t.Errorf("off %v: %+v", off, e)
		}
	}
}

// The log counts how often a service got volumes and lost them, also over its removal: a node tells by that whether the files that it had belong to the present ones.
func TestTheVolumesThatAServiceHadAreCounted(t *testing.T) {
	s := group(t)
	s.FeatureLevel = countsFiles
	with := cluster.ServiceSpec{Name: "web", Nodes: []string{"a", "b"}, Volumes: []cluster.VolumeSpec{{Name: "v"}}}
	without := with
	without.Volumes = nil
	for i, step := range []struct {
		services []cluster.ServiceSpec
		want     uint32
	}{{[]cluster.ServiceSpec{with}, 1}, {[]cluster.ServiceSpec{with}, 1}, {[]cluster.ServiceSpec{without}, 2}, {[]cluster.ServiceSpec{with}, 3}, {nil, 4}, {[]cluster.ServiceSpec{with}, 5}} {
		if v := s.ServiceByName("web"); v != nil && v.Lock.Epoch == 0 {
			v.Lock.Epoch = 1 // it has run
		}
		b, err := (&cluster.Spec{Profile: "fast", Services: step.services}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		must(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: b, Remove: []string{"web"}}})
		got := uint32(0)
		if v := s.ServiceByName("web"); v != nil {
			got = v.Files
		} else {
			got = s.Gone[0].Files
		}
		if got != step.want {
			t.Errorf("step %d: %d, want %d", i, got, step.want)
		}
	}
}

// One member has applied the whole log with this version, the other goes on from the snapshot of one that counted nothing.
func TestMembersCountTheSameVolumesAfterAnUpgrade(t *testing.T) {
	s := group(t)
	old := s.Clone()
	apply := func(s *State, volumes, gone bool) {
		t.Helper()
		spec := cluster.Spec{Profile: "fast"}
		if !gone {
			spec.Services = []cluster.ServiceSpec{{Name: "web", Nodes: []string{"a", "b"}}}
		}
		if volumes {
			spec.Services[0].Volumes = []cluster.VolumeSpec{{Name: "v"}}
		}
		b, err := spec.Encode()
		if err != nil {
			t.Fatal(err)
		}
		must(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: b, Remove: []string{"web"}}})
	}
	for _, s := range []*State{s, old} {
		s.Services[0].Lock.Epoch = 1 // it has run
		for _, step := range [][2]bool{{true, false}, {false, false}, {true, false}, {false, true}, {true, false}, {false, false}, {true, false}} {
			apply(s, step[0], step[1])
			if s == old {
				for i := range s.Services {
					s.Services[i].Files = 0
				}
				for i := range s.Gone {
					s.Gone[i].Files = 0
				}
			}
		}
	}
	old, err := Restore(old.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	same := func(when string) {
		t.Helper()
		if a, b := s.ServiceByName("web").Files, old.ServiceByName("web").Files; a != b || !bytes.Equal(s.Snapshot(), old.Snapshot()) {
			t.Errorf("%s: one member counts %d, the other %d", when, a, b)
		}
	}
	same("after the upgrade of both")
	for _, s := range []*State{s, old} {
		for n := byte(1); n <= 3; n++ {
			must(t, s, &Command{Join: &Join{ID: id(n), Inc: 2, Level: FeatureLevel}})
		}
		must(t, s, &Command{Level: &Level{Level: FeatureLevel}})
	}
	same("when the upgrade is finished")
	for _, s := range []*State{s, old} {
		apply(s, false, false)
		apply(s, true, false)
	}
	same("after other volumes")
	if n := s.ServiceByName("web").Files; n != 3 {
		t.Errorf("%d is counted, want 3", n)
	}
}

// A member may hold everything of a service's memory and nothing of the files that it is given later.
func TestTheFirstVolumesOfAServiceBeginWhereItRuns(t *testing.T) {
	s := group(t)
	with := cluster.ServiceSpec{Name: "web", Nodes: []string{"a", "b"}, Memories: []cluster.MemorySpec{{Name: "m"}}}
	change := func() {
		t.Helper()
		b, err := (&cluster.Spec{Profile: "fast", Services: []cluster.ServiceSpec{with}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		must(t, s, &Command{SpecApply: &SpecApply{Base: s.Spec.N, Compiled: b}})
	}
	change()
	must(t, s, &Command{Grant: &Grant{Service: 1, Grant: lock.Grant{To: lock.Holder{Node: 1, Inc: 1}, TTL: time.Second, Promises: []lock.Holder{{Node: 2, Inc: 1}, {Node: 3, Inc: 1}}}}})
	l := s.Service(1).Lock
	must(t, s, &Command{InSync: &InSync{Service: 1, InSync: lock.InSync{Epoch: l.Epoch, Gen: l.Gen, Node: lock.Holder{Node: 2, Inc: 1}}}})
	change()
	if in := s.Service(1).Lock.InSync; in != cluster.SetOf(1, 2) {
		t.Fatalf("in sync with the memory: %v", in)
	}
	with.Volumes = []cluster.VolumeSpec{{Name: "v"}}
	change()
	if in := s.Service(1).Lock.InSync; in != cluster.SetOf(1) {
		t.Errorf("in sync with files that only the active has: %v", in)
	}
}

func TestTheEventOfAMoveTellsAFailoverFromASwitchover(t *testing.T) {
	for kind, want := range map[string][2]string{"failover": {"warn", "web failed over from a to b, epoch 2: the cause"}, "switchover": {"info", "web moved from a to b, epoch 2: the cause"}} {
		s := group(t)
		v := s.Service(1)
		v.Lock.Holder, v.Lock.Epoch = lock.Holder{Node: 2, Inc: 1}, 2
		s.moved(v, lock.Holder{Node: 1, Inc: 1}, 9, &Command{Decision: &Decision{Kind: kind, Sentence: "the cause"}})
		if e := s.Events[len(s.Events)-1]; e.Kind != "granted" || e.Severity != want[0] || e.Text != want[1] {
			t.Errorf("%s: %+v", kind, e)
		}
	}
}
