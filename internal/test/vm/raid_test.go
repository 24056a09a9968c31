package vm

import "testing"

// createMirror assembles /dev/md0 from two RAM disks. It uses sysfs, because the image has no mdadm.
const createMirror = `modprobe brd rd_nr=2 rd_size=8192
modprobe raid1
echo md0 >/sys/module/md_mod/parameters/new_array
cd /sys/block/md0/md
echo raid1 >level
echo 2 >raid_disks
for i in 0 1; do
  cat /sys/block/ram$i/dev >new_dev
  echo 4096 >dev-ram$i/size
  echo $i >dev-ram$i/slot
done
echo 4096 >component_size
echo none >resync_start
echo active >array_state`

const raidSpec = `service "mirror" {
  nodes = ["a"]
  process "idle" {
    start = ["/bin/sleep", "infinity"]
  }
  check "array" {
    raid    = "/dev/md0"
    every   = "10s"
    timeout = "10s"
  }
}
`

// readsARAIDArray has the check raid and hanode verify read an array of the kernel, before and after one of its disks fails.
func (s *sharedDisk) readsARAIDArray(t *testing.T) {
	prints := func(command, text string) {
		t.Helper()
		Await(t, patience, text, func() error {
			out, err := s.a.Try(patience, "hanode "+command+" >/run/out 2>&1 || true; grep -F '"+text+"' /run/out || { tail -n 60 /run/out; sleep 3; false; }")
			if err == nil {
				t.Logf("hanode %s: %s", command, out)
			}
			return err
		})
	}
	s.a.Run(t, createMirror)
	s.applyShared(t, raidSpec)
	prints("check list --json", "/dev/md0 (raid1) has 2 of 2 disks")
	s.a.Run(t, "echo faulty >/sys/block/md0/md/dev-ram1/state")
	prints("alarm list --json", "degraded array: /dev/md0 (raid1) has 1 of 2 disks")
	prints("verify", "md0 is degraded")
}
