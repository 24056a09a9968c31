package collect

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/verify"
	"github.com/hanode/hanode/netid/name"
	"github.com/hanode/hanode/replication/image"
)

func (c *collection) deployment(ctx context.Context, s Service) verify.Deployment {
	sv := s.Spec
	if len(sv.Processes) > 0 {
		c.dependsOn(sv, systemInputs...)
	}
	for _, d := range sv.FileSystems() {
		c.dependsOn(sv, d.Device)
	}
	for _, v := range sv.Verifies {
		if s.AllBlocks && v.RunsOn(s.Active) {
			c.dependsOn(sv, v.Exec...)
		}
	}
	d := verify.Deployment{Problems: c.validate(ctx, sv)}
	enforce, err := c.optional("/sys/fs/selinux/enforce")
	d.Enforcing = verify.Of(enforce == "1", err)
	env := c.Env
	if c.BeforeMove {
		env.File = nil
	}
	d.Setup = verify.Known(spec.Gather(&cluster.Spec{Services: []cluster.ServiceSpec{*sv}}, env))
	for i := range sv.Processes {
		d.Programs = append(d.Programs, c.program(ctx, sv, &sv.Processes[i]))
	}
	for i, v := range sv.Volumes {
		one := verify.Volume{Name: v.Name, FS: verify.Of(c.fileSystem(v.Backing)), Mode: verify.Of(modeOf(v.Backing)), WriteRate: verify.Fact[int64]{Why: "the volume server has not reported its write rate"}}
		if i < len(s.WriteRates) {
			one.WriteRate = verify.Known(s.WriteRates[i])
		}
		if one.Unlisted.Why = one.FS.Why; one.FS.Known && !c.BeforeMove {
			one.Unlisted = verify.Of(c.unlisted(one.FS.Value))
		}
		one.Label = verify.Of(c.labelOf(v.Path))
		if v.Image() {
			one.ImageBytes = verify.Of(image.Allocated(v.Backing + "/tree"))
		}
		if s.Active && !c.BeforeMove {
			one.Links = verify.Of(c.linksOut(v))
		}
		d.Volumes = append(d.Volumes, one)
	}
	if c.BeforeMove {
		return d
	}
	d.Denials = c.denials(sv)
	d.VIPDevices, d.HeldVIPs = c.vips(sv)
	d.StaticVIPs, d.CronJobs, d.ExposedKeys = verify.Of(c.staticVIPs(sv)), verify.Of(c.cronJobs(sv)), verify.Of(exposedKeys(sv))
	d.Approvers = verify.Known(slices.DeleteFunc(slices.Clone(sv.Approvers), func(user string) bool {
		if cluster.IsEmailUser(user) {
			return true
		}
		_, _, err := c.Env.LookupUser(user)
		return err == nil
	}))
	d.Problems[verify.DNSUpdates] = verify.Known(dnsUpdates(ctx, sv))
	return d
}

// validate runs the validation of apply once for each aspect, each time with only the part of the environment that it concerns.
func (c *collection) validate(ctx context.Context, sv *cluster.ServiceSpec) map[verify.Aspect]verify.Fact[[]spec.Problem] {
	full := c.Env
	full.Interfaces, full.File = c.addresses, nil
	full.Executable = func(path, user string) error {
		if c.volumeOf(path) != nil {
			return nil // it is replicated
		}
		return c.Env.Executable(path, user)
	}
	needed := *sv
	needed.Alerts = nil // a start does not depend on them
	out := map[verify.Aspect]verify.Fact[[]spec.Problem]{}
	run := func(env spec.NodeEnv) []spec.Problem {
		env.Name = full.Name
		return spec.Validate(&cluster.Spec{Services: []cluster.ServiceSpec{needed}}, env)
	}
	var seen []spec.Problem
	unseen := func(found []spec.Problem) verify.Fact[[]spec.Problem] {
		found = slices.DeleteFunc(found, func(p spec.Problem) bool { return slices.Contains(seen, p) })
		seen = append(seen, found...)
		return verify.Known(found)
	}
	out[verify.Programs] = unseen(run(spec.NodeEnv{Executable: full.Executable}))
	out[verify.Accounts] = unseen(run(spec.NodeEnv{LookupUser: full.LookupUser, LookupGroup: full.LookupGroup}))
	out[verify.Directories] = unseen(run(spec.NodeEnv{Directory: full.Directory}))
	out[verify.Units] = unseen(run(spec.NodeEnv{Unit: full.Unit}))
	out[verify.Subnets] = unseen(run(spec.NodeEnv{Interfaces: full.Interfaces}))
	if !c.BeforeMove {
		out[verify.UnitFencing] = unseen(run(spec.NodeEnv{Unit: full.Unit, Startable: full.Startable}))
		out[verify.Regions] = unseen(run(spec.NodeEnv{Regions: full.Regions}))
		out[verify.Disks] = unseen(run(spec.NodeEnv{Disk: full.Disk}))
		out[verify.Agents] = unseen(run(spec.NodeEnv{Agent: full.Agent}))
		full.Startable, full.Disk, full.Agent = nil, nil, nil
		out[verify.Others] = unseen(spec.Validate(&cluster.Spec{Services: []cluster.ServiceSpec{*sv}, Alerts: c.Spec.Alerts}, full))
	}
	inspected := once(c, "inspect", func() map[verify.Aspect][]spec.Problem {
		var all []cluster.ServiceSpec
		for _, s := range c.Services {
			all = append(all, *s.Spec)
		}
		return c.Inspect(ctx, all, c.BeforeMove)
	})
	for aspect, found := range inspected {
		out[aspect] = verify.Known(slices.DeleteFunc(slices.Clone(found), func(p spec.Problem) bool { return p.Service != sv.Name }))
	}
	return out
}

