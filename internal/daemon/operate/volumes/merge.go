package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/merge"
	"github.com/hanode/hanode/replication/merge/bring"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/tree"
)

const (
	askPiece     = time.Minute // how long a piece of a set may take
	mergeListed  = 1000        // changes that an answer lists
	mergePathSum = 64 << 10    // bytes of their paths
)

// mergeSet brings a set back into a volume. The active does that, wherever the set lies.
func (b *Handlers) mergeSet(ctx context.Context, r *api.VolumeRequest, d *status.Data, p api.Progress) (*api.VolumeAnswer, error) {
	if err := b.Commits.HeldHere("volume divergent merge", r.Service); err != nil {
		return nil, err
	}
	what := fmt.Sprintf("merge of set %s into %s refused", r.Set, r.Service)
	volume := cmp.Or(r.Volume, d.Spec.Volumes[0].Name)
	switch s := b.Local.Service(r.Service); {
	case r.Volume == "" && len(d.Spec.Volumes) > 1:
		return nil, api.Errorf(api.CodeUsage, "%s has several volumes, which are merged separately; specify one, for example %s/%s", r.Service, r.Service, d.Spec.Volumes[0].Name)
	case isImage(&d.Spec, volume):
		return nil, commit.Refused(what, "the volume has the image layout, so the set contains disk blocks instead of file operations",
			imageRemedy(&d.Spec, volume, b.totalsOf(ctx, r, d)))
	case d.Active != "" && d.Active != d.Self && r.Via == "":
		return b.orderOn(ctx, d.Active, *r, p)
	case d.Active != d.Self || s == nil || !s.IsActive():
		return nil, commit.Refused(what, r.Service+" is not active on this node, and only the active node can write to its volume", "run the command again on the node that hanode status shows as active")
	}
	backing, err := tree.Writable(d.Spec.Volumes[0].Backing)
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%s: %v", what, err)
	}
	defer backing.Close()
	sets := filepath.Join(backing.Name(), filepath.Base(asideDir(d)))
	lock, err := lockDir(sets)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, commit.Refused(what, "another merge into "+r.Service+" is in progress", "run the command again when it has finished")
	} else if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%s: %v", what, err)
	}
	defer lock.Close()
	cache := filepath.Join(sets, ".fetched")
	fetch, err := b.findSet(ctx, r, d, cache)
	if err != nil {
		return nil, err
	}
	out := newAnswer(r, d)
	switch err = b.mergeHere(ctx, r, d, fetch, out); {
	case errors.As(err, new(bring.ChoiceError)):
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	case errors.Is(err, bring.ErrRewind):
		return nil, commit.Refused(what, bring.ErrRewind.Error(), restoreInstead)
	case errors.Is(err, bring.ErrNoData):
		return nil, commit.Refused(what, bring.ErrNoData.Error(), restoreInstead)
	case errors.As(err, new(*api.Error)):
		return nil, err
	case err != nil:
		return nil, &api.Error{Code: api.CodeFailed, What: "the merge of set " + r.Set + " did not complete", Why: err.Error(),
			Do: "fix the cause and run the command again; the merge resumes where it stopped"}
	case !r.Plan:
		err = os.RemoveAll(cache)
	}
	return out, err
}

// lockDir makes a directory if need be, and keeps others from locking it until Close.
func lockDir(dir string) (*os.File, error) {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// findSet looks for the node that has a set, at any site.
func (b *Handlers) findSet(ctx context.Context, r *api.VolumeRequest, d *status.Data, cache string) (bring.Fetch, error) {
	q := api.VolumeRequest{Order: r.Order, Action: api.VolumeRead, Service: r.Service, Set: r.Set, File: resync.ListingPart}
	keepers := slices.DeleteFunc(b.keepersOf(d), func(k keeper) bool { return r.Node != "" && r.Node != k.node })
	_, errs := b.askKeepers(ctx, keepers, q)
	at := slices.Index(errs, nil)
	if at < 0 {
		var why []string
		for i, err := range errs {
			why = append(why, fmt.Sprintf("%s: %v", keepers[i].node, err))
		}
		return nil, &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("there is no set %q of %s", r.Set, r.Service), Why: strings.Join(why, "; "),
			Do: "hanode volume divergent list " + r.Service}
	}
	if keepers[at].node == d.Self {
		return func(part string) (string, error) { return resync.PartPath(asideDir(d), r.Set, part) }, nil
	}
	return bring.FetchInto(cache, r.Set, func(part string, from int64) ([]byte, int64, int64, error) {
		ctx, cancel := context.WithTimeout(ctx, askPiece)
		defer cancel()
		q.File, q.From = part, from
		a, err := b.askKeeper(ctx, keepers[at], q)
		if err != nil || a.Piece == nil {
			return nil, 0, 0, fmt.Errorf("cannot fetch the set from %s: %v", keepers[at].node, err)
		}
		return a.Piece.Data, a.Piece.At, a.Piece.Size, nil
	}), nil
}

