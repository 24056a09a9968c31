package ui

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// fewInodes is under how many they are shown: people look at the bytes.
const fewInodes = 10000

// Volume is every copy of a service's data, or what an order about one came to.
func Volume(w io.Writer, a *api.VolumeAnswer, o Options) {
	for i, t := range a.Text {
		if i == 0 && a.Decision != "" {
			t += " (" + a.Decision + ")"
		}
		head := ""
		if a.Plan {
			head = "dry run: "
		}
		wrap(w, o, head, t)
	}
	if a.Plan && a.Risk != nil {
		Risk(w, *a.Risk, a.Warnings, o)
	}
	asideSets(w, a, o)
	for i := range a.Verified {
		verified(w, &a.Verified[i], o)
	}
	if len(a.Nodes) == 0 {
		return
	}
	in := "none"
	if a.InSyncUnknown {
		in = "unknown"
	} else if len(a.InSync) > 0 {
		in = strings.Join(a.InSync, ", ")
	}
	fmt.Fprintf(w, "%s  in sync: %s\n\n", clean(a.Service), clean(in))
	for _, n := range a.Nodes {
		fmt.Fprintf(w, "%s  %s  %s\n", clean(n.Node), orDash(n.Role), replicaSummary(&n))
		if n.Why != "" {
			wrap(w, o, label(""), n.Why)
		}
		if n.LagOperations > 0 || n.WaitingMs > 0 {
			fmt.Fprintf(w, "%sa replica is behind by %s (%s); writes have waited %s for it\n", label(""), count(n.LagOperations, "operation"), human.Bytes(n.LagBytes), span(n.WaitingMs.D()))
		}
		if n.Role == "active" && n.SentBytes > 0 {
			fmt.Fprintf(w, "%s%s to other replicas, %s on the wire\n", label("sent"), human.Bytes(int64(n.SentBytes)), human.Bytes(int64(n.WireBytes)))
		}
		if n.BehindMs > 0 || n.HeldBackMs > 0 {
			wrap(w, o, label(""), fmt.Sprintf("%s still to be applied to its files, which would delay a takeover by about %s. Writers have waited %s for this replica to apply operations",
				count(int64(n.Position.Sequence-min(n.Applied, n.Position.Sequence)), "operation"), span(n.BehindMs.D()), span(n.HeldBackMs.D())))
		}
		for _, v := range n.Volumes {
			fmt.Fprintf(w, "%s%s  %s  mode %s  %s free", label("volume"), clean(v.Name), clean(v.Path), v.Mode, human.Bytes(v.FreeBytes))
			if v.FreeInodes != nil && *v.FreeInodes < fewInodes {
				fmt.Fprintf(w, ", and %s", count(*v.FreeInodes, "inode"))
			}
			if n.Role != "standby" {
				fmt.Fprintf(w, "  %s/s in %s/s", human.Bytes(v.RateBytes), count(v.RateOperations, "operation"))
				if v.AckP99Us > 0 { // 0: no write has been measured
					fmt.Fprintf(w, "  acknowledged in %s (p99 %s)", span(time.Duration(v.AckP50Us*1e3)), span(time.Duration(v.AckP99Us*1e3)))
				}
			}
			fmt.Fprintln(w)
			if m := v.Image; m != nil {
				fmt.Fprintf(w, "%simage of %s: %s used, %s and %s free\n", label(""), human.Bytes(m.SizeBytes), human.Bytes(m.UsedBytes), human.Bytes(m.FreeBytes), count(m.FreeInodes, "inode"))
			} else if v.Layout == "image" {
				fmt.Fprintf(w, "%simage, not mounted on this node\n", label(""))
			}
			if v.NoSyncfs != "" {
				wrap(w, o, label(""), "sync and syncfs have no effect on this volume, so use fsync: "+clean(v.NoSyncfs))
			}
			if v.CachedWriters {
				wrap(w, o, label(""), "files opened for reading and writing use the page cache on this kernel, so local readers can see a write before it is acknowledged")
			}
			if v.SetAside > 0 {
				fmt.Fprintf(w, "%s%s\n", label(""), count(int64(v.SetAside), "divergent set"))
			}
		}
		for _, r := range n.Regions {
			what := "no complete checkpoint on this node"
			if r.Checkpoint > 0 {
				what = fmt.Sprintf("%s, checkpoint %d completed %s ago", human.Bytes(r.SizeBytes), r.Checkpoint, span(r.AgeMs.D()))
			}
			fmt.Fprintf(w, "%s%s  mode %s  %s\n", label("region"), clean(r.Name), r.Mode, what)
		}
	}
}

// verified is one copy that was compared, and what differs in it.
func verified(w io.Writer, c *api.VerifiedCopy, o Options) {
	fmt.Fprintf(w, "%s  %s  %s, %s in %s: %s\n", clean(c.Member), clean(c.Volume), count(c.Files, "file"), human.Bytes(c.Bytes), span(c.TookMs.D()), verifyResult(c))
	for _, d := range c.Differences {
		wrap(w, o, label(""), fmt.Sprintf("%s: %s; active: %s; replica: %s", clean(d.Path), clean(d.What), clean(d.Active), clean(d.Here)))
	}
	if c.More > 0 {
		fmt.Fprintf(w, "%sand %d more\n", label(""), c.More)
	}
	switch {
	case c.Unverified():
		wrap(w, o, label(""), "The image contains the whole volume, and it kept changing during the check. Run the command again while the service is idle and does not write to the volume.")
	case c.Undecided > 0:
		fmt.Fprintf(w, "%s%s kept changing during the check; retry when the load is lower\n", label(""), count(int64(c.Undecided), "file"))
	}
}

// verifyResult summarizes a comparison. A replica is called identical only if every file was compared.
func verifyResult(c *api.VerifiedCopy) string {
	differences, skipped := int64(len(c.Differences)+c.More), count(int64(c.Undecided), "file")+" not compared"
	switch {
	case differences > 0 && c.Undecided > 0:
		return count(differences, "difference") + ", " + skipped
	case differences > 0:
		return count(differences, "difference")
	case c.Unverified():
		return "volume not verified, " + skipped
	case c.Undecided > 0:
		return skipped + ", no differences in the rest"
	}
	return "identical to the active node"
}

// copyOf is the copy as its line tells it: by the state that the log and the active give it.
func copyOf(n *api.VolumeNode) api.Copy {
	c := n.Copy
	c.Member = "replica"
	if n.State != "resync" {
		c.State = n.State
	}
	return c
}

// Risk draws the risk and the notes of a command that has no plan with steps.
func Risk(w io.Writer, r api.Risk, notes []string, o Options) {
	wrap(w, o, "At risk: ", RiskText(r))
	for _, note := range notes {
		wrap(w, o, "Note: ", note)
	}
}

// replicaSummary omits the state and position of a replica without a volume server, because they are unknown.
func replicaSummary(n *api.VolumeNode) string {
	if n.Role == "" && n.Why != "" {
		return "replica: unavailable"
	}
	text := fmt.Sprintf("%s  position %d,%d,%d", copyText(copyOf(n)), n.Position.Epoch, n.Position.Generation, n.Position.Sequence)
	if len(n.Volumes) > 0 || len(n.Regions) == 0 {
		text += fmt.Sprintf("  durable %d  applied %d", n.Durable, n.Applied)
	}
	return text
}
