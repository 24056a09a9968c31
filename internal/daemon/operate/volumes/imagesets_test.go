package volumes

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

func TestTheAdviceForASetOfAnImageCanBeFollowed(t *testing.T) {
	const (
		diff    = "hanode volume divergent diff builds/data S"
		merge   = "hanode volume divergent merge builds/data S --plan"
		discard = "hanode volume divergent discard builds/data S"
		restore = "hanode volume divergent restore builds/data S data:hanode-image.ext4 --to /var/tmp/builds-data-S.ext4"
	)
	type volumes = []cluster.VolumeSpec
	image := cluster.VolumeSpec{Name: "data", Layout: "image"}
	for name, c := range map[string]struct {
		volumes volumes
		set     api.AsideSet
		next    []string
		remedy  []string
	}{
		"the default layout":    {volumes{{Name: "data"}}, api.AsideSet{Omitted: 1}, []string{diff, merge, discard}, nil},
		"the image was saved":   {volumes{image}, api.AsideSet{KeptBytes: 4096}, []string{diff, restore}, []string{restore}},
		"the image was omitted": {volumes{image}, api.AsideSet{Omitted: 1}, []string{diff, discard}, []string{discard}},
		"the set is unknown":    {volumes{image}, api.AsideSet{}, []string{diff}, []string{diff, restore, discard}},
		"both layouts":          {volumes{image, {Name: "logs"}}, api.AsideSet{Omitted: 1}, []string{diff}, []string{diff, restore, discard}},
	} {
		sv := &cluster.ServiceSpec{Name: "builds", Volumes: c.volumes}
		c.set.Set = "S"
		if got := afterList(sv, "data", &c.set); !slices.Equal(got, c.next) {
			t.Errorf("%s: list suggests %q", name, got)
		}
		if !isImage(sv, "data") {
			continue
		}
		remedy := imageRemedy(sv, "data", &c.set)
		for _, command := range []string{diff, restore, discard} {
			if strings.Contains(remedy, command) != slices.Contains(c.remedy, command) {
				t.Errorf("%s: the remedy is %q, want the commands %q", name, remedy, c.remedy)
			}
		}
	}
}
