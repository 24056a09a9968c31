package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/server"
)

// askSets bounds the wait for another node's totals, or for one page of files.
const askSets = 10 * time.Second

// divergentAnywhere lists what was set aside on all nodes, or has the node that holds a set carry an order out.
func (b *Handlers) divergentAnywhere(ctx context.Context, r *api.VolumeRequest, d *status.Data, p api.Progress) (*api.VolumeAnswer, error) {
	if r.Action == api.VolumeDivergent && r.Page == nil {
		return api.CollectSets(ctx, *r, api.MaxLine, func(ctx context.Context, q api.VolumeRequest) (*api.VolumeAnswer, error) {
			return b.divergentAnywhere(ctx, &q, d, p)
		})
	}
	keepers := b.keepersOf(d)
	if r.Page != nil && r.Page.Cursor != 0 {
		return b.nextPage(ctx, *r, keepers, p)
	}
	out := newAnswer(r, d)
	volume := cmp.Or(r.Volume, d.Spec.Volumes[0].Name)
	name := r.Service + "/" + volume
	answers, errs := b.askKeepers(ctx, keepers, api.VolumeRequest{Order: r.Order, Action: api.VolumeDivergent, Service: r.Service, Volume: r.Volume, Page: &api.SetPage{}})
	for i, k := range keepers {
		if errs[i] != nil {
			out.Text = append(out.Text, fmt.Sprintf("the divergent sets on %s are unknown: %v", k.node, errs[i]))
			out.UnknownNodes = append(out.UnknownNodes, k.node)
			continue
		}
		out.Sets = append(out.Sets, answers[i].Sets...)
	}
	if r.Action == api.VolumeDivergent {
		switch {
		case len(out.Sets) > 0:
			out.Next = afterList(&d.Spec, volume, &out.Sets[0])
			for i, s := range out.Sets {
				if len(s.Volumes) == 0 || slices.Equal(s.Volumes, []string{volume}) {
					continue
				}
				out.Text = append(out.Text, fmt.Sprintf("set %s on %s contains writes to %s", s.Set, s.Node, volumeList(r.Service, s.Volumes)))
				if i == 0 {
					out.Next = nextForVolumes(&d.Spec, s.Volumes, s.Set)
				}
			}
		case len(out.Text) == 0:
			out.Text = append(out.Text, "there are no divergent sets on any replica of "+r.Service)
		}
		return out, nil
	}
	for _, s := range out.Sets {
		if s.Set == r.Set {
			if !slices.Contains(d.Spec.Nodes, s.Node) {
				return nil, commit.Refused("set "+r.Set+" is stored at another site", "only list and merge work across sites", "run the command on "+s.Node)
			}
			q := *r
			q.Node = s.Node
			return b.Volume(ctx, q, p)
		}
	}
	if len(out.UnknownNodes) > 0 {
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("set %q of %s was not found on any reachable node", r.Set, r.Service), Why: strings.Join(out.Text, "; "),
			Do: "run the command on the node that has the set, or try again when that node is reachable"}
	}
	return nil, &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("there is no set %q of %s", r.Set, r.Service), Do: "hanode volume divergent list " + name}
}

// nextPage forwards the request for a further page to the node that has the set.
func (b *Handlers) nextPage(ctx context.Context, r api.VolumeRequest, keepers []keeper, p api.Progress) (*api.VolumeAnswer, error) {
	at := slices.IndexFunc(keepers, func(k keeper) bool { return k.node == r.Page.Node })
	switch {
	case at < 0:
		return nil, api.Errorf(api.CodeNotFound, "%q has no replica of %s", r.Page.Node, r.Service)
	case r.Action != api.VolumeDivergent: // a comparison takes as long as its files are large
		r.Node = r.Page.Node
		return b.Volume(ctx, r, p)
	}
	answers, errs := b.askKeepers(ctx, keepers[at:at+1], r)
	if errs[0] != nil {
		return nil, api.Errorf(api.CodeFailed, "cannot read the files of set %s on %s: %v", r.Set, r.Page.Node, errs[0])
	}
	return answers[0], nil
}

