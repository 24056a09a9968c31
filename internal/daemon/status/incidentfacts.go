package status

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api/incident"
)

// operationsAfter returns the recent actions of operators among the events that follow the given one.
func operationsAfter(log *state.State, event uint64, now time.Time) (out []incident.Operation) {
	var specs pastSpecs
	for _, e := range log.Events {
		op := incident.Operation{ID: e.ID, At: time.UnixMilli(e.At), Text: e.Text}
		if e.ID <= event || now.Sub(op.At) > incident.OperationsWithin {
			continue
		}
		switch family, _, _ := strings.Cut(e.Kind, "-"); {
		case e.Kind == "spec":
			describeSpecChange(&op, log, e.Object)
		case e.Kind == "site-lost": // the takeover itself was earlier
			op.Services, op.Text = []string{e.Object}, "This site learned that "+e.Text
		case slices.Contains([]string{"drained", "undrained", "member-added", "member-removed"}, e.Kind):
			op.Member, op.Disruptive, op.Services = e.Object, e.Kind == "drained", servicesOn(specs.at(log, e.At), e.Object)
		case e.Kind == "recovered":
			op.Global = true
		case slices.Contains([]string{"move-requested", "rewind-requested", "avoid", "check-pause", "check-resume", "site-leaving", "site-taken"}, e.Kind),
			family == "service" && e.Kind != "service-hold", family == "volume":
			op.Services, op.Disruptive = []string{e.Object}, e.Kind == "rewind-requested"
		default:
			continue
		}
		out = append(out, op)
	}
	return out
}

// servicesOn lists the services that may run on a node.
func servicesOn(spec *cluster.Spec, node string) (names []string) {
	for i := range spec.Services {
		if s := &spec.Services[i]; len(s.Nodes) == 0 || slices.Contains(s.Nodes, node) {
			names = append(names, s.Name)
		}
	}
	return names
}

// describeSpecChange finds the services that a spec version changed, or else those that it added.
func describeSpecChange(op *incident.Operation, log *state.State, version string) {
	versions := append(slices.Clone(log.Specs), log.Spec)
	i := slices.IndexFunc(versions, func(v state.SpecVersion) bool { return fmt.Sprint(v.N) == version })
	if i < 0 {
		return
	}
	after, err := cluster.DecodeSpec(versions[i].Compiled)
	if err != nil {
		return
	}
	before := new(cluster.Spec)
	if i > 0 {
		if before, err = cluster.DecodeSpec(versions[i-1].Compiled); err != nil {
			return
		}
	}
	isRevert := i > 1 && bytes.Equal(versions[i].Compiled, versions[i-2].Compiled) // the version in between is known to be unwanted
	revertible := i > 0 && !isRevert && len(before.Services) == len(after.Services)
	var added []string
	for j := range after.Services {
		is := &after.Services[j]
		was := before.Service(is.Name)
		revertible = revertible && was != nil && len(was.Volumes) == len(is.Volumes)
		if was == nil {
			added = append(added, is.Name)
		} else if !reflect.DeepEqual(was, is) {
			op.Services, op.Disruptive = append(op.Services, is.Name), true
		}
	}
	if !op.Disruptive {
		op.Services = added
	}
	before.Services, after.Services = nil, nil
	op.Global = i > 0 && len(op.Services) == 0 && !reflect.DeepEqual(before, after)
	op.Text = versions[i].Who + " applied spec version " + version
	if revertible {
		op.RevertTo = versions[i-1].N
	}
}
