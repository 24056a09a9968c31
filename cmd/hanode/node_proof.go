package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/witness"
)

// added is the result of node add.
type added struct {
	Name          string           `json:"name"`
	Role          string           `json:"role"`
	Cluster       string           `json:"cluster"`
	Advertise     string           `json:"advertise"`
	Links         api.List[string] `json:"links"` // its further addresses
	Version       string           `json:"version"`
	ClockOffsetMs api.Millis       `json:"clock_offset_ms"`
	Vote          bool             `json:"vote"`
	Warnings      api.List[string] `json:"warnings"`
	Next          api.List[string] `json:"next"`
}

// proves waits until the newcomer is a member like the others: heard on every path, by every member, and with a vote if there can be one.
func (n *newcomer) proves(ctx context.Context, e *env, b api.Backend, step func(string)) error {
	step("waiting until all members can reach the new member")
	var st *api.Status
	missing := "no heartbeat has been received from it"
	err := await(ctx, func() (done bool) {
		now, err := b.Status(ctx, api.StatusQuery{})
		if err != nil {
			missing = err.Error()
			return false
		}
		st = now
		missing = n.lacks(st)
		return missing == ""
	})
	if err == nil {
		err = await(ctx, func() bool { missing = n.unheard(ctx, st); return missing == "" })
	}
	if err != nil {
		return &api.Error{Code: api.CodeTimeout, What: n.name + " joined the cluster, but is not healthy yet", Why: missing,
			Do: "open TCP and UDP port " + fmt.Sprint(n.place.Addrs[0].Port()) + " between all members and check journalctl -u " + ssh.Unit(n.place.Role) + " on that machine; then run " + n.command()}
	}
	m := st.Member(n.name)
	out := added{Name: n.name, Role: n.place.Role, Cluster: st.Cluster.Name, Advertise: m.Advertise, Version: m.Version, ClockOffsetMs: m.ClockOffsetMs, Vote: m.Vote, Warnings: n.warnings}
	for _, l := range n.place.Addrs[1:] {
		out.Links = append(out.Links, l.String())
	}
	out.Next = afterwards(st)
	return e.Print(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s is now a %s of cluster %s; TCP and UDP work in both directions (%s)\n", out.Name, out.Role, out.Cluster, n.at)
		if !out.Vote {
			e.Say("the new member has no vote at present. Votes are assigned automatically, to an odd number of at least three members that have caught up")
		}
		e.Next(out.Next...)
	})
}

// lacks says what this node does not see yet of the newcomer; "": nothing.
func (n *newcomer) lacks(st *api.Status) string {
	m := st.Member(n.name)
	switch {
	case m == nil || m.State == api.MemberSilent || m.Version == "":
		return "no heartbeat has been received from it"
	case m.State == api.MemberJoining && len(st.Members) >= 3 && st.Cluster.Votes.Total != 2: // with two votes, the next one comes with the next member
		return "it has no vote yet"
	}
	return down(m.Links, st.Node, n.name)
}

func down(links []api.Link, from, to string) string {
	for _, l := range links {
		if l.State != "up" {
			return fmt.Sprintf("%s and %s cannot reach each other via %s", from, to, l.Address)
		}
	}
	return ""
}

// unheard asks the newcomer whom it does not reach.
func (n *newcomer) unheard(ctx context.Context, st *api.Status) string {
	ask := `/usr/bin/hanode status --local --json`
	if n.witness {
		ask = witness.Program + ` status --json`
	}
	out, err := n.machine.Run(ctx, ssh.Script{Text: ask + " || :"})
	if err != nil {
		return ssh.Explain(err).Text
	}
	var said struct {
		Members  []api.Member
		Clusters []api.WitnessCluster
	}
	if err := json.Unmarshal([]byte(out[max(0, strings.IndexByte(out, '{')):]), &said); err != nil {
		return "its daemon is not responding yet"
	}
	members := said.Members
	for _, c := range said.Clusters {
		if c.ID == st.Cluster.ID {
			members = c.Members
		}
	}
	for _, m := range members {
		if m.Name == n.name {
			continue
		}
		if known := st.Member(m.Name); known == nil || known.State == api.MemberSilent {
			continue // nobody reaches that one
		}
		if m.State == api.MemberSilent {
			return m.Name + " and " + n.name + " cannot reach each other"
		}
		if missing := down(m.Links, n.name, m.Name); missing != "" {
			return missing
		}
	}
	return ""
}

// afterwards is what a person types next on the way to a protected service.
func afterwards(st *api.Status) []string {
	nodes, witnesses := 0, 0
	for _, m := range st.Members {
		if m.Role == "witness" {
			witnesses++
		} else {
			nodes++
		}
	}
	switch {
	case nodes < 2:
		return []string{"hanode node add b --ssh root@ADDRESS"}
	case witnesses == 0 && nodes == 2:
		return []string{"hanode node add w --ssh root@ADDRESS --witness"}
	case len(st.Services) == 0:
		return []string{"hanode service add NAME --vip ADDRESS/LENGTH --systemd UNIT", "hanode service add NAME --vip ADDRESS/LENGTH -- PROGRAM"}
	}
	return []string{"hanode status"}
}

// await asks again and again until it is so, or the context ends.
func await(ctx context.Context, so func() bool) error {
	t := time.NewTicker(200 * time.Millisecond)
	defer t.Stop()
	for !so() {
		select {
		case <-t.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// cargoFor is what is brought to a machine of this role: the package, or the program that runs here. One file serves as the witness, too; where a smaller one lies
// beside it, that is taken.
func cargoFor(ctx context.Context, version, role, pkg string) (*ssh.Manifest, error) {
	unit := ssh.Unit(role)
	if pkg != "" {
		return packageFor(ctx, unit, pkg)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if m := small(ctx, self, version, role); m != nil {
		return m, nil
	}
	return ssh.Read(ctx, "/proc/self/exe") // the file itself may have been replaced
}

// small finds the witness's own program beside a node's, of the same version; nil: there is none, or a node needs the large one.
func small(ctx context.Context, beside, version, role string) *ssh.Manifest {
	if role != "witness" {
		return nil
	}
	for _, name := range []string{witness.Program, "witness"} {
		if m, err := ssh.Read(ctx, filepath.Join(filepath.Dir(beside), name)); err == nil && m.Version == version {
			return m
		}
	}
	return nil
}

// packageFor finds the package of a daemon: a cluster's two lie side by side, and one is named.
func packageFor(ctx context.Context, unit, file string) (*ssh.Manifest, error) {
	m, err := ssh.Read(ctx, file)
	if err != nil || m.Name == unit || m.Kind == "program" {
		return m, err
	}
	dir, base := filepath.Split(file)
	other := filepath.Join(dir, unit+strings.TrimPrefix(base, m.Name))
	if _, err := os.Stat(other); err != nil {
		return nil, errors.Join(fmt.Errorf("%s contains the package %s, but this member needs %s", file, m.Name, unit), err)
	}
	return packageFor(ctx, unit, other)
}
