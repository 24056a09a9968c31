package specs

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/site"
)

func TestVoteFalseIsRefusedWhereItCannotTakeEffect(t *testing.T) {
	const text = `node "a" { vote = false }`
	next, _ := spec.Parse("spec", []byte(text))
	for _, c := range []struct {
		members          int
		level            uint64
		inForce          bool
		refused, warning string
	}{
		{4, 5, false, "", ""},
		{3, 5, false, "only 2 may vote", ""},
		{3, 5, true, "", "only 2 may vote"},
		{4, 4, false, "feature level 5", ""},
		{4, 4, true, "", "feature level 5"},
		{5, 5, false, "", "there are 4 voters"},
	} {
		st := &state.State{FeatureLevel: c.level, Group: lock.Group{Sets: make([]lock.VoterSet, 1)}}
		for i := range c.members {
			no := cluster.MemberNo(i + 1)
			st.Members = append(st.Members, state.Member{No: no, Name: string(rune('a' + i)), Role: cluster.RoleNode})
			if i < c.members-1 || c.members%2 == 1 {
				st.Group.Sets[0].Set = st.Group.Sets[0].Set.With(no)
			}
		}
		if c.inForce {
			st.Spec.N = 1
			st.Spec.Compiled, _ = next.Encode()
			var err error
			if st, err = state.Restore(st.Snapshot()); err != nil {
				t.Fatal(err)
			}
		}
		problems, warnings := checkVotes(st, next)
		matches := func(got []spec.Problem, want string) bool {
			return want == "" && got == nil || want != "" && len(got) == 1 && strings.Contains(got[0].What, want)
		}
		if !matches(problems, c.refused) || !matches(warnings, c.warning) {
			t.Errorf("%+v: refused %v, warnings %v", c, problems, warnings)
		}
		for _, d := range placed("spec", text, problems, "error") {
			if d.Source != text {
				t.Errorf("the refusal does not show its line: %+v", d)
			}
		}
	}
}

func TestASiteWithOlderNodesDoesNotCopyKeysThatTheyWouldIgnore(t *testing.T) {
	for _, block := range []string{
		"hook \"h\" {\nat = \"after-start\"\nexec = [\"/bin/true\"]\nuser = \"app\"\n}",
		"hook \"h\" {\nat = \"after-start\"\nexec = [\"/bin/true\"]\nmay_fail = true\n}",
		"hook \"h\" {\nat = \"after-start\"\nexec = [\"/bin/true\"]\nprocess = \"p\"\n}\nprocess \"p\" { start = [\"/bin/true\"] }",
		"check \"c\" {\nexec = [\"/bin/true\"]\ngroup = \"app\"\n}",
		"alert \"a\" {\nexec = [\"/bin/true\"]\nuser = \"app\"\n}",
		"process \"p\" {\nstart = [\"/bin/true\"]\numask = \"077\"\n}",
		"process \"p\" {\nstart = [\"/bin/true\"]\ngroups = [\"adm\"]\n}",
		"process \"p\" {\nstart = [\"/bin/true\"]\nno_new_privileges = true\n}",
	} {
		told := &site.Told{Site: "paris", Blocks: []site.Block{{Service: "db", Held: true,
			Text: "service \"db\" {\nnodes = [\"a\"]\nvolume \"v\" { path = \"/srv/v\" }\nremote \"lyon\" {}\n" + block + "\n}\n"}}}
		in := inForce{site: "lyon", level: cluster.LevelSites, members: []spec.Member{{Name: "a", Role: cluster.RoleGuest, Site: "paris"}, {Name: "c", Role: cluster.RoleNode}}}
		if cmd, err := in.copyOf(told); cmd != nil || err == nil || !strings.Contains(err.Error(), "require feature level 5") {
			t.Errorf("%s\nat level 4: %v", block, err)
		}
		in.level = cluster.LevelMachines
		if cmd, err := in.copyOf(told); cmd == nil || err != nil {
			t.Errorf("%s\nat level 5: %v", block, err)
		}
	}
}
