package preflight

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/spec/handoff"
)

func TestWorkOutsideTheCgroupIsRefusedOrAnnounced(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"box.service": "[Service]\nExecStartPre=-/usr/bin/docker rm -f box\nExecStart=" + dir + "/start.sh\nExecStop=/usr/bin/systemctl start other\n",
		"start.sh":    "#!/bin/sh\n\nexec docker run app\n",
		"start.pl":    "#!/usr/bin/perl\nsystem('systemctl', 'start', 'app');\n",
		"huge.sh":     "#!/bin/sh\n" + strings.Repeat("#", handoff.MaxScript),
		"binary":      "\x7fELF\ndocker run app\n" + strings.Repeat("\x00", handoff.MaxScript),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	must(t, os.WriteFile(dir+"/plain.sh", []byte("docker run app\n"), 0o644))
	if err := unix.Mkfifo(dir+"/fifo", 0o755); err != nil {
		t.Fatal(err)
	}
	process := func(p cluster.ProcessSpec) cluster.ServiceSpec {
		p.Name = "p"
		return cluster.ServiceSpec{Processes: []cluster.ProcessSpec{p}}
	}
	start := func(argv ...string) cluster.ServiceSpec { return process(cluster.ProcessSpec{Start: argv}) }
	hook := func(at string, allow bool) cluster.ServiceSpec {
		return cluster.ServiceSpec{Hooks: []cluster.HookSpec{{Name: "h", At: at, Exec: []string{"/bin/systemctl", "start", "app"}, AllowUnfenced: allow}}}
	}
	check := func(allow bool) cluster.ServiceSpec {
		return cluster.ServiceSpec{Checks: []cluster.CheckSpec{{Name: "c", Kind: "exec", Argv: []string{"sh", "-c", "pidof app || systemctl start app"}, AllowUnfenced: allow}}}
	}
	docker := start("/usr/bin/docker", "run", "app")
	everywhere, onVolume := docker, start(dir+"/start.sh")
	everywhere.Run, onVolume.Volumes = "everywhere", []cluster.VolumeSpec{{Path: dir}}

	for name, c := range map[string]struct {
		service, inForce cluster.ServiceSpec
		untracked        error
		refused, warned  string
	}{
		"docker":                     {service: docker, refused: "podman and --cgroups=disabled"},
		"docker, accepted":           {service: process(cluster.ProcessSpec{Start: docker.Processes[0].Start, AllowUnfenced: true})},
		"docker, in force":           {service: docker, inForce: docker, warned: "not be shown as PROTECTED"},
		"docker, newly":              {service: docker, inForce: start("/bin/true"), refused: "allow_unfenced"},
		"docker, to promote":         {service: process(cluster.ProcessSpec{Promote: docker.Processes[0].Start}), refused: "promote"},
		"a script without the x bit": {service: start("/bin/sh", dir+"/plain.sh"), refused: "plain.sh, line 1"},
		"docker, everywhere":         {service: everywhere},
		"a unit with a script":       {service: process(cluster.ProcessSpec{Systemd: "box.service"}), refused: "start.sh, line 3"},
		"a script on a volume":       {service: onVolume},
		"a huge script":              {service: start(dir + "/huge.sh"), warned: "larger than 256 KiB"},
		"a binary":                   {service: start(dir + "/binary")},
		"a pipe":                     {service: start("/bin/sh", dir+"/fifo")},
		"su":                         {service: start("/bin/su", "-", "app", "-c", "true")},
		"su on an old kernel":        {service: start("/bin/su", "-", "app", "-c", "true"), untracked: errors.New("old"), refused: "user ="},
		"a Perl script":              {service: start(dir + "/start.pl"), warned: "start.pl, line 2"},
		"a check":                    {service: check(false), warned: "not be shown as PROTECTED"},
		"a check, accepted":          {service: check(true)},
		"a hook":                     {service: hook("after-start", false), warned: "systemd = "},
		"a hook, accepted":           {service: hook("after-start", true)},
		"a hook after the lease":     {service: hook("after-stop", false)},
	} {
		c.service.Name, c.service.Nodes, c.inForce.Name = "db", []string{"a"}, "db"
		next := []cluster.ServiceSpec{c.service}
		refused, warned := machine{units: []string{dir}}.unfenced(next, &cluster.Spec{Services: []cluster.ServiceSpec{c.inForce}},
			Host{Node: "a", Services: next, Level: cluster.LevelMachines, Untracked: func() error { return c.untracked }})
		says := func(got []spec.Problem, want string) bool {
			return len(got) == 0 && want == "" || len(got) == 1 && want != "" && strings.Contains(got[0].String(), want)
		}
		if !says(refused, c.refused) || !says(warned, c.warned) {
			t.Errorf("%s: refused %v, warned %v", name, refused, warned)
		}
	}
}

func TestRemedyDuringAnUpgradeSaysWhenAllowUnfencedIsAvailable(t *testing.T) {
	sv := &cluster.ServiceSpec{Hooks: []cluster.HookSpec{{At: "after-start", Exec: []string{"systemctl", "start", "app"}}}}
	for level, want := range map[uint64]bool{cluster.LevelSites: true, cluster.LevelMachines: false} {
		found := machine{}.findUnfenced(sv, Host{Level: level})
		if len(found) != 1 || strings.Contains(found[0].Remedy, "after hanode upgrade finish; a rolling upgrade can continue") != want {
			t.Errorf("level %d: %+v", level, found)
		}
	}
}
