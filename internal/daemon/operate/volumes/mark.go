package volumes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/server"
)

const (
	// markWait limits the wait for the bookmark's record, and then the wait for the archives.
	markWait = 30 * time.Second
	// firstArchiveWait replaces markWait while an archive is recording and none has the bookmark.
	firstArchiveWait = 2 * time.Minute
	markPoll         = 100 * time.Millisecond
)

// RewindMark sets a bookmark. The active node writes it, and the node that was asked waits for the archives.
func (b *Handlers) RewindMark(ctx context.Context, r api.MarkRequest) (*api.RestorePoint, error) {
	sv, err := b.Points.ArchivedService(r.Service)
	if err != nil {
		return nil, err
	}
	if err := delta.CheckBookmark(r.Name); err != nil {
		return nil, api.Errorf(api.CodeUsage, "%w", err)
	}
	if strings.HasPrefix(r.Name, "before-rewind-") {
		return nil, api.Errorf(api.CodeUsage, "names that start with before-rewind- are reserved for hanode rewind to; choose another name")
	}
	if err := b.Commits.HeldHere("a bookmark", r.Service); err != nil {
		return nil, err
	}
	if r.Via == "" {
		if list, err := b.Points.Archives(ctx, r.Service); err == nil {
			if err := refuseUnrecordedMark(list); err != nil {
				return nil, err
			}
		}
	}
	var point *api.RestorePoint
	switch t, s := b.Cluster.Snapshot().Tenant(r.Service), b.Local.Service(r.Service); {
	case t.Holder != nil && !t.Here && r.Via == "" && !t.Stopped:
		c := b.Peers.Forward(t.Holder)
		defer c.Close()
		point, err = api.OpRewindMark.Get(ctx, c, r)
	case s == nil || s.Copies() == nil || !s.Copies().Leads():
		return nil, api.Refusal("cannot set a bookmark of "+r.Service, "the service is not running, or is being moved", "try again when it is active, or note the time instead")
	case r.Plan:
		return &api.RestorePoint{Node: b.Self, Bookmark: r.Name}, nil
	default:
		point, err = b.mark(ctx, s, r)
	}
	if err == nil && !r.Plan && r.Via == "" {
		point.NotRecording, err = b.awaitMark(ctx, sv, point)
	}
	return point, err
}

// awaitMark waits until the archives list a bookmark, and returns the nodes that do not. It fails if none does.
// A bookmark usually precedes heavy writing, which could overwrite its journal record before a recorder has read it.
func (b *Handlers) awaitMark(ctx context.Context, sv *cluster.ServiceSpec, mark *api.RestorePoint) ([]string, error) {
	start := time.Now()
	if at := mark.Position; sv.ArchivesOn(b.Self) && b.Points.ArchiveSummary(sv.Name).State == api.ArchiveRecording {
		ctx, cancel := context.WithTimeout(ctx, markWait)
		defer cancel()
		// This wakes the local recorder. The list shows whether it has succeeded.
		b.Points.Recorder(sv.Name).WaitFor(ctx, cluster.Position{Epoch: cluster.Epoch(at.Epoch), Gen: cluster.Generation(at.Generation), Seq: at.Sequence})
	}
	for {
		list, err := b.Points.Archives(ctx, sv.Name)
		if err != nil {
			return nil, err
		}
		var missing, states []string
		expected := false
		for _, a := range list.Nodes {
			switch {
			case slices.ContainsFunc(a.Bookmarks, func(p api.RestorePoint) bool { return p.Position == mark.Position }):
				continue
			case a.State != api.ArchiveRecording:
				states = append(states, strings.TrimSuffix(fmt.Sprintf("the state on %s is %s: %s", a.Node, a.State, a.Why), ": "))
			case len(a.Ranges) > 0 && a.Ranges[len(a.Ranges)-1].From.After(mark.Time.Time):
				states = append(states, a.Node+" was not recording when the bookmark was set")
			default:
				states, expected = append(states, "the recorder on "+a.Node+" has not reached it yet"), true
			}
			missing = append(missing, a.Node)
		}
		switch recorded, waited := len(missing) < len(list.Nodes), time.Since(start); {
		case recorded && (!expected || waited >= markWait):
			return missing, nil
		case waited >= firstArchiveWait || !expected && waited >= markWait:
			return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("no archive of %s has confirmed the bookmark %s", sv.Name, mark.Bookmark),
				Why: strings.Join(states, "; "), Do: "wait until hanode rewind list " + sv.Name + " shows a range that reaches the present, and repeat the command"}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(markPoll):
		}
	}
}

// refuseUnrecordedMark refuses a bookmark while an archive is paused and none is recording. A script would continue without a restore point.
func refuseUnrecordedMark(list *api.Archives) error {
	var paused []string
	for _, a := range list.Nodes {
		switch a.State {
		case api.ArchiveRecording:
			return nil
		case api.ArchivePaused:
			paused = append(paused, "the archive on "+a.Node+" is paused: "+a.Why)
		}
	}
	if len(paused) == 0 {
		return nil
	}
	return api.Refusal("cannot set a bookmark of "+list.Service+", because no node is recording", strings.Join(paused, "; "), "fix the cause, and wait until hanode rewind list "+list.Service+" shows recording")
}

func (b *Handlers) mark(ctx context.Context, s local.Service, r api.MarkRequest) (*api.RestorePoint, error) {
	var found server.Bookmarked
	marked, err := s.AroundMark(ctx, r.Name, func() error {
		ctx, cancel := context.WithTimeout(ctx, markWait)
		defer cancel()
		name, _ := json.Marshal(r.Name) // a string cannot fail
		result, err := s.Copies().Order(ctx, server.Order{What: server.OrderBookmark, Args: name})
		if err != nil {
			return err
		}
		return json.Unmarshal(result, &found)
	})
	point := b.Points.PointOf(found)
	if marked {
		b.Log.Info("set a bookmark", "service", r.Service, "name", r.Name, "position", point.When, "by", r.Who, "reason", r.Reason)
	}
	switch {
	case err == nil:
		return &point, nil
	case marked:
		return nil, &api.Error{Code: api.CodeFailed, What: fmt.Sprintf("the bookmark %s was set at position %s, but a hook failed afterwards", r.Name, point.When), Why: err.Error(),
			Do: "check that " + r.Service + " has resumed whatever the before-mark hooks suspended"}
	}
	return nil, &api.Error{Code: api.CodeFailed, What: "the bookmark " + r.Name + " was not set", Why: err.Error(), Do: "fix the cause, and repeat the command"}
}
