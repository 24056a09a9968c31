package lab

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// changingDB is the service db on a and b, whose volumes change. The volume NAME is mounted on /srv/NAME.
type changingDB struct {
	*office
	nodes   string // the list in the spec
	blocks  string // further blocks of the service
	volumes []string
	files   []string // each contains its own path
}

func openChangingDB(t *testing.T) *changingDB {
	needsTopologies(t)
	d := &changingDB{office: openOffice(t, t.Context(), programs(t)), nodes: bothNodes}
	d.types(nodeA, initParis)
	d.opens("Joining without ssh").rest()
	d.saves(nodeA, "/root/db.hcl", tolerantCluster)
	d.types(nodeA, "hanode apply db.hcl --yes")
	return d
}

const bothNodes = `["a", "b"]`

const idleProcess = "process \"idle\" {\n  start = [\"/bin/sleep\", \"infinity\"]\n  ready = \"started\"\n}\n"

// specWith saves a spec on a host, and returns the command that applies it.
func (d *changingDB) specWith(host string, volumes ...string) string {
	text := tolerantCluster + "service \"db\" {\nnodes = " + d.nodes + "\ncold_start_wait = \"5s\"\n" + d.blocks
	for _, v := range volumes {
		text += fmt.Sprintf("volume %q {\n  path = \"/srv/%[1]s\"\n  journal_size = \"16MiB\"\n}\n", v)
	}
	d.saves(host, "/root/db.hcl", text+"}\n")
	return "hanode apply db.hcl --yes"
}

// changesTo applies a set of volumes on the active node, and writes a file to each.
func (d *changingDB) changesTo(active, flags string, volumes ...string) {
	d.Helper()
	d.types(active, d.specWith(active, volumes...)+flags)
	d.volumes = volumes
	d.servesAll(active)
}

// servesAll waits until a node has exactly the current volumes, checks their files, and writes one more to each.
func (d *changingDB) servesAll(node string) {
	d.Helper()
	probe := "true"
	for _, f := range d.files {
		if v := strings.Split(f, "/")[2]; !slices.Contains(d.volumes, v) && !strings.Contains(probe, "/srv/"+v+" ") {
			probe += fmt.Sprintf(" && ! grep -q ' /srv/%s ' /proc/mounts", v)
		}
	}
	for _, v := range d.volumes {
		probe += fmt.Sprintf(" && grep -q ' /srv/%[1]s ' /proc/mounts && touch /srv/%[1]s/probe", v)
	}
	d.sees(node, probe+" && echo writable-$?", "writable-0", siteWait)
	script := "true"
	for _, v := range d.volumes {
		for _, f := range d.files {
			if strings.HasPrefix(f, "/srv/"+v+"/") {
				script += fmt.Sprintf(" && grep -x %s %[1]s", f)
			}
		}
		f := fmt.Sprintf("/srv/%s/file-%d", v, len(d.files))
		d.files = append(d.files, f)
		script += fmt.Sprintf(" && echo %s > %[1]s && sync %[1]s", f)
	}
	d.types(node, script)
}

func (d *changingDB) isProtected(host string) {
	d.Helper()
	d.sees(host, "hanode wait db --for protected --timeout 20s && echo protected-$? || hanode status", "protected-0", 2*siteWait)
}

func (d *changingDB) movesTo(node string) {
	d.Helper()
	d.isProtected(node)
	d.types(node, "hanode switchover db --yes --to "+node)
	d.servesAll(node)
}

func (d *changingDB) adopts(node, volume string) {
	d.Helper()
	f := "/srv/" + volume + "/adopted"
	d.types(node, fmt.Sprintf("mkdir /srv/%s && echo %s > %[2]s && sync %[2]s && hanode volume adopt db/%[1]s --from /srv/%[1]s --yes", volume, f))
	d.files = append(d.files, f)
}

const bulkMiB = 24 // more than the journal holds

// receivesLittle runs f, and fails if a node receives as much as half of the first volume meanwhile.
func (d *changingDB) receivesLittle(node string, f func()) {
	d.Helper()
	received := func() (n int64) {
		_, err := fmt.Sscan(d.types(node, `awk '/eth[0-9]+:/ {print $2}' /proc/net/dev`), &n)
		must(d.T, err)
		return n
	}
	before := received()
	f()
	n := received() - before
	if d.Logf("%s received %d KiB", node, n>>10); n > bulkMiB<<19 {
		d.Errorf("the existing volume of %d MiB was copied again", bulkMiB)
	}
}

