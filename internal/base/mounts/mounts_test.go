package mounts

import (
	"slices"
	"testing"
)

func TestAMountIsReadWhateverItsNameAndItsOptions(t *testing.T) {
	got := Parse(`36 35 98:0 /mnt1 /srv/my\040data\134040 rw,noatime master:1 shared:2 - ext4 /dev/root rw,errors=continue
nonsense
40 35 0:51 / /srv/db rw - fuse.hanode hanode:db rw,user_id=0
`)
	want := []Mount{{36, "98:0", "/mnt1", `/srv/my data\040`, "ext4", "/dev/root", false}, {40, "0:51", "/", "/srv/db", "fuse.hanode", "hanode:db", false}}
	if !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if all, err := List(); err != nil || !slices.ContainsFunc(all, func(m Mount) bool { return m.Point == "/" }) {
		t.Errorf("this process sees %d mounts and no root: %v", len(all), err)
	}
}
