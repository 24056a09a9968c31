package main

import (
	"strings"
	"testing"
)

func TestAWholeServiceIsPrintedForAProgram(t *testing.T) {
	w := newWorld(t)
	w.want(0, "redis                Redis with a replicated append-only file", "", "spec", "example")
	w.want(0, "nodes      = [\"lb1\", \"lb2\"]", "hanode spec example redis --node lb1 --node lb2 >> ha.hcl", "spec", "example", "redis", "--node", "lb1", "--node", "lb2")
	if r := w.want(0, `vip "192.0.2.7/24" {}`, "nginx --vip 192.0.2.7/24 >>", "spec", "example", "nginx", "--vip", "192.0.2.7/24"); strings.Contains(r.out, "10.0.0.52") {
		t.Errorf("the address of the example is left:\n%s", r.out)
	}
	w.want(2, "", "expected an address with a prefix length", "spec", "example", "nginx", "--vip", "192.0.2.7")
	w.want(2, "", "hanode spec from-unit knot", "spec", "example", "knot")
}
