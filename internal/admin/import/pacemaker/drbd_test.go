package pacemaker

import "testing"

func TestTheModeFollowsTheProtocolOfTheConnections(t *testing.T) {
	link := func(kind, protocol string) string { return kind + " { net { protocol " + protocol + "; } } " }
	with := func(name, res string, want, not []string) meaning {
		return meaning{name: name, resources: onVolume(data(), exportfs("e", "/srv/data", "rw")), constraints: onDRBD, res: "resource r0 { device /dev/drbd0; " + res + "}", want: want, not: not}
	}
	async, sync := list(`otherwise protocol A: mode = "async"`, "with protocol A, an automatic failover"), list(`mode = "sync"`)
	requireMeanings(t, []meaning{
		with("a mesh", link("connection-mesh", "A"), async, sync),
		with("every connection", "protocol C; "+link("connection", "A")+link("connection", "A"), async, sync),
		with("an overridden protocol A", "protocol A; "+link("connection", "C"), sync, async),
		with("one distant replica", link("connection", "A")+link("connection", "C"), list("which is sync"), list(`mode = "async"`)),
		with("a connection with the default", link("connection", "A")+"connection {}", list("which is sync"), list(`mode = "async"`)),
	})
}
