package tree

import (
	"testing"

	"github.com/hanode/hanode/internal/base/selinux"
	"github.com/hanode/hanode/replication"
)

func TestReplicasCompareLabelsOnlyWithoutSELinux(t *testing.T) {
	defer func(enabled func() bool) { selinux.Enabled = enabled }(selinux.Enabled)
	row := replication.AppendXattr(replication.AppendXattr(nil, selinux.Xattr, []byte("system_u:object_r:var_t:s0")), "user.a", []byte("1"))
	for _, enabled := range []bool{true, false} {
		selinux.Enabled = func() bool { return enabled }
		m := XattrMap(row)
		if _, compared := m[selinux.Xattr]; compared == enabled || m["user.a"] != "1" {
			t.Errorf("with SELinux enabled=%v, the replicas compare %v", enabled, m)
		}
	}
}
