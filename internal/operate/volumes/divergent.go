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
	"github.com/hanode/hanode/internal/operate/desk"
	"github.com/hanode/hanode/internal/operate/report"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/server"
)

// askSets bounds how long one node waits for another one's listings.
const askSets = 10 * time.Second

// divergentAnywhere lists what was set aside on all nodes, or has the node that holds a set carry an order out.
func (b *Orders) divergentAnywhere(ctx context.Context, r *api.VolumeRequest, d *report.Data, p api.Progress) (*api.VolumeAnswer, error) {
	out := &api.VolumeAnswer{Action: r.Action, Service: r.Service, InSync: d.InSync, Active: d.Active, Plan: r.Plan}
	name := r.Service + "/" + cmp.Or(r.Volume, d.Spec.Volumes[0].Name)
	keepers := b.keepersOf(d)
	answers, errs := b.askKeepers(ctx, keepers, api.VolumeRequest{Order: r.Order, Action: api.VolumeDivergent, Service: r.Service, Volume: r.Volume})
	for i, k := range keepers {
		if errs[i] != nil {
			out.Text = append(out.Text, fmt.Sprintf("what was set aside on %s is not known: %v", k.node, errs[i]))
			continue
		}
		out.Sets = append(out.Sets, answers[i].Sets...)
	}
	if r.Action == api.VolumeDivergent {
		switch {
		case len(out.Sets) > 0:
			out.Next = append(out.Next, "hanode volume divergent diff "+name+" "+out.Sets[0].Set, "hanode volume divergent merge "+name+" "+out.Sets[0].Set+" --plan")
		case len(out.Text) == 0:
			out.Text = append(out.Text, "nothing was set aside from any copy of "+r.Service)
		}
		return out, nil
	}
	for _, s := range out.Sets {
		if s.Set == r.Set {
			if !slices.Contains(d.Spec.Nodes, s.Node) {
				return nil, desk.Refused("set "+r.Set+" lies at another site", "only list and merge reach across sites", "give this order on "+s.Node)
			}
			q := *r
			q.Node = s.Node
			return b.Volume(ctx, q, p)
		}
	}
	return nil, &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("there is no set %q of %s", r.Set, r.Service), Why: strings.Join(out.Text, "; "), Do: "hanode volume divergent list " + name}
}

// divergentHere is about what was set aside from this node's copy.
func (b *Orders) divergentHere(ctx context.Context, r *api.VolumeRequest, d *report.Data, s desk.Service, out *api.VolumeAnswer) error {
	name := r.Service + "/" + cmp.Or(r.Volume, d.Spec.Volumes[0].Name)
	set := fmt.Sprintf("set %s on %s", r.Set, d.Self)
	ask := func(what string, v any) error {
		args, err := json.Marshal(map[string]string{"set": r.Set, "file": r.File, "to": r.Dir})
		if err != nil {
			return err
		}
		got, err := s.Copies().Order(ctx, server.Order{What: what, Args: args})
		if err != nil {
			return api.Errorf(api.CodeFailed, "%v", err)
		}
		return json.Unmarshal(got, v)
	}
	var have []resync.Set
	if err := ask(api.VolumeDivergent, &have); err != nil {
		return err
	}
	at := slices.IndexFunc(have, func(s resync.Set) bool { return s.Name == r.Set })
	if at < 0 {
		return api.Errorf(api.CodeNotFound, "there is no %s: hanode volume divergent list %s", set, name)
	}
	restore := fmt.Sprintf("hanode volume divergent restore %s %s FILE --to DIR", name, r.Set)
	switch r.Action {
	case api.VolumeDiff:
		var files []resync.Compared
		if err := ask(r.Action, &files); err != nil {
			return err
		}
		one := setOf(&have[at], d.Self)
		one.Files = nil
		for i := range files {
			f := fileOf(&files[i].AsideFile)
			f.Now, f.FirstDifference = files[i].Now, files[i].First
			one.Files = append(one.Files, f)
		}
		out.Sets, out.Next = append(out.Sets, one), append(out.Next, restore)
		return nil
	case api.VolumeRestore:
		if r.Dir == "" {
			return api.Errorf(api.CodeUsage, "restore wants --to DIR, a directory on %s outside the volume: %s", d.Self, restore)
		}
		if r.Plan {
			out.Text = append(out.Text, fmt.Sprintf("%s of %s is written to %s there", r.File, set, r.Dir))
			return nil
		}
		var done resync.Restored
		if err := b.ordered(ctx, r, fmt.Sprintf("%s of %s is written to %s there", r.File, set, r.Dir), out, func() error { return ask(r.Action, &done) }); err != nil {
			return err
		}
		out.Text = append(out.Text, fmt.Sprintf("%s of %s was written to %s there", r.File, set, done.To))
		out.Next = append(out.Next, "look at it, copy what is wanted into the volume where it is active, and: hanode volume divergent discard "+name+" "+r.Set)
	case api.VolumeDiscard:
		what := fmt.Sprintf("%s, with %s and %s,", set, api.Counted(int64(have[at].Operations), "operation"), api.Counted(int64(len(have[at].Files)), "file"))
		if r.Plan {
			out.Text = append(out.Text, what+" is removed for good")
			return nil
		}
		if err := b.ordered(ctx, r, what+" is removed for good", out, func() error { return ask(r.Action, new(any)) }); err != nil {
			return err
		}
		s.Copies().Refresh(ctx) // status is not to name it any more
		out.Text = append(out.Text, what+" was removed for good")
		out.Next = append(out.Next, "hanode volume divergent list "+name)
	}
	return nil
}

func setOf(s *resync.Set, node string) api.AsideSet {
	out := api.AsideSet{Set: s.Name, Node: node, Made: api.At(s.Made), Why: s.Why, From: report.PositionOf(s.From), To: report.PositionOf(s.To), Operations: int64(s.Operations), RecordsBytes: s.Records, KeptBytes: s.Kept,
		Omitted: s.Omitted}
	for i := range s.Files {
		out.Files = append(out.Files, fileOf(&s.Files[i]))
	}
	return out
}

func fileOf(f *resync.AsideFile) api.AsideFile {
	return api.AsideFile{Volume: f.Volume, ID: fmt.Sprintf("%x", uint64(f.ID)), Paths: f.Paths, Kind: f.Kind, Mode: fmt.Sprintf("%04o", f.Mode), UID: f.UID, GID: f.GID, SizeBytes: f.Size,
		Modified: api.At(replication.Clock(f.Mtime)), Target: f.Target, Operations: f.Operations, Kept: f.Kept, Omitted: f.Omitted}
}
