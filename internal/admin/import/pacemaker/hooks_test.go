package pacemaker

import "testing"

func TestWhatNeedsNoPowerFencing(t *testing.T) {
	bind := func(from, to string) string {
		return ocf("b", "heartbeat:Filesystem", "device="+from, "directory="+to, "fstype=none", "options=bind")
	}
	requireMeanings(t, []meaning{
		{name: "a bind mount from a volume", resources: onVolume(data(), bind("/srv/data/db", "/var/lib/db"), unit("x")), constraints: onDRBD,
			want: list(`mount --bind \"$1\" \"$2\"", "sh", "/srv/data/db", "/var/lib/db"]`, `at = "after-stop"`, "is not monitored"), not: list(comment, "not-carried", "fence =")},
		{name: "from elsewhere", resources: onVolume(data(), bind("/mnt/db", "/var/lib/db"), unit("x")), constraints: onDRBD, want: list(comment)},
		{name: "into a volume", resources: onVolume(data(), bind("/srv/data/a", "/srv/data/b"), unit("x")), constraints: onDRBD, want: list(comment)},
		{name: "a link through a bind mount", resources: onVolume(data(), bind("/srv/data/db", "/var/lib/db"), ocf("l", "heartbeat:symlink", "link=/etc/x", "target=/var/lib/db/x")),
			constraints: onDRBD, want: list("a link can remain on the old node"), not: list(comment)},
		{name: "drbdlinks", resources: onVolume(data(), ocf("l", "tummy:drbdlinks", "configfile=/etc/l.conf")), constraints: onDRBD,
			want: list(`"OCF_RA_VERSION_MAJOR=1", "OCF_RESKEY_configfile=/etc/l.conf"`, `resource.d/tummy/drbdlinks", "stop"]`, "usebindmount"), not: list(comment, "not-carried")},
		{name: "its init script", resources: onVolume(data(), script("l", "drbdlinks")), constraints: onDRBD, want: list(`["/usr/sbin/drbdlinks", "start"]`), not: list(comment, "systemd")},
		{name: "drbdlinks without a volume", resources: ocf("l", "tummy:drbdlinks"), want: list(comment)},
		{name: "haproxy", resources: ocf("p", "heartbeat:haproxy"), want: list(`effect = "processes"`, "if your copy of the agent"), not: list(comment)},
		{name: "another provider's haproxy", resources: ocf("p", "local:haproxy"), want: list(comment)},
	})
}

func TestResourcesJoinTheirData(t *testing.T) {
	const joined = "no mandatory colocation keeps it with "
	server := func(dir string) string { return ocf("n", "heartbeat:nfsserver", "nfs_shared_infodir="+dir) }
	requireMeanings(t, []meaning{
		{name: "an NFS server", resources: onVolume(data()) + server("/srv/data/info"), constraints: onDRBD, exports: "/srv/data *", want: list(joined + "fs"), not: list(comment)},
		{name: "one with another directory", resources: onVolume(data()) + server("/srv/database"), constraints: onDRBD, want: list(comment), not: list(joined)},
		{name: "a file system", resources: onVolume(data()), want: list(joined + "r,")},
		{name: "a colocated one", resources: onVolume(data(), server("/srv/data/info")), constraints: onDRBD, not: list(joined)},
	})
}

func TestAttributesWithTheirDefaultValue(t *testing.T) {
	order := func(all string) string { return `<rsc_order first="x" then="y" require-all="` + all + `"/>` }
	requireMeanings(t, []meaning{
		{name: "the default", resources: unit("x") + unit("y"), constraints: order("true"), not: list("not-carried")},
		{name: "another value", resources: wrap("clone", "x", unit("z")) + unit("y"), constraints: order("false"), want: list("not-carried attribute require-all")},
	})
}
