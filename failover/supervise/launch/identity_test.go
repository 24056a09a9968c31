package launch

import (
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAProgramGetsItsGroupsUmaskAndNoNewPrivileges(t *testing.T) {
	if os.Geteuid() != 0 || setgroupsDenied() {
		t.Skip("needs root")
	}
	check := func(t *testing.T) {
		p := program("sh", "-c", "echo $(id -u) $(id -G) $(umask) $(grep NoNewPrivs /proc/self/status)")
		p.User, p.Group, p.Groups, p.Umask, p.NoNewPrivs = "4242", "4242", []string{"4343"}, "0027", true
		if r, err := Run(t.Context(), p); err != nil || string(r.Output) != "4242 4242 4343 0027 NoNewPrivs: 1\n" {
			t.Errorf("%q, %v", r.Output, err)
		}
		if r, err := Run(t.Context(), program("sh", "-c", "umask")); err != nil || string(r.Output) != "0022\n" {
			t.Errorf("the next program: %q, %v", r.Output, err)
		}
		err := Do(t.Context(), cluster.Account{User: "nobody", Group: "4343"}, []string{"sh", "-c", "echo $(id -un) $(id -g) $USER; false"}, nil, nil)
		if err == nil || !strings.HasSuffix(err.Error(), "nobody 4343 nobody") {
			t.Errorf("Do: %v", err)
		}
	}
	t.Run("exec step", check)
	nursed(t)
	t.Run("nursery", check)
}
