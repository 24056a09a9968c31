package sites

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// shopAtLyon is a group that paris owns. db and files have volumes, whose newest replicas are on different nodes.
func shopAtLyon() ([]snapshot.Shared, survey.Views) {
	var shared []snapshot.Shared
	all := survey.Views{"c": {Site: "lyon"}, "d": {Site: "lyon"}}
	for _, name := range []string{"db", "files", "web"} {
		s := snapshot.Shared{Spec: &cluster.ServiceSpec{Name: name}, Peer: "paris", SpareNodes: []string{"c", "d"}, SiteService: api.SiteService{Name: name, State: api.SiteAway,
			Holder: "paris", Other: "lyon", Group: "shop", GroupMembers: []string{"db", "files", "web"}, Outlook: api.OutlookFailover}}
		if name != "web" {
			s.Spec.Volumes = []cluster.VolumeSpec{{Name: "data"}}
		}
		for node, view := range all {
			k := api.SiteCopy{Service: name, Node: node, State: "follows", NoVolumes: name == "web"}
			if name == "db" && node == "d" || name == "files" && node == "c" {
				k.Position.Sequence = 9
			}
			view.Copies = append(view.Copies, k)
		}
		shared = append(shared, s)
	}
	return shared, all
}

func TestTheNodesOfAGroupRespectItsConstraints(t *testing.T) {
	for name, x := range map[string]struct {
		change func(u survey.Unit, all survey.Views)
		want   string
	}{
		"the newest replicas": {func(survey.Unit, survey.Views) {}, "d c c"},
		"requires": {func(u survey.Unit, _ survey.Views) {
			u[2].Spec.Requires, u[1].Spec.Requires = []string{"db"}, []string{"db"}
		}, "d d d"},
		"apart": {func(u survey.Unit, _ survey.Views) { u[2].Spec.Apart = []string{"files"} }, "d c d"},
		"one node cannot run web": {func(u survey.Unit, all survey.Views) {
			u[2].Spec.Requires, all.CopyOf("d", "web", "d").Unable = []string{"db"}, "no program"
		}, "c c c"},
		"no node can run web": {func(_ survey.Unit, all survey.Views) {
			all.CopyOf("c", "web", "c").Unable, all.CopyOf("d", "web", "d").Unable = "no program", "no program"
		}, "web cannot start there (c: no program; d: no program)"},
	} {
		shared, all := shopAtLyon()
		u := survey.UnitOf(shared, &shared[0])
		x.change(u, all)
		heirs, got := all.Takers(u, always)
		for _, k := range heirs {
			got = strings.TrimSpace(got + " " + k.Node)
		}
		if got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
	}
}

func TestAGroupPromisesNoMoreThanItsWeakestMember(t *testing.T) {
	shared, all := shopAtLyon()
	views := []api.SiteService{shared[0].SiteService, shared[1].SiteService, shared[2].SiteService}
	views[1].Outlook = api.OutlookManual
	views[2].Remedy = &api.Remedy{Command: []string{"hanode", "site", "failover", "web"}}
	joinGroups(all, shared, views)
	if views[0].Outlook != api.OutlookManual || !views[2].Remedy.CanLoseData {
		t.Errorf("db: %v; the remedy for web: %+v", views[0].Outlook, views[2].Remedy)
	}

	shared[2].Spec.Memories = []cluster.MemorySpec{{Name: "sessions"}}
	loss := survey.UnitOf(shared, &shared[0]).Loss([]api.Risk{api.NoReplicaAffected, {Unknown: true, AgeMs: 2000, Text: "2 s"}, api.NoReplicaAffected})
	if loss.AgeMs != 2000 || !strings.Contains(loss.Text, "for files, 2 s; for web, the contents of memory regions") {
		t.Errorf("%+v", loss)
	}
}