func (b *Handlers) mergeHere(ctx context.Context, r *api.VolumeRequest, d *status.Data, fetch bring.Fetch, out *api.VolumeAnswer) (err error) {
	number := max(0, slices.IndexFunc(d.Spec.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == r.Volume }))
	name, choices := r.Service+"/"+d.Spec.Volumes[number].Name, cmp.Or(r.Merge, &api.MergeChoices{})
	opt := bring.Options{Plan: r.Plan, Choices: merge.Choices{Policy: merge.Verdict(choices.Policy), Databases: choices.Databases, ByPath: map[string]merge.Verdict{}}}
	for path, v := range choices.Files {
		opt.Choices.ByPath[strings.TrimPrefix(filepath.Clean(path), d.Spec.Volumes[number].Path+"/")] = merge.Verdict(v)
	}
	if opt.Set, err = bring.OpenSetOf(fetch, d.Spec.Volumes[number].Name); err != nil {
		return err
	}
	defer opt.Set.Close()
	if err := b.findFork(d, opt.Set); err != nil {
		return err
	}
	if opt.Root, err = bring.OpenMount(d.Spec.Volumes[number].Path); err != nil {
		return err
	}
	defer unix.Close(opt.Root)
	do := func() error {
		res, err := bring.Merge(ctx, opt)
		if err == nil {
			tellMerge(out, &res, &opt, name, choices.ListAll)
			tellOtherVolumes(out, &d.Spec, d.Spec.Volumes[number].Name, &opt.Set.Set)
		}
		return err
	}
	if r.Plan {
		return do()
	}
	return b.ordered(ctx, r, fmt.Sprintf("set %s is merged into %s", r.Set, name), out, do)
}

// findFork tells a set where this copy's history parted from it. A set that does not know the time
// of that gets the time of the grant with which our side began.
func (b *Handlers) findFork(d *status.Data, set *bring.Set) error {
	backing := d.Spec.Volumes[0].Backing
	data, err := b.DataID(backing)
	if err != nil {
		return err
	}
	st, err := journal.LoadState(disk.OS{}, backing, data)
	if err != nil {
		return err
	}
	if turn, found := set.Fork(st.History); found && set.Theirs.Quiet == 0 {
		for _, x := range b.Cluster.Snapshot().State().Decisions {
			if x.Service == d.Spec.Name && x.EpochTo == turn.Epoch && x.EpochFrom < x.EpochTo {
				set.Theirs.Quiet = time.UnixMilli(x.At).Add(-clocksApart).UnixNano()
				break
			}
		}
	}
	return nil
}

// clocksApart is how far the clock of the active may be behind that of the leader.
const clocksApart = time.Second

