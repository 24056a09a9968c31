package model

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/disks"
)

// The model of a restored cluster, up to the first start of its service. The log is state.State, and nodes decide with disks.Kept.
// The service has the nodes a and b and two volumes. The backup is restored on one of them, or on c.

// backing is what a node has of a volume.
type backing uint8

const (
	backingMissing  backing = iota
	backingProvided         // mounted or adopted
	backingEmpty            // created by the volume server
)

type restoredNode struct {
	volumes [2]backing
	files   uint32 // disks.Kept.Files
	opened  bool
}

type restoreWorld struct {
	log               *state.State // never modified; nodes do not write to it
	index             uint64
	nodes             [2]restoredNode
	restores, changes int
	broken            string
}

// restoreRules is the protocol, or the protocol with one mistake.
type restoreRules struct {
	*testing.T
	dir  string // contains a volume
	logs map[logStep]*state.State

	level    uint64
	mayStart func(self cluster.MemberNo, inSync cluster.MemberSet, away bool) bool
	applied  func(*state.Command, *state.Service)
	awaited  func(k *disks.Kept, volumes []cluster.VolumeSpec, files uint32, inSync bool) []cluster.VolumeSpec
}

type logStep struct {
	from  *state.State
	event string
}

func correctRestore(t *testing.T) *restoreRules {
	c := &restoreRules{T: t, dir: t.TempDir(), logs: map[logStep]*state.State{}, level: cluster.LevelEvidence,
		applied: func(*state.Command, *state.Service) {}, awaited: (*disks.Kept).Awaited, mayStart: disks.MayStartHere}
	c.must(os.WriteFile(filepath.Join(c.dir, "header"), nil, 0o600))
	return c
}

func (c *restoreRules) must(err error) {
	if c.Helper(); err != nil {
		c.Fatal(err)
	}
}

// commit applies commands to a copy of a state. Equal histories share their result, so that worlds can be compared.
func (c *restoreRules) commit(w *restoreWorld, event string, commands ...*state.Command) {
	step := logStep{w.log, event}
	if c.logs[step] == nil {
		next := new(state.State)
		if commands[0].Init == nil {
			next = w.log.Clone()
		}
		for i, command := range commands {
			o, err := next.Apply(w.index+uint64(i)+1, command)
			c.must(errors.Join(err, o.Err()))
			if v := next.ServiceByName("db"); v != nil {
				c.applied(command, v)
			}
		}
		c.logs[step] = next
	}
	w.log, w.index = c.logs[step], w.index+uint64(len(commands))
}

func (c *restoreRules) spec(base uint64, nodes string) *state.Command {
	var spec cluster.Spec
	spec.Services = []cluster.ServiceSpec{{Name: "db", Nodes: strings.Fields(nodes), Volumes: []cluster.VolumeSpec{{Name: "data"}, {Name: "logs"}}}}
	compiled, err := spec.Encode()
	c.must(err)
	return &state.Command{SpecApply: &state.SpecApply{Base: base, Compiled: compiled}}
}

func addNode(name string, token []byte) *state.Command {
	return &state.Command{MemberAdd: &state.MemberAdd{TokenHash: token, Member: state.Member{ID: cluster.NodeID{name[0]}, Name: name, Role: cluster.RoleNode}}}
}

func (c *restoreRules) successors(w restoreWorld, to func(string, restoreWorld)) {
	for _, name := range []string{"a", "b", "c"} {
		if event := "restore on " + name; w.restores < 2 && w.changes == 0 { // the second is from a backup of the restored cluster
			next := restoreWorld{log: w.log, restores: w.restores + 1}
			from, _, err := w.log.Restore().BeginOn(name)
			c.must(err)
			c.commit(&next, event, &state.Command{Init: &state.Init{ClusterID: fmt.Sprint(next.restores), Level: c.level, Restored: from}}, addNode(name, nil))
			to(event, next)
		}
	}
	if w.restores == 0 {
		return
	}
	for _, nodes := range []string{"a b", "b a", "b"} {
		if next, event := w, "apply ["+nodes+"]"; w.restores+w.changes < 3 {
			next.changes++
			c.commit(&next, event, c.spec(w.log.Spec.N, nodes))
			to(event, next)
		}
	}
	if next := w; w.log.MemberByName("a") != nil && w.log.MemberByName("b") != nil && w.restores+w.changes < 3 {
		token := &state.Token{Hash: []byte{byte(w.changes)}, Role: cluster.RoleNode, Until: 1, Replace: "a"}
		add := addNode("a", token.Hash)
		add.MemberAdd.Member.ID[1] = byte(w.changes + 1)
		next.changes, next.nodes[0] = w.changes+1, restoredNode{}
		if c.commit(&next, "replace", &state.Command{TokenCreate: token}, add); w.inSync(0) && !next.inSync(0) && !next.inSync(1) {
			next.broken = "no node can take the files"
		}
		to("a is replaced", next)
	}
	for i, name := range []string{"a", "b"} {
		for v, has := range w.nodes[i].volumes {
			if next := w; has == backingMissing {
				next.nodes[i].volumes[v] = backingProvided
				to(fmt.Sprintf("%s gets volume %d", name, v+1), next)
			}
		}
		next := w
		if w.log.MemberByName(name) == nil {
			token := &state.Token{Hash: []byte(name), Role: cluster.RoleNode, Until: 1}
			c.commit(&next, name, &state.Command{TokenCreate: token}, addNode(name, token.Hash))
			to(name+" joins", next)
		} else if v := w.log.ServiceByName("db"); v.Lock.Eligible.Has(w.log.MemberByName(name).No) {
			next.broken = c.open(&next.nodes[i], w.log.MemberByName(name).No, v)
			to(name+" tries to open its replica", next)
		}
	}
}

