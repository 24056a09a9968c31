package state

import (
	"net/netip"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// macCluster is a cluster of one node whose services have one VIP each.
type macCluster struct {
	*testing.T
	*State
}

func newMACCluster(t *testing.T, id string, level uint64, from *Restored) macCluster {
	c := macCluster{t, new(State)}
	c.do(&Command{Init: &Init{ClusterID: id, Level: level, Restored: from}})
	c.do(&Command{MemberAdd: &MemberAdd{Member: Member{ID: cluster.NodeID{1}, Name: "a", Role: cluster.RoleNode, Level: FeatureLevel}}})
	return c
}

func (c macCluster) do(cmd *Command) {
	c.Helper()
	if o, err := c.Apply(1, cmd); err != nil || o.Err() != nil {
		c.Fatal(err, o.Err())
	}
}

// apply takes pairs of a service's name and its mac key. It deletes the other services.
func (c macCluster) apply(pairs ...string) {
	c.Helper()
	spec, a := new(cluster.Spec), &SpecApply{Base: c.Spec.N}
	for i := 0; i < len(pairs); i += 2 {
		vip := cluster.VIPSpec{Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 24), MAC: pairs[i+1]}
		spec.Services = append(spec.Services, cluster.ServiceSpec{Name: pairs[i], Nodes: []string{"a"}, VIPs: []cluster.VIPSpec{vip}})
	}
	for _, s := range c.Services {
		a.Remove = append(a.Remove, s.Name)
	}
	a.Compiled, _ = spec.Encode()
	c.do(&Command{SpecApply: a})
}

func (c macCluster) mac(service string) cluster.MAC {
	st := c.Clone() // as a member that starts from a snapshot sees it
	return st.ServiceByName(service).MACOf(&st.Compiled().Service(service).VIPs[0])
}

func TestVirtualMACsDifferBetweenClustersAndServices(t *testing.T) {
	seen := map[cluster.MAC]bool{}
	for _, id := range []string{"one", "two"} {
		c := newMACCluster(t, id, FeatureLevel, nil)
		c.apply("db", "virtual", "web", "virtual", "plain", "own", "fixed", "00:00:5e:00:01:33")
		for _, service := range []string{"db", "web"} {
			m := c.mac(service)
			if seen[m] || m[0]&3 != 2 {
				t.Errorf("%s in cluster %s has %v: want a locally administered unicast address of its own", service, id, m)
			}
			seen[m] = true
		}
		if !c.mac("plain").IsZero() || c.mac("fixed") != cluster.VRRPMAC(0x33, true) {
			t.Errorf("own: %v, explicit: %v", c.mac("plain"), c.mac("fixed"))
		}
	}
}

func TestAVirtualMACSurvivesUpgradeRecoverAndRestore(t *testing.T) {
	c := newMACCluster(t, "one", KnowsGuests, nil)
	c.apply("gone", "own", "old", "virtual")
	old := cluster.VRRPMAC(2, true) // what a member of level 4 computes for service number 2
	c.apply("old", "virtual")
	c.do(&Command{Level: &Level{Level: KnowsMachines}})
	c.apply("old", "virtual", "new", "virtual")
	fresh := c.mac("new")
	check := func(when string, c macCluster) {
		t.Helper()
		c.apply("new", "virtual", "old", "virtual")
		if c.mac("old") != old || c.mac("new") != fresh || fresh.IsVRRP() {
			t.Errorf("%s: the MACs are %v and %v, want %v and %v", when, c.mac("old"), c.mac("new"), old, fresh)
		}
	}
	check("after the upgrade", c)
	c.do(&Command{Fork: &Fork{ClusterID: "forked", Keep: cluster.NodeID{1}}})
	check("after recover", c)
	for _, id := range []string{"restored", "restored again"} {
		from, err := DecodeRestored(c.Restore().Encode())
		if err != nil {
			t.Fatal(err)
		}
		c = newMACCluster(t, id, FeatureLevel, from)
		check(id, c)
	}
	c.apply("old", "own")
	c.apply("old", "virtual")
	if c.mac("old").IsVRRP() {
		t.Errorf("the operator chose virtual again, and got the VRRP address %v", c.mac("old"))
	}
}