func (d *changingDB) begins() {
	d.changesTo(nodeA, "", "data")
	d.types(nodeA, fmt.Sprintf("head -c %dM /dev/urandom > /srv/data/bulk && sync /srv/data/bulk", bulkMiB))
	d.isProtected(nodeA)
}

// forces promotes a node that has just been switched on, while the other one is off.
func (d *changingDB) forces(node, off string) {
	d.Helper()
	d.sees(node, "hanode force db --yes --accept-loss --to "+node+" --i-have-verified-off "+off+" && echo forced-$?", "forced-0", siteWait)
}

func TestTopologiesChangeVolumes(t *testing.T) {
	d := openChangingDB(t)
	d.blocks = idleProcess
	d.begins()
	d.receivesLittle(nodeB, func() {
		d.changesTo(nodeA, "", "data", "wal")
		d.isProtected(nodeA)
		d.adopts(nodeA, "logs")
		d.changesTo(nodeA, "", "data", "wal", "logs")
		d.movesTo(nodeB)
	})
	d.tells(nodeB, d.specWith(nodeB, "wal", "logs"), api.ExitRefused, "cannot be removed")
	d.tells(nodeB, d.specWith(nodeB, "data", "logs", "wal"), 0, "no changes")
	d.adopts(nodeA, "stray")
	d.tells(nodeB, d.specWith(nodeB, "data", "wal", "logs", "stray")+" || echo refused", 0, "hanode switchover db --to a first")

	t.Log("b writes alone and dies; a continues without those writes, and removes the volume before theirs")
	d.isProtected(nodeB)
	d.switchesOff(nodeA)
	d.types(nodeB, "echo late > /srv/logs/late && echo late > /srv/wal/late && sync /srv/logs/late /srv/wal/late")
	d.switchesOff(nodeB)
	d.switchesOn(nodeA)
	d.forces(nodeA, nodeB)
	d.servesAll(nodeA)
	d.tells(nodeA, d.specWith(nodeA, "data", "logs"), api.ExitUsage, "bring b back online and apply again, or remove it from nodes")
	d.nodes = `["a"]`
	d.changesTo(nodeA, "", "data", "logs")
	d.switchesOn(nodeB)
	d.nodes = bothNodes
	d.sees(nodeA, d.specWith(nodeA, "data", "logs"), "is in effect", siteWait)
	d.isProtected(nodeA)
	set := regexp.MustCompile(`\d+-\d+-\d{8}T[\d.]+Z`).FindString(d.types(nodeA, "hanode volume divergent list db/logs"))
	d.types(nodeA, "hanode volume divergent merge db/logs "+set+" --yes && grep late /srv/logs/late")
	d.types(nodeB, "hanode volume release db/wal --yes && grep late /srv/wal/late && touch /srv/wal/plain")
	d.movesTo(nodeB)
}

// The region holds a counter that the program increments at each start, and writes to the first volume.
const countingProgram = `import struct, time, hanode_memory
app = hanode_memory.App()
region = app.open("starts", 8)
app.wait_active()
n = struct.unpack_from("<Q", region.mem)[0] + 1
struct.pack_into("<Q", region.mem, 0, n)
region.checkpoint()
with open("/srv/data/starts", "a") as f:
    print(n, file=f)
time.sleep(1e6)
`

