package node

import "testing"

func TestADrillLearnsWhyThisStandbyCannotTakeOver(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s := r.host(runningProgram("/missing/program"))
		n.lookAt(s)
		r.contains(n.operator.Jobs.Obstacle(n.ctx, s.Name), "/missing/program")
	})
}
