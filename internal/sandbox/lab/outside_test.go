package lab

import "testing"

func TestASwitchoverRightAfterAnOutsideChangeKeepsTheServiceAndItsFiles(t *testing.T) {
	o := emptyOffice(t)
	o.formsCluster()
	o.saves(nodeA, "/root/db.hcl", `cluster { profile = "wan" }
service "db" {
  nodes = ["a", "b"]
  volume "data" { path = "/srv/db" }
}
`)
	o.types(nodeA, "hanode apply --yes db.hcl")
	o.protects("db")
	o.types(nodeA, "echo kept > /srv/db/orders")
	o.sees(nodeB, "cat /srv/db/orders", "kept", siteWait)
	// The switchover is refused, unless the replica has been repaired by then.
	t.Log(o.types(nodeB, `unshare -m sh -ec 'mount --bind /srv /srv; rm /srv/.hanode-db/tree/orders' &&
		{ hanode switchover db --to b --yes --skip-verify 2>&1 || test $? = 3; }`))
	for _, host := range []string{nodeA, nodeB} {
		o.sees(host, "cat /srv/db/orders", "kept", siteWait)
	}
	o.protects("db")
}