func TestTopologiesChangeVolumesThroughCrashes(t *testing.T) {
	d := openChangingDB(t)
	for _, node := range []string{nodeA, nodeB} {
		must(t, copyFile("../../../contrib/python/hanode_memory.py", d.at(node, "/root/hanode_memory.py")))
		d.saves(node, "/root/count.py", countingProgram)
	}
	d.blocks = "memory \"starts\" { size = \"4KiB\" }\nprocess \"count\" {\n  start = [\"/usr/bin/python3\", \"/root/count.py\"]\n  ready = \"started\"\n}\n"
	d.begins()
	for i, volumes := range [][]string{{"data", "one"}, {"data"}} {
		d.sees(nodeA, "tail -n 1 /srv/data/starts", fmt.Sprint(i+1), siteWait)
		d.changesTo(nodeA, "", volumes...)
		d.isProtected(nodeA)
	}
	d.sees(nodeA, "tail -n 1 /srv/data/starts", "3", siteWait)
	d.movesTo(nodeB)
	d.sees(nodeB, "tail -n 1 /srv/data/starts", "4", siteWait)

	// A lab host loses its memory images in a power cut but keeps its boot ID, so the crashes are played without the region.
	d.isProtected(nodeB)
	d.blocks = idleProcess
	d.types(nodeB, d.specWith(nodeB, "data"))
	d.sees(nodeB, "cat /proc/[0-9]*/cmdline 2> /dev/null", "/bin/sleep\x00infinity", siteWait)
	for i, c := range []struct {
		after   time.Duration
		victims []string
		volumes []string
	}{
		{0, []string{nodeB}, []string{"data", "two", "three"}},
		{150 * time.Millisecond, []string{nodeA, nodeB}, []string{"data", "three"}},
		{400 * time.Millisecond, []string{nodeA}, []string{"data", "two", "three"}},
		{time.Second, []string{nodeA, nodeB}, []string{"data", "four", "three"}},
	} {
		d.isProtected(nodeB)
		active := d.dbActive()
		if i == 0 {
			d.adopts(active, "three")
		}
		if i == 2 { // "two" was removed while the other node was active
			d.tells(active, d.specWith(active, c.volumes...)+" || echo refused", 0, "has its latest files")
			active = otherNode(active)
			d.movesTo(active)
			d.isProtected(active)
		}
		d.types(active, d.specWith(active, c.volumes...))
		must(t, sleep(d.ctx, c.after)) // chooses the moment of the fault
		d.switchesOff(c.victims...)
		d.switchesOn(c.victims...)
		d.volumes = c.volumes
		d.isProtected(nodeA)
		d.movesTo(otherNode(d.dbActive()))
	}
}

func TestTopologiesChangeVolumesWithASecondSiteAndAnArchive(t *testing.T) {
	d := openChangingDB(t)
	d.opensAt(lyon, "lyon")
	d.opens("Link two sites").rest()
	d.saves(lyon, "/root/db.hcl", tolerantCluster)
	d.types(lyon, "hanode apply db.hcl --yes")
	d.blocks = idleProcess + "remote \"lyon\" {}\nrewind {\n  min_free = \"16MiB\"\n}\n"
	d.begins()
	marks := func(name string) {
		d.sees(nodeA, "hanode rewind mark db "+name+" && echo marked-$?", "marked-0", siteWait)
		d.sees(nodeA, "hanode rewind list db", name, siteWait)
	}
	marks("one-volume")
	d.receivesLittle(lyon, func() {
		d.changesTo(nodeA, "", "data", "wal", "logs")
		d.isProtected(nodeA)
	})
	d.tells(nodeA, "mkdir /srv/old && hanode volume adopt db/old --from /srv/old --yes", api.ExitRefused, "add an empty volume")
	marks("three-volumes")
	d.sees(nodeA, "hanode rewind to db one-volume --yes 2>&1 | tr -s ' \n' ' '", "cannot be rewound past a change of its volumes", siteWait)
	d.types(nodeA, "hanode rewind restore db/data file-0 one-volume --to /root/restored && grep -r file-0 /root/restored")
	d.types(nodeA, "hanode rewind open db one-volume && hanode rewind close db")
	d.types(nodeA, "rm /srv/logs/file-* && hanode rewind to db three-volumes --yes")
	d.servesAll(nodeA)

	t.Log("a volume is removed while the second site is unreachable")
	d.isProtected(nodeA)
	d.cutsLine(true)
	d.tells(nodeA, d.specWith(nodeA, "data", "logs"), api.ExitRefused, "restore points")
	d.changesTo(nodeA, " --discard db", "data", "logs")
	d.receivesLittle(lyon, func() {
		d.cutsLine(false)
		d.isProtected(nodeA)
	})
	marks("two-volumes")
	d.types(nodeA, "hanode site switchover db --to lyon --yes")
	d.servesAll(lyon)
	d.sees(lyon, "hanode wait db --for remote-in-sync --timeout 20s && echo synced-$?", "synced-0", siteWait)
	d.changesTo(lyon, "", "data")
	d.sees(lyon, "hanode wait db --for remote-in-sync --timeout 20s && echo synced-$?", "synced-0", siteWait)
	d.types(lyon, "hanode site switchover db --to paris --yes")
	d.servesAll(d.dbActive())
}