// divergentHere is about what was set aside from this node's copy.
func (b *Handlers) divergentHere(ctx context.Context, r *api.VolumeRequest, d *status.Data, s local.Service, out *api.VolumeAnswer) error {
	if r.Action == api.VolumeDiff && r.Page == nil {
		all, err := api.CollectSets(ctx, *r, api.MaxLine, func(ctx context.Context, q api.VolumeRequest) (*api.VolumeAnswer, error) {
			page := *out
			return &page, b.divergentHere(ctx, &q, d, s, &page)
		})
		if err == nil {
			*out = *all
		}
		return err
	}
	volume := cmp.Or(r.Volume, d.Spec.Volumes[0].Name)
	name := r.Service + "/" + volume
	set := fmt.Sprintf("set %s on %s", r.Set, d.Self)
	file := r.File
	ask := func(what string, v any) error {
		args, err := json.Marshal(map[string]any{"set": r.Set, "file": file, "to": r.Dir, "cursor": cmp.Or(r.Page, &api.SetPage{}).Cursor})
		if err != nil {
			return err
		}
		got, err := s.Copies().Order(ctx, server.Order{What: what, Volume: r.Volume, Args: args})
		if err != nil {
			return api.Errorf(api.CodeFailed, "%v", err)
		}
		return json.Unmarshal(got, v)
	}
	have, err := summaryOf(r, d)
	if err != nil {
		return err
	}
	restore := fmt.Sprintf("hanode volume divergent restore %s %s FILE --to DIR", name, r.Set)
	switch r.Action {
	case api.VolumeDiff:
		var page resync.DiffPage
		if err := ask(r.Action, &page); err != nil {
			return err
		}
		one := setOf(have, d.Self)
		one.NextCursor = page.Next
		for _, c := range page.Files {
			f := fileOf(&c.AsideFile)
			f.Now, f.FirstDifference = c.Now, c.First
			one.Files = append(one.Files, f)
		}
		if isImage(&d.Spec, volume) {
			restore = cmp.Or(imageCommand(&d.Spec, volume, &one), restore)
		}
		out.Sets, out.Next = append(out.Sets, one), append(out.Next, restore)
		return nil
	case api.VolumeRestore:
		if r.Dir == "" {
			return api.Errorf(api.CodeUsage, "restore requires --to DIR, an existing directory on %s outside the volume, or the path of a new file: %s", d.Self, restore)
		}
		if totals := setOf(have, d.Self); omitsImages(&d.Spec, &totals) {
			return &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("cannot restore %s from %s", r.File, set),
				Why: "the set does not contain the image; " + setCommand("diff", r.Service, volume, r.Set) + " shows why",
				Do:  "there is nothing to restore, so run " + setCommand("discard", r.Service, volume, r.Set)}
		}
		if inDataDirectory(b.Cluster.Snapshot().State().Compiled(), b.Self, r.Dir) {
			return commit.Refused("cannot restore into "+r.Dir, "only hanode may write to a backing directory or an archive", "choose another directory")
		}
		if file, err = have.Qualify(r.Volume, r.File); err != nil {
			return err
		}
		if r.Plan {
			out.Text = append(out.Text, fmt.Sprintf("%s from %s will be written to %s on that node", r.File, set, r.Dir))
			return nil
		}
		var done resync.Restored
		if err := b.ordered(ctx, r, fmt.Sprintf("%s from %s is restored to %s on that node", r.File, set, r.Dir), out, func() error { return ask(r.Action, &done) }); err != nil {
			return err
		}
		out.Text = append(out.Text, fmt.Sprintf("%s from %s was written to %s on that node", r.File, set, done.To))
		out.Next = append(out.Next, "review it, copy what you need into the volume on the active node, then run "+setCommand("discard", r.Service, cmp.Or(done.Volume, volume), r.Set))
	case api.VolumeDiscard:
		what := fmt.Sprintf("%s, with %s and %s,", set, api.Counted(int64(have.Operations), "operation"), api.Counted(int64(have.FileCount), "file"))
		others, rest := have.VolumesExcept(r.Volume), ""
		switch {
		case r.Volume == "" && len(others) > 1:
			what += " which contains writes to " + volumeList(r.Service, others) + ","
		case r.Volume == "" || len(others) == 0:
		case !slices.Contains(have.Volumes, r.Volume):
			return &api.Error{Code: api.CodeNotFound, What: set + " contains no writes to " + name, Why: "it contains writes to " + volumeList(r.Service, others),
				Do: fmt.Sprintf("review them with hanode volume divergent diff %s %s. To delete the whole set, specify %[1]s without a volume", r.Service, r.Set)}
		default:
			what, rest = "the part of "+set+" that belongs to "+name, "; the set keeps its writes to "+volumeList(r.Service, others)
			out.Next = nextForVolumes(&d.Spec, others, r.Set)
		}
		if r.Plan {
			out.Text = append(out.Text, what+" will be permanently deleted"+rest, "its operations are labeled: "+setOf(have, d.Self).Label)
			return nil
		}
		if err := b.ordered(ctx, r, what+" is permanently deleted", out, func() error { return ask(r.Action, new(any)) }); err != nil {
			return err
		}
		s.Copies().Refresh(ctx) // status is not to name it any more
		out.Text = append(out.Text, what+" was permanently deleted"+rest)
		out.Next = append(out.Next, "hanode volume divergent list "+name)
	}
	return nil
}

// setOf returns the totals of a set, with the cursor of its first file.
func setOf(s *resync.Summary, node string) api.AsideSet {
	lost := s.Lost
	return api.AsideSet{Set: s.Name, Node: node, Made: api.At(s.Made), Why: s.Why, From: status.PositionOf(s.From), To: status.PositionOf(s.To), Operations: int64(s.Operations), RecordsBytes: s.Records, KeptBytes: s.Kept,
		Omitted: s.Omitted, Volumes: s.Volumes, FileCount: s.FileCount, NextCursor: s.First, LostOperations: &lost, Label: status.DivergentLabel(s.Excludes).String()}
}

func fileOf(f *resync.AsideFile) api.AsideFile {
	return api.AsideFile{Volume: f.Volume, ID: fmt.Sprintf("%x", uint64(f.ID)), Paths: f.Paths, Kind: f.Kind, Mode: fmt.Sprintf("%04o", f.Mode), UID: f.UID, GID: f.GID, SizeBytes: f.Size,
		Modified: api.At(replication.Clock(f.Mtime)), Target: f.Target, Operations: f.Operations, Kept: f.Kept, Omitted: f.Omitted}
}
