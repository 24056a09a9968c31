package power

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestOnlyTheMetadataPermitsSwitchingOn(t *testing.T) {
	describe := func(action string) string {
		return `echo '<?xml version="1.0" ?><resource-agent>` + strings.Repeat("<longdesc/>", 1000) + `<actions><action ` + action + `/></actions></resource-agent>'`
	}
	for i, c := range []struct{ script, refusal string }{
		{describe(`name="on" automatic="0"`), ""},
		{"echo 'warning in <module>' >&2; " + describe(`name="on"`), ""},
		{describe(`name="on" automatic="1"`), "only disconnects"},
		{describe(`name="on" required="true"`), "only disconnects"},
		{describe(`name="on" on_target="1"`), "only disconnects"},
		{describe(`name="off"`), "does not list"},
		{describe(`name="on"`) + "; exit 1", "no valid metadata"},
		{describe(`name="on"`) + " | head -c -9", "no valid metadata"},
		{"true", "no valid metadata"},
	} {
		agent := filepath.Join(t.TempDir(), "agent")
		if err := os.WriteFile(agent, []byte("#!/bin/sh\ngrep -qx action=on && exec touch $0.on\n"+c.script), 0o755); err != nil {
			t.Fatal(err)
		}
		err := new(Agents).On(t.Context(), "a", []*cluster.FenceDeviceSpec{{Agent: agent, Action: "reboot", Timeout: time.Minute}})
		_, notOn := os.Stat(agent + ".on")
		if want := c.refusal == ""; (notOn == nil) != want || (err == nil) != want || !want && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("case %d: got %v and %v, want the refusal %q", i, err, notOn, c.refusal)
		}
	}
}

func TestTheMetadataOfDebianAgents(t *testing.T) {
	fabric := strings.Fields("brocade cisco_mds ifmib mpath sanbox2 scsi")
	for _, name := range append(strings.Fields("apc_snmp dummy ilo4 ipmilan virsh"), fabric...) {
		if _, err := os.Stat("/usr/sbin/fence_" + name); err != nil {
			t.Skip("needs the package fence-agents")
		}
		err := new(Agents).MaySwitchOn(t.Context(), "fence_"+name)
		if want := slices.Contains(fabric, name); errors.Is(err, ErrFabric) != want || !want && err != nil {
			t.Errorf("fence_%s: got %v", name, err)
		}
	}
}
