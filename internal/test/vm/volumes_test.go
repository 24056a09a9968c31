package vm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/vm/agent"
)

// TestMain lets the machines run the test program as their agent.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "agent" {
		fmt.Fprintln(os.Stderr, agent.Serve(os.Args[2]))
		os.Exit(1)
	}
	m.Run()
}

// settings are the keys of a volume block for each setting that the benchmark and the power cuts cover.
var settings = map[string]string{
	"sync":          `mode = "sync"`,
	"sync-on-fsync": `mode = "sync-on-fsync"`,
	"image":         `mode = "sync-on-fsync"` + "\n" + `layout = "image"` + "\n" + `size = "2GiB"`,
}

var settingNames = []string{"sync", "sync-on-fsync", "image"}

// chosen returns the names that a comma-separated environment variable lists, or all of them if it is empty.
func chosen(t *testing.T, variable string, all []string) []string {
	t.Helper()
	wanted := strings.FieldsFunc(os.Getenv(variable), func(r rune) bool { return r == ',' || r == ' ' })
	for _, w := range wanted {
		if !slices.Contains(all, w) {
			t.Fatalf("unknown name %q in %s: choose from %s", w, variable, strings.Join(all, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return len(wanted) > 0 && !slices.Contains(wanted, name) })
}

// slowdown returns $HANODE_VMS_SLOWDOWN or its default.
func slowdown(t *testing.T) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_SLOWDOWN"), "8"))
	must(t, err)
	return n
}

// programs returns the files hanode, witness and agent. The first two are built unless $HANODE_VMS_PROGRAMS names their directory.
func programs(t *testing.T) []string {
	self, err := os.Executable()
	must(t, err)
	link := filepath.Join(t.TempDir(), "agent")
	must(t, os.Symlink(self, link))
	if dir := os.Getenv("HANODE_VMS_PROGRAMS"); dir != "" {
		return []string{filepath.Join(dir, "hanode"), filepath.Join(dir, "witness"), link}
	}
	return append(buildPrograms(t, t.TempDir()), link)
}

// store is one setting, or another system, with a disk of its own on each node. No other store can add to its
// counts, or flush a write that it has failed to flush.
type store struct {
	name   string
	device string
	disks  [2]*Disk // of a and b
}

// mount is where the disk is mounted, and dir is where a workload runs.
func (s *store) mount() string { return "/srv/" + s.name }
func (s *store) dir() string   { return s.mount() + "/data" }

// addStores gives both nodes a disk with an empty ext4 file system for each name.
func (c *cluster) addStores(t *testing.T, names []string) (stores []*store) {
	image := filepath.Join(t.TempDir(), "ext4.img")
	run(t, exec.Command("mke2fs", "-q", "-t", "ext4", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "4G"))
	must(t, os.Truncate(image, 4<<30+4<<20)) // space for DRBD's metadata
	for _, name := range names {
		s := &store{name: name}
		for i, m := range []*Machine{c.a, c.b} {
			s.disks[i], s.device = m.AddDisk(t, image)
		}
		stores = append(stores, s)
	}
	return stores
}

// service returns the block of a service with the store's volume. The journal is small, so that a short test
// mostly reuses segments instead of filling new ones with zeros.
func (s *store) service(more string) string {
	return fmt.Sprintf("service %q {\nnodes = [\"a\", \"b\"]\nvolume \"data\" {\npath = %q\njournal_size = \"64MiB\"\n%s\n}\n%s}\n", s.name, s.dir(), settings[s.name], more)
}

// mountStores mounts the disks on both nodes whenever the daemon starts. The image has no udev, which mount units need.
func (c *cluster) mountStores(t *testing.T, stores []*store) {
	script := "set -e\n"
	for _, s := range stores {
		script += fmt.Sprintf("mountpoint -q %[1]s || mount -t ext4 -o X-mount.mkdir %[2]s %[1]s\n", s.mount(), s.device)
	}
	onEach(t, `mkdir -p /etc/systemd/system/hanode.service.d
		printf '[Service]\nExecStartPre=/bin/sh /etc/mount-stores\n' >/etc/systemd/system/hanode.service.d/stores.conf
		echo '`+script+`' >/etc/mount-stores`, c.a, c.b)
}

// onEach runs a script on several machines at once.
func onEach(t *testing.T, script string, machines ...*Machine) {
	t.Helper()
	results := make(chan error)
	for _, m := range machines {
		go func() { _, err := m.Try(patience, script); results <- err }()
	}
	var err error
	for range machines {
		err = errors.Join(err, <-results)
	}
	must(t, err)
}

// applySpec retries, because an emulated node can need more than the time allowed for its validation.
func (c *cluster) applySpec(t *testing.T, spec string) {
	t.Helper()
	c.a.Write(t, "shop.hcl", spec)
	var err error
	for range 4 {
		if _, err = c.a.Try(patience, "hanode apply --yes --timeout 8m shop.hcl"); err == nil {
			return
		}
	}
	t.Fatal(err)
}

// agentClient is a connection to an agent.
type agentClient struct{ *rpc.Client }

func (n *Network) dialAgent(m *Machine, port int) (agentClient, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	conn, err := (&client{net: n}).dial(ctx, "tcp", fmt.Sprint(m.Address, ":", port))
	if err != nil {
		return agentClient{}, err
	}
	return agentClient{rpc.NewClient(conn)}, nil
}

// call is limited in time, so that a volume that hangs fails the test.
func (a agentClient) call(method string, request, reply any) error {
	select {
	case done := <-a.Go("Agent."+method, request, reply, nil).Done:
		return done.Error
	case <-time.After(2 * time.Minute):
		return fmt.Errorf("the agent did not complete %s of %v within 2 minutes", method, request)
	}
}

// volumeStatus is the part of `hanode volume status --json` that the tests read.
type volumeStatus struct {
	Active string
	InSync []string `json:"in_sync"`
	Nodes  []struct {
		Node, State string
		Position    struct{ Epoch, Generation, Sequence uint64 }
		Applied     uint64
	}
}

// volumeInSync returns the status of a service if both nodes are in its in-sync set.
func (a agentClient) volumeInSync(service string) (v volumeStatus, err error) {
	var body []byte
	if err = a.call("Get", "/v1/volume?service="+service, &body); err == nil {
		err = json.Unmarshal(body, &v)
	}
	if err == nil && (len(v.InSync) != 2 || len(v.Nodes) != 2 || v.Nodes[0].State != "all" || v.Nodes[1].State != "all") {
		err = fmt.Errorf("the standby of %s is not in sync: %+v", service, v)
	}
	return v, err
}
