package cli

import (
	"fmt"
	"os"
	"path/filepath"
)

// needrestartDir holds the rules of needrestart, which restarts services after package upgrades on Debian and Ubuntu.
const needrestartDir = "/etc/needrestart/conf.d"

// NeedrestartRule keeps needrestart from restarting the daemons and the units that hanode runs. The packages install it from contrib/needrestart.
const NeedrestartRule = `# Installed by hanode. An upgrade replaces this file: put your own rules in a later one.
#
# needrestart lists these units but does not restart them. "hanode alarm list" shows what runs old code, and how to renew it.

# A restart of the daemon would move or stop all services of the node.
$nrconf{override_rc}{qr(^hanode(-witness)?\.service$)} = 0;

# A restart of a unit that hanode runs would be an unplanned outage.
for my $cgroup (glob '/sys/fs/cgroup/hanode.slice/*/*/*/*.service') {
    my ($unit) = $cgroup =~ m{([^/]+)$};
    $nrconf{override_rc}{'^' . quotemeta($unit) . '$'} = 0;
}

1;
`

// exemptFromNeedrestart writes the rule unless the file exists. It does so without needrestart too, which may be installed later.
func (u Unit) exemptFromNeedrestart(root string) error {
	path := filepath.Join(root, needrestartDir, u.Name+".conf")
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(NeedrestartRule), 0o644)
	}
	if err != nil {
		return fmt.Errorf("cannot write the needrestart exception for %s: %w", u.Name, err)
	}
	return nil
}
