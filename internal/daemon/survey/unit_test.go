package survey

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

func shop() (db, web *snapshot.Shared) {
	db, web = sharedService("db"), sharedService("web")
	db.Group, db.GroupMembers = "shop", []string{"db", "web"}
	web.Group, web.GroupMembers = db.Group, db.GroupMembers
	return db, web
}

func TestAUnitIsAGroupInStartOrderOrOneService(t *testing.T) {
	db, web := shop()
	mail := sharedService("mail")
	all := []snapshot.Shared{*web, *mail, *db}
	if u := UnitOf(all, web); len(u) != 2 || u[0].Name != "db" || Subject(web) != "group shop (db, web)" {
		t.Errorf("%s: %s", Subject(web), show(u))
	}
	if u := UnitOf(all, mail); len(u) != 1 || Subject(mail) != "mail" {
		t.Errorf("%s: %s", Subject(mail), show(u))
	}
}

func TestTheNodesOfAGroupRespectItsConstraints(t *testing.T) {
	for _, c := range []struct {
		requires, apart         []string
		dbNodes, webNodes, want string
	}{
		{nil, nil, "x y", "x y", "[x x]"},
		{nil, nil, "x y", "y", "[x y]"},
		{nil, []string{"db"}, "x y", "x y", "[x y]"},
		{nil, []string{"db"}, "x", "x", "[x x]"},
		{[]string{"db"}, nil, "x y", "y", "[y y]"},
		{[]string{"db"}, nil, "x", "y", "[] no single node can take both db"},
		{nil, nil, "x", "z", "[] web cannot start there (z: it is unreachable)"},
	} {
		db, web := shop()
		db.SpareNodes, web.SpareNodes = strings.Fields(c.dbNodes), strings.Fields(c.webNodes)
		web.Spec.Requires, web.Spec.Apart = c.requires, c.apart
		replicas, why := viewsOf("db", "web").Takers(Unit{db, web}, func(*snapshot.Shared) bool { return false })
		var nodes []string
		for _, k := range replicas {
			nodes = append(nodes, k.Node)
		}
		expect(t, show(nodes, why), c.want)
	}
}

func TestTheLossOfAGroupCoversEachService(t *testing.T) {
	db, web := shop()
	u := Unit{db, web}
	small, large := api.Risk{Bytes: 1, AgeMs: api.Ms(time.Second), Text: "little"},
		api.Risk{Bytes: 2, AgeMs: api.Ms(time.Minute), Text: "much"}
	expect(t, show(u.Loss([]api.Risk{api.NoReplicaAffected, api.NoReplicaAffected})), "{Text:nothing}")
	expect(t, show(u.Loss([]api.Risk{api.NoReplicaAffected, small})), "Text:for web, little}")
	expect(t, show(u.Loss([]api.Risk{small, large})), "Bytes:3 AgeMs:1m0s Text:for db, little; for web, much. Each service replicates separately")
	small.AgeMs = api.NotKnown
	expect(t, show(u.Loss([]api.Risk{small, large})), "AgeMs:-1ms")
	web.Spec.Memories = make([]cluster.MemorySpec, 1)
	expect(t, show(u.Loss([]api.Risk{api.NoReplicaAffected, api.NoReplicaAffected})), "Unknown:true Text:for web", "memory")
}

func TestASiteMoveCannotVouchForDataThatTheServiceReplicates(t *testing.T) {
	s := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}}}}
	expect(t, show(WithRegions(api.NoReplicaAffected, s)), "Unknown:true", "hanode does not replicate")
}
