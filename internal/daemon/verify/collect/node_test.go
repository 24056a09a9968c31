package collect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// node is a single machine for the tests of one collector. Its service has the volume @/vol, which is backed by
// @/backing, and the shared disk @/san. In all texts, @ stands for the node's root directory.
type node struct {
	*collection
	files *bed
	sv    *cluster.ServiceSpec
	exit  verify.Exit // of every command
	ran   []Command
}

// nodeWith creates files from descriptions: "PATH=CONTENT", "PATH->TARGET", "DIRECTORY/", or "PATH=huge" for a file
// that is too large to be read.
func nodeWith(t *testing.T, files ...string) *node {
	b := emptyBed(t)
	sp := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "db", Nodes: []string{"a"},
		Volumes: []cluster.VolumeSpec{{Name: "data", Path: b.dir + "/vol", Backing: b.dir + "/backing"}},
		Disks:   []cluster.DiskSpec{{Path: b.dir + "/san"}}}}}
	n := &node{files: b, sv: &sp.Services[0]}
	n.collection = &collection{Request: Request{Spec: sp, Services: []Service{{Spec: n.sv}}}, Machine: &Machine{
		Root: b.dir, Group: "hanode",
		Env: spec.NodeEnv{Name: "a", StateDir: b.dir + "/state",
			Executable:  func(path, _ string) error { return unix.Access(path, unix.F_OK) },
			Interfaces:  func() ([]spec.Interface, error) { return nil, errors.New("no netlink") },
			LookupGroup: lookupID,
			LookupUser:  func(name string) (uint32, uint32, error) { id, err := lookupID(name); return id, id, err }},
		Run:      func(_ context.Context, c Command) (verify.Exit, error) { n.ran = append(n.ran, c); return n.exit, nil },
		Inspect:  func(context.Context, []cluster.ServiceSpec, bool) map[verify.Aspect][]spec.Problem { return nil },
		Statfs:   func(string, *unix.Statfs_t) error { return nil },
		Adjtimex: func(*unix.Timex) (int, error) { return 0, unix.EPERM }}}
	for _, file := range files {
		path, content, _ := strings.Cut(n.expand(file), "=")
		switch link, target, isLink := strings.Cut(path, "->"); {
		case isLink:
			b.mkdir(filepath.Dir(link))
			b.must(os.Symlink(target, b.dir+link))
		case strings.HasSuffix(path, "/"):
			b.mkdir(path)
		case content == "huge":
			b.must(os.Truncate(b.file(path, ""), maxFile+1))
		default:
			b.executable(path, content)
		}
	}
	return n
}

// lookupID knows the accounts whose name is a number.
func lookupID(name string) (id uint32, err error) {
	_, err = fmt.Sscan(name, &id)
	return id, err
}

func (n *node) expand(text string) string { return strings.ReplaceAll(text, "@", n.Root) }

// want checks the facts in a struct against conditions, which are separated by " | ". "Field=TEXT" is a known value,
// "Field~TEXT" is a known value that contains the text, and "Field?TEXT" is unknown for a reason that contains it.
func (n *node) want(facts any, conditions string) {
	n.files.Helper()
	for condition := range strings.SplitSeq(conditions, " | ") {
		at := strings.IndexAny(condition, "=~?")
		fact, want := reflect.ValueOf(facts).FieldByName(condition[:at]), n.expand(condition[at+1:])
		known, got := fact.FieldByName("Known").Bool(), fmt.Sprint(fact.FieldByName("Value"))
		if !known {
			got = fact.FieldByName("Why").String()
		}
		if known == (condition[at] == '?') || !strings.Contains(got, want) || condition[at] == '=' && got != want {
			n.files.Errorf("want %s, got %+v (in %s)", condition, fact, conditions)
		}
	}
}
