package volumes

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/status"
)

func TestAnImageWithoutAReplicaDoesNotPassAsVerified(t *testing.T) {
	d := &status.Data{Active: "a", Spec: cluster.ServiceSpec{Nodes: []string{"a"}, Volumes: []cluster.VolumeSpec{{Name: "plain"}, {Name: "data", Layout: "image"}}}}
	for volume, refused := range map[string]bool{"": true, "data": true, "plain": false} {
		err := new(Handlers).verifyVolumes(t.Context(), &api.VolumeRequest{Service: "db", Volume: volume}, d, nil, new(api.VolumeAnswer))
		if (err != nil) != refused {
			t.Errorf("volume %q: %v", volume, err)
		}
	}
}
