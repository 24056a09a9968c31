package member

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
)

// mayReplace refuses a join that would remove a running member while it is the only in-sync replica
// of a service. The replicas were examined when the token was made, but a failover may have happened
// since. It runs on the loop.
func mayReplace(c *decide.Core, name string) error {
	st := c.State()
	old := st.MemberByName(name)
	if old == nil || old.No != c.Self() && !c.Alive(old.No) {
		return nil
	}
	for i := range st.Services {
		if s := &st.Services[i]; s.Lock.Data && s.Lock.Epoch > 0 && s.Lock.InSync == cluster.SetOf(old.No) {
			return fmt.Errorf("the old %s is running and is the only in-sync replica of %s. Wait until hanode status shows that another replica is in sync", name, s.Name)
		}
	}
	return nil
}