func (w *restoreWorld) inSync(node int) bool {
	v, m := w.log.ServiceByName("db"), w.log.MemberByName(string(rune('a'+node)))
	return v != nil && m != nil && v.Lock.InSync.Has(m.No)
}

// open is the start of a volume server.
func (c *restoreRules) open(n *restoredNode, self cluster.MemberNo, service *state.Service) (broken string) {
	files, inSync := service.Files, service.Lock.InSync.Has(self)
	k, volumes := &disks.Kept{Files: n.files}, []cluster.VolumeSpec{{Backing: c.dir}, {Backing: c.dir}}
	var missing []int
	for v, has := range n.volumes {
		if has == backingMissing {
			volumes[v].Backing, missing = filepath.Join(c.dir, "missing"), append(missing, v)
		}
	}
	switch waits := len(c.awaited(k, volumes, files, c.mayStart(self, service.Lock.InSync, false))) > 0; {
	case waits && (!inSync && service.Lock.InSync != 0 || len(missing) == 0):
		return "a node waits for files that it does not need"
	case waits:
		return ""
	case len(missing) > 0 && !k.Makes(volumes, files, inSync):
		return "a replica is opened without all its volumes"
	}
	for _, v := range missing {
		n.volumes[v] = backingEmpty
	}
	n.files, n.opened = files, true
	return ""
}

// explore returns a shortest counterexample, and the nodes from which the service can start.
func (c *restoreRules) explore() (broken string, starts [2]bool) {
	var first restoreWorld
	c.commit(&first, "", &state.Command{Init: &state.Init{ClusterID: "lost", Level: c.level}}, addNode("a", nil), c.spec(0, "a b"))
	states, broken, trace := search(first, c.successors, func(w *restoreWorld) string {
		for i, n := range w.nodes {
			if w.inSync(i) && n.opened {
				if starts[i] = true; n.volumes != [2]backing{backingProvided, backingProvided} {
					return "the service can start on an empty volume"
				}
			}
		}
		return w.broken
	})
	c.Logf("%d states: %s", states, strings.Join(trace, "; "))
	return broken, starts
}

func TestARestoredServiceNeverStartsOnAnEmptyVolume(t *testing.T) {
	if broken, starts := correctRestore(t).explore(); broken != "" || starts != [2]bool{true, true} {
		t.Errorf("violation: %q; the service can start on %v", broken, starts)
	}
}

func TestMistakesInARestoreAreFound(t *testing.T) {
	type volumes = []cluster.VolumeSpec
	for _, x := range []struct {
		name, want string
		plant      func(*restoreRules)
	}{
		{"feature level 5", "empty volume", func(c *restoreRules) { c.level = cluster.LevelEvidence - 1 }},
		{"apply resets the count", "empty volume", func(c *restoreRules) {
			c.applied = func(command *state.Command, v *state.Service) {
				if command.SpecApply != nil {
					v.Files = 1
				}
			}
		}},
		{"apply counts all nodes as in sync", "empty volume", func(c *restoreRules) {
			c.applied = func(command *state.Command, v *state.Service) {
				if command.SpecApply != nil {
					v.Lock.InSync = v.Lock.Eligible
				}
			}
		}},
		{"only the first volume is awaited", "without all", func(c *restoreRules) {
			c.awaited = func(k *disks.Kept, v volumes, files uint32, inSync bool) volumes {
				return k.Awaited(v[:1], files, inSync)
			}
		}},
		{"a node does not wait until the first node is chosen", "empty volume", func(c *restoreRules) {
			c.mayStart = func(self cluster.MemberNo, inSync cluster.MemberSet, _ bool) bool { return inSync.Has(self) }
		}},
		{"a replacement does not become the first node", "no node can", func(c *restoreRules) {
			c.applied = func(command *state.Command, v *state.Service) {
				if command.MemberAdd != nil && command.MemberAdd.Member.ID[1] != 0 {
					v.Lock.InSync = cluster.SetOf(1)
				}
			}
		}},
		{"a standby waits too", "does not need", func(c *restoreRules) {
			c.mayStart = func(cluster.MemberNo, cluster.MemberSet, bool) bool { return true }
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := correctRestore(t)
			x.plant(c)
			if broken, _ := c.explore(); !strings.Contains(broken, x.want) {
				t.Errorf("found %q, want %q", broken, x.want)
			}
		})
	}
}
