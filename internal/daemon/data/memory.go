package data

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/replication/server"
)

// memoryRoot is the directory of this node's regions: images that outlive every process and end with the host's run, and the sockets of the applications.
func memoryRoot(d *member.Dir) string {
	return filepath.Join(disks.MemoryPlace(), "hanode-"+d.Identity.NodeID[:8])
}

// MemorySocket is where the applications of a service find its regions.
func MemorySocket(d *member.Dir, service string) string {
	return filepath.Join(memoryRoot(d), service+".sock")
}

// memory says where the regions of the service are kept here, and who may use them; nil: it has none.
func (v *Copy) memory(k *disks.Kept) (*server.Memory, error) {
	spec := v.Spec()
	if len(spec.Memories) == 0 {
		return nil, nil
	}
	root := memoryRoot(v.Dir)
	if err := disks.InMemory(filepath.Dir(root)); err != nil {
		return nil, fmt.Errorf("memory regions require a tmpfs: %w; mount one with: mount -t tmpfs tmpfs %s", err, disks.MemoryPlaces[0])
	}
	m := &server.Memory{Regions: spec.Memories, Images: filepath.Join(root, v.Service), Had: k.Images != "" && k.Images == bootID(), Socket: MemorySocket(v.Dir, v.Service)}
	for i := range spec.Processes {
		p := &spec.Processes[i]
		id, err := launch.Lookup(p.User, p.Group)
		if err != nil {
			return nil, fmt.Errorf("process %s: %w", p.Name, err)
		}
		if !slices.Contains(m.Users, id.UID) {
			m.Users = append(m.Users, id.UID)
		}
	}
	var others []uint32
	for _, u := range m.Users {
		if int(u) != os.Geteuid() {
			others = append(others, u)
		}
	}
	switch len(others) {
	case 0:
	case 1:
		m.Owner = int(others[0])
	default:
		m.Owner = -1
	}
	return m, nil
}

// hasStaleImages says that the service has been at another site since its images here were made.
// Regions do not cross between sites, so they no longer go with the files. mu is held.
func (v *Copy) hasStaleImages() bool { return v.far.staleImages && len(v.Spec().Memories) > 0 }

// dropImages lets the regions begin empty. No volume server runs.
func (v *Copy) dropImages() error {
	if _, err := v.keep(func(k *disks.Kept) { k.Images = "" }); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(memoryRoot(v.Dir), v.Service)); err != nil {
		return fmt.Errorf("cannot remove the memory images that are older than the other site's files: %w", err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.far.staleImages = false
	return nil
}

// ForgetImages takes away the images of services that have no regions on this node any more: nothing else would free their memory.
func (w *World) ForgetImages(has func(service string) bool) {
	root := memoryRoot(w.Dir)
	es, err := os.ReadDir(root)
	if err != nil {
		return // there are none
	}
	for _, e := range es {
		if !e.IsDir() || has(e.Name()) {
			continue
		}
		v := New(Config{World: *w, Service: e.Name()})
		_, err := v.keep(func(k *disks.Kept) { k.Images = "" })
		if err := errors.Join(err, os.RemoveAll(filepath.Join(root, e.Name())), os.RemoveAll(MemorySocket(w.Dir, e.Name()))); err != nil {
			w.Log.Warn("cannot remove the memory images of a deleted service", "service", e.Name(), "err", err)
		}
	}
}
