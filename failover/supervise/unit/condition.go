package unit

import (
	"fmt"
	"os"
	"strings"

	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/internal/base/rt"
)

// Condition is the argument of the exec step with which systemd asks it whether a unit may start.
const Condition = "--may-start"

var ownCgroup = "/proc/self/cgroup" // tests replace it

// MayStart answers systemd, which asks before each start of a unit that is ours: by our order, by a person's, and by that of a socket, a timer or another unit. args are the
// file by which the daemon allows the start, the name of the service, and the slice. The daemon may hang or be gone by now, and so the deadline page has the last word.
func MayStart(args []string) error {
	if len(args) != 3 {
		return fmt.Errorf("%s is an internal command that only systemd runs", Condition)
	}
	// systemd asks from within the unit's cgroup. Outside the slice the guard would not find it.
	if own, err := os.ReadFile(ownCgroup); err != nil || !strings.Contains(string(own), "/"+args[2]+"/") {
		return fmt.Errorf("hanode cannot fence this unit outside %s; remove the overriding Slice= setting shown by systemctl cat", args[2])
	}
	no := fmt.Errorf("this unit is managed by hanode as part of service %s, which is not active on this node; see hanode status, or run hanode switchover %s", args[1], args[1])
	b, err := os.ReadFile(args[0])
	if err != nil {
		return no
	}
	if len(b) == 0 {
		return nil
	}
	f, err := os.Open(string(b))
	if err != nil {
		return no // with the daemon its pages are gone
	}
	defer f.Close()
	p, err := page.OpenFD(int(f.Fd()))
	if err != nil {
		return no // another process has its number
	}
	defer p.Close()
	if !p.MayAct(rt.Now()) {
		return no
	}
	return nil
}
