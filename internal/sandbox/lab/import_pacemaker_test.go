package lab

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"time"
)

const importedCIB = `<configuration>
<nodes><node id="1" uname="a.example.org"/><node id="2" uname="b.example.org"/></nodes>
<resources>
  <master id="ms"><primitive id="r0" class="ocf" provider="linbit" type="drbd"/></master>
  <group id="old">
    <primitive id="fs" class="ocf" provider="heartbeat" type="Filesystem"><instance_attributes id="fs-p">
      <nvpair id="p1" name="device" value="/dev/drbd0"/><nvpair id="p2" name="directory" value="/srv/old"/>
    </instance_attributes></primitive>
    <primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="ip-p">
      <nvpair id="p3" name="ip" value="10.77.0.151"/><nvpair id="p4" name="cidr_netmask" value="24"/>
    </instance_attributes></primitive>
    <primitive id="app" class="ocf" provider="heartbeat" type="Dummy"><instance_attributes id="app-p">
      <nvpair id="p5" name="state" value="/srv/app.state"/>
    </instance_attributes></primitive>
  </group>
</resources>
<constraints>
  <rsc_colocation id="c1" rsc="old" with-rsc="ms" with-rsc-role="Master" score="INFINITY"/>
  <rsc_order id="c2" first="ms" first-action="promote" then="old" then-action="start"/>
</constraints>
</configuration>`

// playImportPacemaker follows the steps that the import prints. A directory takes the place of the DRBD device.
func playImportPacemaker(p *play) {
	for _, program := range []string{"rsync", "/usr/lib/ocf/resource.d/heartbeat/Dummy"} {
		if _, err := exec.LookPath(program); err != nil {
			p.Skipf("needs %s (Debian: apt install rsync resource-agents)", program)
		}
	}
	p.must(os.WriteFile(p.file("cib.xml"), []byte(importedCIB), 0o644))
	out := p.prints(nodeA, nil, "import", "pacemaker", "--json", p.file("cib.xml"))
	var imported struct {
		Text  string
		Steps []struct{ Commands []string }
	}
	p.must(json.Unmarshal([]byte(out), &imported))

	p.sh(nodeA, "mkdir -p /srv/device/lost+found /srv/old; echo from DRBD >/srv/device/page; chown 33 /srv/device/page")
	here := strings.NewReplacer("pcs ", ": ", "/dev/drbd0", "--bind /srv/device", "/mnt/", "/srv/mnt/")
	for _, command := range imported.Steps[0].Commands {
		if args, ok := strings.CutPrefix(command, "hanode "); ok {
			p.prints(nodeA, nil, append(strings.Fields(args), "--yes")...)
		} else {
			p.sh(nodeA, "%s", here.Replace(command))
		}
	}
	p.applyWith("service \""+serviceName+"\" {", withoutClusterBlock(imported.Text)+"\nservice \""+serviceName+"\" {")
	p.prints(nodeA, nil, "wait", "old", "--for", "protected", "--timeout", "60s")
	p.sh(nodeA, "test -e /srv/app.state; echo from a >>/srv/old/page")

	p.prints(nodeA, []string{"old is active on b"}, "switchover", "old", "--yes")
	p.until("the agent, the data and the address are on b", 30*time.Second, func() bool {
		page, _ := p.shell(nodeB, "test -e /srv/app.state; stat -c %%u /srv/old/page; cat /srv/old/page")
		answer, _ := p.shell(client, "timeout 1 bash -c '</dev/tcp/10.77.0.151/9' 2>&1")
		return page == "33\nfrom DRBD\nfrom a\n" && strings.Contains(answer, "refused")
	})
	p.sh(nodeA, "test ! -e /srv/app.state")
	p.restore("old")
}
