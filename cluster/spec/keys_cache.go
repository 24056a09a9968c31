package spec

import "github.com/hanode/hanode/cluster"

func cacheKey() Key {
	return Key{Name: "cache", Type: Word, Values: []string{"none", "writeback"}, Class: NextGrant, Example: `"writeback"`,
		Doc:   "With none, which is the default, every write is passed to replication before it returns. With writeback, the kernel keeps writes in its page cache until they are fsynced, as on a local disk. This is faster for databases, but a failover can lose the writes that were not fsynced, in any order. It requires mode sync-on-fsync or async, and cannot be used with a hot standby or a memory block.",
		field: at(func(v *cluster.VolumeSpec) any { return &v.Cache })}
}

// omitDefaultCache makes an explicit default compile to the same bytes as a missing key.
func omitDefaultCache(v *cluster.VolumeSpec) {
	if v.Cache == "none" {
		v.Cache = ""
	}
}

// caches refuses a write-back cache where it would break a guarantee or have no use.
func (d *decoder) caches(sv *cluster.ServiceSpec) {
	for _, v := range sv.Volumes {
		switch at := "/volume/" + v.Name + "/cache"; {
		case !v.Writeback():
		case v.Image():
			d.refer(sv, at, `cache = "writeback" cannot be used with layout = "image", because the file system in the image has its own write-back cache`, "remove the cache key")
		case v.Mode == "sync":
			d.refer(sv, at, `cache = "writeback" cannot be used with mode sync, because a cached write returns before it reaches the standby`,
				`set mode = "sync-on-fsync" if the application calls fsync, as databases do; otherwise remove the cache key`)
		case len(sv.Memories) > 0:
			d.refer(sv, at, `cache = "writeback" cannot be used with a memory block, because a checkpoint could survive a failover without the writes that preceded it`,
				"remove the cache key, or move the memory block to a separate service")
		case sv.Hot():
			d.refer(sv, at, `cache = "writeback" cannot be used with a hot standby, because files that were opened on the standby cannot be read after a takeover`,
				`remove the cache key, or set standby = "cold"`)
		}
	}
}
