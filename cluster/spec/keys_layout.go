package spec

import "github.com/hanode/hanode/cluster"

func layoutKey() Key {
	return Key{Name: "layout", Type: Word, Values: []string{"files", "image"}, Class: Refused, Example: `"image"`,
		Doc:   "With files, which is the default, each file is replicated and stored separately. With image, the volume is an ext4 file system in one replicated image file. This is faster for many small files, but a failover can lose the changes that were not fsynced. It requires mode sync-on-fsync or async, and cannot be used with hot standbys, memory regions or a rewind block.",
		Level: 5, Scope: PerBlock, field: at(func(v *cluster.VolumeSpec) any { return &v.Layout })}
}

func imageSizeKey() Key {
	return Key{Name: "size", Type: Size, Required: true, Min: 64 << 20, Max: 1 << 43, Class: Live, Example: `"10GiB"`, Only: &Cond{"layout", []string{"image"}},
		Doc:   "Size of the file system in the image, which has one inode per 8 KiB. The image is sparse, so it occupies only the space that is in use. It can grow while the service runs, but it cannot shrink.",
		Level: 5, Scope: PerBlock, field: at(func(v *cluster.VolumeSpec) any { return &v.Size })}
}

// omitDefaultLayout makes an explicit default compile to the same bytes as a missing key.
func omitDefaultLayout(v *cluster.VolumeSpec) {
	if v.Layout == "files" {
		v.Layout = ""
	}
}

// layouts refuses the image layout where it would break a guarantee.
func (d *decoder) layouts(sv *cluster.ServiceSpec) {
	for _, v := range sv.Volumes {
		refuse := func(what, remedy string) {
			d.refer(sv, "/volume/"+v.Name+"/layout", `layout = "image" cannot be used with `+what, remedy+"; otherwise remove the layout and size keys")
		}
		if !v.Image() {
			continue
		}
		if v.Mode == "sync" {
			refuse("mode sync, because a write returns before it reaches the standby", `set mode = "sync-on-fsync" if the application calls fsync`)
		}
		if sv.Hot() {
			refuse("a hot standby, because only the active node can mount the image", `set standby = "cold"`)
		}
		if len(sv.Memories) > 0 {
			refuse("memory regions, because a checkpoint could refer to file changes that a failover loses", "move the memory blocks to another service")
		}
		if sv.Rewind != nil {
			refuse("a rewind block, because the archive cannot read the files in an image", "remove the rewind, backup and drill blocks, and back up the volume on the active node")
		}
	}
}
