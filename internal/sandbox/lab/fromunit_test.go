package lab

import (
	"os"
	"strings"
	"testing"
	"time"
)

// Each unit has a line that a conversion can get wrong. The services are installed from Debian's packages and converted on a node.
var convertedUnits = []struct {
	unit, pkg, prepare, ask, says string
}{
	// ExecStartPre= needs RuntimeDirectory=.
	{"ssh", "openssh-server", "id sshd || useradd --system sshd; echo 'SSHD_OPTS=\"-p 2222\"' > /etc/default/ssh; rm -rf /run/sshd", "timeout 2 head -1 < /dev/tcp/127.0.0.1/2222", "SSH-2.0"},
	// An ExecStartPre= with the prefix - fails, because its directory is a file. vsftpd must start anyway, and reports the missing directory to its client.
	{"vsftpd", "vsftpd", "rm -rf /run/vsftpd; touch /run/vsftpd", "timeout 2 head -1 < /dev/tcp/127.0.0.1/21", "vsftpd: not found: directory"},
	// User= and variables from EnvironmentFile=; a drop-in adds a hook, a group and a umask.
	{"beanstalkd", "beanstalkd", `mkdir -p /etc/systemd/system/beanstalkd.service.d
printf '[Service]\nUMask=0027\nSupplementaryGroups=adm\nRuntimeDirectory=bs\nExecStartPre=/bin/touch /run/bs/pre\n' > /etc/systemd/system/beanstalkd.service.d/test.conf`,
		`: < /dev/tcp/127.0.0.1/11300 && echo $(stat -c '%U %a' /run/bs/pre) $(ps -C beanstalkd -o user:12=) $(ps -C beanstalkd -o supgrp:40= | grep -ow adm) $(grep Umask /proc/$(pidof beanstalkd)/status)`,
		"beanstalkd 640 beanstalkd adm Umask: 0027"},
}

func TestCorpusServicesRunAsConverted(t *testing.T) {
	if os.Getenv("HANODE_CONVERTERS") == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("installs Debian packages: make test-converters")
	}
	o := quickOffice(t, 20*time.Minute)
	o.types(nodeA, "hanode spec show > ha.hcl")
	for _, u := range convertedUnits {
		if u.unit != "ssh" || !hasSSH() {
			packagesOf(t, u.pkg)
			o.brings(u.pkg, nodeA, nodeB)
			o.installs("apt install -y "+u.pkg, nodeA, nodeB)
		}
		for _, host := range []string{nodeA, nodeB} {
			if u.unit != "ssh" { // its test instance uses another port
				o.sh(host, "systemctl disable --now "+u.unit)
			}
			o.must(host, u.prepare)
		}
		if block := o.types(nodeA, "hanode spec from-unit "+u.unit+" | tee -a ha.hcl"); strings.Contains(block, "LOST") {
			t.Fatalf("%s is left to systemd:\n%s", u.unit, block)
		}
		o.types(nodeA, "hanode apply ha.hcl")
		o.types(nodeA, "hanode wait "+u.unit+" --for protected --timeout 50s")
		o.sees(nodeA, u.ask, u.says, time.Minute)
		o.types(nodeA, "hanode switchover "+u.unit)
		o.sees(nodeB, u.ask, u.says, time.Minute)
	}
}
