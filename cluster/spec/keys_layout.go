package spec

import "github.com/hanode/hanode/cluster"

func layoutKey() Key {
	return Key{Name: "layout", Type: Word, Values: []string{"files", "image"}, Class: Refused, Example: `"image"`,
		Doc:   "With files, which is the default, each file is replicated and stored separately. With image, the volume is an ext4 file system in one replicated image file. This is faster for many small files, but a failover can lose the changes that were not fsynced. It requires mode sync-on-fsync or async.",
		field: at(func(v *cluster.VolumeSpec) any { return &v.Layout })}
}

func imageSizeKey() Key {
	return Key{Name: "size", Type: Size, Required: true, Min: 64 << 20, Max: 1 << 43, Class: Refused, Example: `"10GiB"`, Only: &Cond{"layout", []string{"image"}},
		Doc:   "Size of the file system in the image.",
		field: at(func(v *cluster.VolumeSpec) any { return &v.Size })}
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
		if v.Image() && v.Mode == "sync" {
			d.refer(sv, "/volume/"+v.Name+"/layout", `layout = "image" cannot be used with mode sync, because a write returns before it reaches the standby`,
				`set mode = "sync-on-fsync" if the application calls fsync; otherwise remove the layout and size keys`)
		}
	}
}