// dnsUpdates sends the same update as apply, which changes no record.
func dnsUpdates(ctx context.Context, sv *cluster.ServiceSpec) (out []spec.Problem) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for _, d := range sv.DNS {
		r := name.Record{DNSSpec: d, Addresses: cluster.AddressesOf(slices.Concat(sv.VIPs, sv.FarVIPs))}
		if p := name.AsProblem(r.Check(ctx)); p != nil {
			out = append(out, spec.Problem{Where: "dns " + strconv.Quote(d.Name), What: p.What, Remedy: p.Remedy})
		}
	}
	return out
}

// volumeOf returns the volume, of any service, in which a path lies, or nil. A shared disk
// counts as a volume without a backing directory: only the active node can see its files.
func (c *collection) volumeOf(path string) *cluster.VolumeSpec {
	for _, sv := range c.Spec.Services {
		for i, v := range sv.Volumes {
			if verify.Within(v.Path, path) && slices.Contains(sv.Nodes, c.Env.Name) {
				return &sv.Volumes[i]
			}
		}
		for _, d := range sv.Disks {
			if verify.Within(d.Path, path) && slices.Contains(sv.Nodes, c.Env.Name) {
				return &cluster.VolumeSpec{Path: d.Path}
			}
		}
	}
	return nil
}

// stored returns where this node keeps a path. In a volume, that is the backing directory, unless the files are in an image.
func (c *collection) stored(path string) string {
	if v := c.volumeOf(path); v != nil && v.Backing != "" && !v.Image() {
		return v.Backing + "/tree" + strings.TrimPrefix(path, v.Path)
	}
	return path
}

// resolve follows the symbolic links of a path as the service would see them, without entering a
// mounted volume. The path need not exist.
func (c *collection) resolve(path string) string {
	done, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(done, rest[0])
		rest = rest[1:]
		target, err := os.Readlink(c.stored(next))
		if err != nil || links == 40 {
			done = next
			continue
		}
		if links++; filepath.IsAbs(target) {
			done = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return done
}

// linksOut looks for symbolic links to outside directories in the top levels of a volume, which is where applications put them.
func (c *collection) linksOut(v cluster.VolumeSpec) (found []string, _ error) {
	const mostDirectories, entriesEach, mostShown = 100, 200, 5
	queue := []string{v.Path}
	for n := 0; n < len(queue) && n < mostDirectories && len(found) < mostShown; n++ {
		entries, err := readDir(c.stored(queue[n]), entriesEach)
		if err != nil && n == 0 {
			return nil, err
		}
		for _, e := range entries {
			path := filepath.Join(queue[n], e.Name())
			if e.IsDir() {
				queue = append(queue, path)
			} else if e.Type() == fs.ModeSymlink && len(found) < mostShown {
				if target := c.resolve(path); c.volumeOf(target) == nil && isDir(target) {
					found = append(found, path+" -> "+target)
				}
			}
		}
	}
	slices.Sort(found)
	return found, nil
}

func isDir(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.IsDir()
}

func readDir(path string, most int) ([]os.DirEntry, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(most)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return entries, err
}

// unlisted reports whether nothing mounts a file system at boot.
func (c *collection) unlisted(f verify.FileSystem) (bool, error) {
	if f.Point == "/" {
		return false, nil
	}
	if f.Type == "zfs" {
		return false, errors.New("ZFS mounts its own datasets")
	}
	all, err := c.files("/etc/fstab", "/etc/systemd/system/*.mount", "/usr/lib/systemd/system/*.mount")
	for _, one := range all {
		for _, line := range one.lines {
			fields := strings.Fields(line)
			inFstab := len(fields) > 3 && filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " ")) == f.Point && !slices.Contains(strings.Split(fields[3], ","), "noauto")
			if inFstab || line == "Where="+f.Point {
				return false, nil
			}
		}
	}
	return true, err
}

func (c *collection) cronJobs(sv *cluster.ServiceSpec) (found []string, _ error) {
	if len(sv.Volumes) == 0 {
		return nil, nil
	}
	all, err := c.files("/etc/crontab", "/etc/cron.*/*", "/var/spool/cron/*", "/var/spool/cron/crontabs/*")
	for _, f := range all {
		words := strings.FieldsFunc(strings.Join(f.lines, " "), func(r rune) bool { return strings.ContainsRune(" \t\"'=;<>|&()", r) })
		if slices.ContainsFunc(words, func(word string) bool { return verify.InVolume(sv, word) }) {
			found = append(found, f.path)
		}
	}
	return found, err
}