// tellMerge puts the result of a merge into words.
func tellMerge(out *api.VolumeAnswer, res *bring.Result, opt *bring.Options, volume string, listAll bool) {
	say := func(format string, args ...any) { out.Text = append(out.Text, fmt.Sprintf(format, args...)) }
	words := volume + " " + opt.Set.Name
	count, databases := map[merge.Verdict]int{}, 0
	for _, c := range res.Changes {
		if count[c.Verdict]++; c.Database {
			databases++
		}
	}
	out.Merged = listChanges(res, listAll)
	out.Merged.Open = count[merge.Open]
	switch {
	case res.Before:
		say("nothing to do: set %s was already merged into %s", opt.Set.Name, volume)
	case res.Unfinished > 0 && opt.Plan:
		say("an interrupted merge of this set is completed first (%s); the rest is then merged with the options of this command", api.Counted(int64(res.Unfinished), "step"))
	default:
		say("%s: %d merged, %d resolved by your options, %d already present, %d unresolved", api.Counted(int64(len(res.Changes)+res.Settled), "change"), count[merge.Clean],
			count[merge.KeepOurs]+count[merge.TakeTheirs]+count[merge.KeepBoth], count[merge.Same]+res.Settled, count[merge.Open])
	}
	warn := func(text string) { out.Merged.Warnings = append(out.Merged.Warnings, text) }
	if t := opt.Set.Theirs; t.Partial {
		warn("The set does not reach back to the point where the replicas diverged. Every file that exists on both sides counts as a collision, and earlier changes are not included.")
	} else if t.Quiet == 0 {
		warn("It is not known when the replicas diverged. Every file that exists on both sides counts as a collision.")
	}
	if databases > 0 {
		warn(fmt.Sprintf("Database files appear in %s. A database is corrupted if its files are mixed from both sides or changed while it is running. "+
			"These files are skipped unless you name them or pass --databases.", api.Counted(int64(databases), "change")))
	}
	if count[merge.TakeTheirs] > 0 && opt.Plan {
		warn("The service keeps running during a merge. Do not take their version of a file that a program keeps open, such as the disk of a virtual machine or an iSCSI LUN.")
	}
	switch {
	case count[merge.Open] > 0:
		out.Next = append(out.Next, "hanode volume divergent merge "+words+" --policy newer|ours|theirs|both", "or for one file: --ours FILE, --theirs FILE, --both FILE")
	case !opt.Plan:
		service, name, _ := strings.Cut(volume, "/")
		out.Next = append(out.Next, api.OpVolume.Command(api.VolumeRequest{Action: api.VolumeDiscard, Service: service, Volume: name, Set: opt.Set.Name}).String())
	}
}

// tellOtherVolumes names the volumes of a set that a merge has left alone.
func tellOtherVolumes(out *api.VolumeAnswer, sv *cluster.ServiceSpec, merged string, set *resync.Set) {
	var others []string
	for i := range set.Files {
		if name := set.Files[i].Volume; name != merged && !slices.Contains(others, name) {
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		out.Text = append(out.Text, "the set also contains writes to "+volumeList(sv.Name, others)+", which this command does not merge")
		out.Next = append(nextForVolumes(sv, others, set.Name), out.Next...)
	}
}

// listChanges lists the changes, those that need a person first. Unless all is set, it lists only the first ones.
func listChanges(res *bring.Result, all bool) *api.Merged {
	rank := func(c *merge.Change) int {
		return slices.Index([]bool{c.Verdict == merge.Open, c.Collision != "", true}, true)
	}
	version := func(v merge.Version) api.FileVersion {
		out := api.FileVersion{Gone: v.Gone, SizeBytes: v.Size, SizeUnknown: v.SizeUnknown}
		if v.Time != 0 {
			out.Changed = api.At(replication.Clock(v.Time))
		}
		return out
	}
	slices.SortStableFunc(res.Changes, func(x, y *merge.Change) int { return rank(x) - rank(y) })
	out, room := &api.Merged{}, mergePathSum
	for _, c := range res.Changes {
		paths := c.Paths[:min(len(c.Paths), 16)]
		if room -= len(strings.Join(paths, "")); !all && (room < 0 || len(out.Changes) == mergeListed) {
			break
		}
		out.Changes = append(out.Changes, api.MergedChange{Paths: paths, Did: c.Did, Operations: c.Operations, Collision: c.Collision,
			Database: c.Database, Verdict: string(c.Verdict), Ours: version(c.Ours), Theirs: version(c.Theirs)})
	}
	out.More = len(res.Changes) - len(out.Changes)
	for _, path := range res.Beside {
		if room -= len(path); all || room >= 0 {
			out.Beside = append(out.Beside, path)
		}
	}
	return out
}

// restoreInstead is the remedy for a set that can never be merged.
const restoreInstead = "recover any files that you need with hanode volume divergent restore, then discard the set"
