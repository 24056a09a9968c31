// Package output returns what the processes of a service have printed, from all of its nodes at this site.
//
// Each daemon keeps the latest lines of its own child processes in memory, in addition to logging them. The output of a systemd unit is
// read from the journal on request. Nothing is replicated, so the output of an unreachable node is reported as missing.
package output

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// askWithin bounds the wait for the journal. Another node gets a second more.
const askWithin = 4 * time.Second

// Collector keeps this node's output, and gathers that of the others.
type Collector struct {
	Deps
	own buffers
}

// KeepOutput stores a line. It does not wait for I/O.
func (o *Collector) KeepOutput(service, process string, text []byte) {
	o.own.add(time.Now().UnixMicro(), service, process, text)
}

// Output merges the latest lines of the service's nodes.
func (o *Collector) Output(ctx context.Context, q api.OutputQuery) (*api.Output, error) {
	sv := o.Cluster.Snapshot().State().Compiled().Service(q.Service)
	if sv == nil {
		return nil, api.NoService(q.Service)
	}
	q.Lines = cmp.Or(q.Lines, api.DefaultOutputLines)
	if err := checkQuery(q, sv); err != nil {
		return nil, err
	}
	out := &api.Output{Service: sv.Name, Nodes: sv.Nodes, Cursor: map[string]int64{}}
	if q.Node != "" {
		out.Nodes = []string{q.Node}
	}
	maps.Copy(out.Cursor, q.After) // a node that does not respond keeps its cursor
	parts := make([]*api.Output, len(out.Nodes))
	var asking sync.WaitGroup
	for i, node := range out.Nodes {
		asking.Go(func() { parts[i] = o.ofNode(ctx, node, sv, q) })
	}
	asking.Wait()
	for _, p := range parts {
		out.Lines, out.Missing = append(out.Lines, p.Lines...), append(out.Missing, p.Missing...)
		for source, cursor := range p.Cursor {
			out.Cursor[source] = max(out.Cursor[source], cursor)
		}
	}
	slices.SortStableFunc(out.Lines, func(a, b api.OutputLine) int { return a.At.Compare(b.At.Time) })
	fitResponse(out, len(q.After) > 0)
	return out, nil
}

// fitResponse drops the oldest lines until the response is well below api.MaxLine. JSON can make a line six times as long.
func fitResponse(out *api.Output, following bool) {
	left := api.MaxLine * 3 / 4
	for i, l := range slices.Backward(out.Lines) {
		encoded, _ := json.Marshal(l) // it has only strings and a time
		if left -= len(encoded) + 1; left < 0 {
			if out.Lines = out.Lines[i+1:]; following {
				out.Missing = append(out.Missing, skippedOn(l.Node))
			}
			return
		}
	}
}

func skippedOn(node string) api.MissingOutput {
	return api.MissingOutput{Node: node, Why: "some lines from " + node + " were skipped, because the service printed them too quickly"}
}

func checkQuery(q api.OutputQuery, sv *cluster.ServiceSpec) error {
	var processes []string
	for i := range sv.Processes {
		processes = append(processes, sv.Processes[i].Name)
	}
	switch {
	case q.Lines < 1 || q.Lines > api.MaxOutputLines:
		return api.Errorf(api.CodeUsage, "invalid number of lines %d: use a number from 1 to %d", q.Lines, api.MaxOutputLines)
	case q.Node != "" && !slices.Contains(sv.Nodes, q.Node):
		return &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("%.64q is not a node of %s at this site", q.Node, sv.Name), Do: "choose " + strings.Join(sv.Nodes, " or ")}
	case q.Process != "" && !slices.Contains(processes, q.Process):
		return &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("%s has no process named %.64q", sv.Name, q.Process), Do: "hanode status " + sv.Name}
	}
	return nil
}

func (o *Collector) ofNode(ctx context.Context, node string, sv *cluster.ServiceSpec, q api.OutputQuery) *api.Output {
	if node == o.Self {
		return o.local(ctx, sv, q)
	}
	missing := func(why string) *api.Output {
		return &api.Output{Missing: []api.MissingOutput{{Node: node, Why: why}}}
	}
	if !o.Peers.IsHeard(node) {
		return missing(node + " is unreachable")
	}
	c, done, err := o.Peers.WarmPeer(node)
	if err != nil {
		return missing(err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin+time.Second)
	defer cancel()
	q.Node = node
	out, err := api.OpOutput.Get(ctx, c, q)
	done(err == nil)
	if err != nil && api.AsError(err).Code == api.CodeNotFound {
		return missing(node + " may run an older version, which cannot return output. Run journalctl -u hanode there")
	}
	if err != nil {
		return missing(fmt.Sprintf("%s did not return its output (%s)", node, api.AsError(err).What))
	}
	return out
}

// local reads the sources of this node. Each has its own cursor, because the journal records a line some time after it was written.
func (o *Collector) local(ctx context.Context, sv *cluster.ServiceSpec, q api.OutputQuery) *api.Output {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	self := o.Self
	out := &api.Output{Cursor: map[string]int64{}}
	var lines []line
	skipped := false
	take := func(source string, s selection) {
		lines, out.Cursor[source], skipped = append(lines, s.lines...), max(1, s.cursor), skipped || s.skipped
	}
	take(self, o.own.after(sv.Name, q.After[self], q.Process, q.Lines))
	for i := range sv.Processes {
		p := &sv.Processes[i]
		if p.Systemd == "" || q.Process != "" && q.Process != p.Name {
			continue
		}
		source := self + "/" + p.Name
		if s, err := readJournal(ctx, p.Systemd, p.Name, q.After[source], q.Lines); err != nil {
			out.Missing = append(out.Missing, api.MissingOutput{Node: self, Why: fmt.Sprintf("%s cannot read the journal of %s: %v", self, p.Systemd, err)})
		} else {
			take(source, s)
		}
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.at, b.at) })
	newest := new(tail)
	for _, l := range lines[max(0, len(lines)-q.Lines):] {
		newest.add(l, maxPerService)
	}
	if skipped || len(newest.lines) < len(lines) && q.After[self] != 0 {
		out.Missing = append(out.Missing, skippedOn(self))
	}
	for _, l := range newest.lines {
		out.Lines = append(out.Lines, api.OutputLine{At: api.At(time.UnixMicro(l.at)), Node: self, Process: l.process, Text: l.text})
	}
	return out
}
