package resync

import "github.com/hanode/hanode/replication"

// commonRecords is how many records before a set are read for the change times at the fork.
const commonRecords = 512

// noteFork takes down when the files of the set were changed last before the fork, as far as the
// journal still tells. A merge sees by these times whether the other side touched a file.
func (a *aside) noteFork() {
	from := max(a.opt.Journal.First(), a.opt.From-min(a.opt.From, commonRecords))
	r, err := a.opt.Journal.Read(from)
	if err != nil {
		return
	}
	defer r.Close()
	r.AcceptOutlines()
	var quiet int64
	var rest []byte
	changed, buf := map[fileKey]int64{}, make([]byte, 1<<20)
	for ; from < a.opt.From; from++ {
		if len(rest) == 0 {
			if rest, err = r.Next(buf); err != nil {
				return
			}
		}
		var op replication.Op
		h, err := replication.Parse(rest, &op)
		if err != nil {
			return
		}
		if rest = rest[h.Len:]; op.Kind == replication.Mark || op.Kind == replication.Forget {
			continue
		}
		a.renumber(&op, h.Pos.Epoch)
		if quiet == 0 {
			quiet = op.ChangeTime()
		}
		for _, id := range [...]FileID{op.ID, op.Before, op.Parent, op.NewParent} {
			changed[fileKey{op.Volume, id}] = op.ChangeTime()
		}
	}
	a.set.Quiet = quiet
	for k, f := range a.files {
		f.AtFork = changed[k]
	}
}
