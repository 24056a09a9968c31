package native

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// receiptWorld is a state of the model of N5: a standby on node 2 whose files an operator can change while hanode does not run its
// server. Judge and Rejoin are real. A log has a "p" for each commit of the primary, and an "x" for each commit made outside hanode.
type receiptWorld struct {
	primary      string
	recycled     bool // the primary no longer has the WAL that a comparison would read
	data         directory
	noted, saved Receipt
	inSync       bool
	running      bool
	attached     bool
	granted      bool
	ranAsStandby bool // the receipt has been saved since the server first answered as a standby
	manual       int  // the number of the operator's changes
	violation    string
}

type directory struct {
	identity, log  string
	signal, served bool
}

// maxManual is the limit of N5. After a third change (restore, run as a primary, run as a standby), the receipt matches again.
const maxManual = 2

func (w *receiptWorld) replica(mistake string) *Replica {
	r := &Replica{Self: 2, Facts: cluster.Facts{Epoch: 1, InSync: cluster.SetOf(1)}, Receipt: w.noted,
		Stored: Stored{Identity: w.data.identity, Standby: w.data.signal, Served: w.data.served, Reached: Position(len(w.data.log)) >= w.noted.Position}}
	if w.granted {
		r.Facts.InSync = cluster.SetOf(2)
	} else if w.inSync {
		r.Facts.InSync = cluster.SetOf(1, 2)
	}
	r.Stored.Reached = r.Stored.Reached || mistake == "the position is not checked"
	r.Stored.Served = r.Stored.Served && mistake != "a run as a primary is not noticed"
	return r
}

func (w *receiptWorld) foreign() bool { return strings.Contains(w.data.log, "x") }

// compare is what the PostgreSQL driver can determine. Both sides are on one timeline.
func (w *receiptWorld) compare(mistake string) Comparison {
	c := Comparison{Tenure: 1, Identity: "db"}
	switch {
	case w.data.identity != "db" || len(w.data.log) > len(w.primary):
		c.Relation = Unrelated
	case w.recycled:
		c.Relation = Gap
	case w.foreign() && mistake != "the records are not compared":
		c.Relation = Unrelated
	}
	return c
}

func (w *receiptWorld) rejoin(mistake string) {
	switch action := w.replica(mistake).Rejoin(w.compare(mistake)); action {
	case Follow:
		if w.attached = w.running; w.foreign() || w.data.identity != "db" {
			w.violation = "a replica follows a primary with another history"
		}
	case Clone, SetAside:
		if detectable := !w.recycled || w.data.served && w.ranAsStandby; action == Clone && (w.foreign() && detectable || w.data.identity != "db") {
			w.violation = "data is overwritten without being saved"
		} else if action == SetAside && w.manual == 0 {
			w.violation = "an untouched replica is saved as divergent"
		}
		w.data = directory{identity: "db", log: w.primary, signal: true}
		w.saved = Receipt{Identity: "db", Tenure: 1}
		w.noted, w.running, w.attached, w.recycled, w.ranAsStandby = w.saved, false, false, false, false
	}
}

func (w *receiptWorld) promote(mistake string) {
	usable := w.replica(mistake).Judge() == Intact
	switch {
	case !usable && w.manual == 0:
		w.violation = "an untouched replica needs force"
	case !usable:
	case w.data.identity != "db" || !strings.HasPrefix(w.data.log, w.primary[:w.saved.Position]):
		w.violation = "a replica is promoted without a commit that its receipt covers"
	case w.noted.Standby: // a separate step, so that a crash can follow it
		if w.noted.Standby = false; mistake != "the promotion does not wait for the receipt" {
			w.saved = w.noted
		}
	default:
		w.data.signal, w.data.served = false, true
	}
}

func (w *receiptWorld) next(mistake string, try func(name string, event func(*receiptWorld))) {
	try("crash", func(w *receiptWorld) { w.noted, w.running, w.attached = w.saved, false, false })
	try("save the receipt", func(w *receiptWorld) { w.saved, w.ranAsStandby = w.noted, w.ranAsStandby || w.noted.Standby })
	if w.granted {
		try("promote", func(w *receiptWorld) { w.promote(mistake) })
		return
	}
	if len(w.primary) < 3 {
		try("commit", func(w *receiptWorld) { w.primary += "p" })
	}
	try("leave the set", func(w *receiptWorld) { w.inSync = false })
	try("rejoin", func(w *receiptWorld) { w.rejoin(mistake) })
	if w.inSync {
		try("grant", func(w *receiptWorld) { w.granted = true })
	}
	if w.attached {
		try("catch up and join", func(w *receiptWorld) { w.data.log, w.inSync = w.primary, true })
	} else {
		try("recycle the primary's WAL", func(w *receiptWorld) { w.recycled = true })
	}
	if w.running {
		try("observe", func(w *receiptWorld) {
			w.noted.Position, w.noted.Standby = max(w.noted.Position, Position(len(w.data.log)-strings.Count(w.data.log, "x"))), true
		})
		return
	}
	if w.replica(mistake).Judge() == Intact {
		try("start the standby", func(w *receiptWorld) {
			w.running, w.data.signal, w.data.served = true, true, false
		})
	}
	if w.manual < maxManual {
		manually := func(name string, change func(*directory)) {
			try(name, func(w *receiptWorld) { w.manual++; change(&w.data) })
		}
		manually("run it as a primary by hand", func(d *directory) { d.log, d.signal, d.served = d.log+"x", false, true })
		manually("run it as a standby by hand", func(d *directory) { d.signal, d.served = true, false })
		manually("restore an old backup", func(d *directory) { *d = directory{identity: "db", log: "p", signal: true} })
		manually("put another database there", func(d *directory) { *d = directory{identity: "other", log: "ppp", signal: true} })
	}
}

// exploreReceipts returns the events that lead to a violation, and whether the standby was ever promoted with every commit.
func exploreReceipts(mistake string) (trace []string, promoted bool) {
	seen := map[receiptWorld]bool{}
	var visit func(w receiptWorld)
	visit = func(w receiptWorld) {
		seen[w] = true
		promoted = promoted || w.granted && w.data.served && w.data.log == "ppp"
		w.next(mistake, func(name string, event func(*receiptWorld)) {
			if trace != nil {
				return
			}
			next := w
			if event(&next); next.violation != "" {
				trace = []string{next.violation}
			} else if !seen[next] {
				visit(next)
			}
			if trace != nil {
				trace = append(trace, name)
			}
		})
	}
	receipt := Receipt{Identity: "db", Tenure: 1}
	visit(receiptWorld{primary: "p", data: directory{identity: "db", log: "p", signal: true}, noted: receipt, saved: receipt})
	slices.Reverse(trace)
	return trace, promoted
}

func TestModelOfTheReceipt(t *testing.T) {
	if trace, promoted := exploreReceipts(""); trace != nil || !promoted {
		t.Errorf("promoted %v, trace %q", promoted, trace)
	}
	for _, mistake := range []string{"the position is not checked", "a run as a primary is not noticed", "the records are not compared",
		"the promotion does not wait for the receipt"} {
		if trace, _ := exploreReceipts(mistake); trace == nil {
			t.Errorf("not found: %s", mistake)
		}
	}
}
