package verify

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// The values of Denial.Module.
const (
	SELinux  = "SELinux"
	AppArmor = "AppArmor"
)

// Denial is the latest of the identical denials that a security module has logged.
type Denial struct {
	Module  string
	At      time.Time
	Program string
	Domain  string // the SELinux type or the AppArmor profile of the program
	Access  string
	Object  string // a path if it is known, or else a description
	Class   string // SELinux: of the object
	Type    string // SELinux: of the object
	Volume  string // the name of the service's volume that holds the object
	Port    uint16 // SELinux: 0 unless the object is a port

	Permissive   bool // SELinux has only logged it
	Disconnected bool // AppArmor cannot reach the file from the root of the program's mount namespace
}

// denialAge is how long a denial is reported.
const denialAge = 24 * time.Hour

func denials(s *Subject) Result {
	since := s.Now.Add(-denialAge)
	// The log keeps a denial after its cause is fixed. One from before the service became active did not prevent that.
	if s.Here.Active && s.State.State == api.StateActive && s.State.Since.After(since) {
		since = s.State.Since.Time
	}
	down := s.State.ProtectionWithinSite() == api.Down && s.State.State != api.StateStopped
	return each(s, need(s, s.Here.Denials), func(d *Denial) Result {
		return failIf(d.At.After(since), "%s", d.text()).onlyWarnIf(!down || d.Permissive).do(strings.Map(printable, d.remedy(s)))
	})
}

// sameLabels compares a node's volumes with the active node's. A standby with another label logs no denial before it has to take over.
func sameLabels(s *Subject) Result {
	if !need(s, s.Here.Enforcing) {
		return pass
	}
	active := s.active().Here.Volumes
	return each(s, s.Here.Volumes, func(v *Volume) Result {
		at := slices.IndexFunc(active, func(there Volume) bool { return there.Name == v.Name })
		if at < 0 {
			return skip("the active node has not reported volume %s", v.Name)
		}
		here, there := need(s, v.Label), need(s, active[at].Label)
		return failIf(there != "" && here != there, "volume %s has the SELinux label %s, but %s on the active node", v.Name, cmp.Or(here, "fusefs_t"), there)
	})
}

func (d *Denial) text() string {
	verb, object := "denied", d.Object
	if d.Permissive {
		verb = "is permissive, but would have denied"
	}
	if d.Volume != "" {
		object += " in volume " + d.Volume
	}
	if d.Type != "" {
		object += " (" + d.Type + ")"
	}
	return fmt.Sprintf("%s %s %s (%s) %s on %s, last at %s", d.Module, verb, d.Program, d.Domain, d.Access, object, d.At.UTC().Format("2006-01-02 15:04:05 UTC"))
}

// usualTypes are the SELinux types for the data and the ports of a domain.
var usualTypes = map[string]struct{ data, port string }{"postgresql_t": {"postgresql_db_t", "postgresql_port_t"}}

var appArmorSpecials = lazyregexp.New(`[][*?{}^"\\]`)

// remedy puts no name from the log into a command, because any user can choose the name of a file.
func (d *Denial) remedy(s *Subject) string {
	const reload = " on every node, and reload the profile with apparmor_parser -r"
	const orModify = " (with -m instead of -a if it is already defined)"
	path := ""
	for _, v := range s.Service.Volumes {
		if v.Name == d.Volume {
			path = v.Path
		}
	}
	switch {
	case d.Disconnected:
		return `add flags=(attach_disconnected) and the rule "/ rw," to the profile ` + d.Domain + reload
	case d.Module == AppArmor && path != "":
		return fmt.Sprintf(`add the rule "%s/{,**}" rwkl, to the profile %s%s`, appArmorSpecials.ReplaceAllString(path, `\$0`), d.Domain, reload)
	case d.Module == AppArmor:
		return "allow this access in the profile " + d.Domain + reload
	case path != "":
		pattern := strings.NewReplacer(" ", `\s`, "'", `'\''`).Replace(regexp.QuoteMeta(path)) // semanage refuses spaces
		return fmt.Sprintf("give the volume a type that %s may use: on every node, run semanage fcontext -a -t %s '%s(/.*)?'%s, and then systemctl restart hanode on one node at a time",
			d.Domain, cmp.Or(usualTypes[d.Domain].data, "TYPE"), pattern, orModify)
	case d.Access == "name_bind" && d.Port != 0:
		protocol := "tcp"
		if d.Class == "udp_socket" {
			protocol = "udp"
		}
		return fmt.Sprintf("give the port a type that %s may use: on every node, run semanage port -a -t %s -p %s %d%s",
			d.Domain, cmp.Or(usualTypes[d.Domain].port, "TYPE"), protocol, d.Port, orModify)
	case d.Class == "file" || d.Class == "dir" || d.Class == "lnk_file":
		return "run restorecon -v on the file; if its label stays the same, assign another type with semanage fcontext on every node"
	}
	return "run ausearch -m avc | audit2why on that node to see which boolean or rule is missing"
}
