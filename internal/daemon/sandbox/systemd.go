package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

const sandboxTarget = "hanode-sandbox.target"

var (
	unitDirs = []string{"/etc/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}

	// bootTargets are those that an ordinary unit depends on. What they want sets up hardware or starts other services.
	bootTargets = []string{"sysinit", "basic", "local-fs", "remote-fs", "swap", "cryptsetup", "sockets", "timers", "paths", "network", "network-online", "time-sync"}

	// stillWanted are the parts of the boot that services expect.
	stillWanted = []string{"systemd-journald.service", "systemd-journald.socket", "systemd-journald-dev-log.socket", "dbus.socket"}

	// maskedUnits would act on the kernel, or hide what the sandbox has mounted.
	maskedUnits = []string{"hanode.service", "tmp.mount", "systemd-remount-fs.service", "systemd-journald-audit.socket", "systemd-udevd.service", "systemd-udev-settle.service",
		"systemd-modules-load.service", "systemd-sysctl.service", "systemd-networkd-wait-online.service", "NetworkManager-wait-online.service"}
)

func findSystemd() (string, error) {
	for _, path := range []string{"/usr/lib/systemd/systemd", "/lib/systemd/systemd"} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", errors.New("the service uses systemd, which is not installed on this machine")
}

// configureSystemd reduces the boot to the journal. It must run inside the root of the sandbox. The service's own units and drop-ins are unchanged.
func configureSystemd() error {
	b := new(builder)
	replace := func(path string, create func() error) {
		b.mkdir(filepath.Dir(path))
		b.do(func() error { return os.RemoveAll(path) })
		b.do(create)
	}
	write := func(path, text string) {
		replace(path, func() error { return os.WriteFile(path, []byte(text), 0o644) })
	}
	mask := func(path string) { replace(path, func() error { return os.Symlink(os.DevNull, path) }) }

	etc := unitDirs[0]
	for _, target := range bootTargets {
		for _, dir := range unitDirs {
			for _, kind := range []string{".target.wants", ".target.requires"} {
				links, _ := os.ReadDir(filepath.Join(dir, target+kind)) // most do not exist
				for _, link := range links {
					if !slices.Contains(stillWanted, link.Name()) {
						mask(filepath.Join(etc, target+kind, link.Name())) // this removes the dependency, not the unit
					}
				}
			}
		}
	}
	for _, unit := range maskedUnits {
		mask(filepath.Join(etc, unit))
	}
	for _, generator := range []string{"fstab", "cryptsetup", "gpt-auto", "getty", "debug", "run", "system-update", "hibernate-resume", "ssh"} {
		mask("/etc/systemd/system-generators/systemd-" + generator + "-generator")
	}
	write(filepath.Join(etc, sandboxTarget), "[Unit]\nDescription=hanode sandbox\nRequires=basic.target\nAfter=basic.target\nAllowIsolate=yes\n")
	write("/etc/systemd/journald.conf.d/zz-hanode-sandbox.conf", "[Journal]\nStorage=volatile\nRuntimeMaxUse=16M\nReadKMsg=no\nAudit=\nForwardToSyslog=no\nForwardToWall=no\n")
	return b.err
}
