package archive

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"

	bolt "go.etcd.io/bbolt"

	"github.com/hanode/hanode/replication/delta"
)

// legacyRange is the blocks that a version without checksums has written, and that have not got theirs yet.
type legacyRange struct {
	From delta.Block
	End  uint64 // content number
}

func (r *legacyRange) has(b delta.Block) bool {
	return r != nil && b.Content < r.End && compareBlocks(b, r.From) >= 0
}

// sealMeta adds checksums to a meta whose state has none. An older version rewrites the state whenever it opens an archive,
// so this also renews the checksums after a downgrade. The state comes last, so that an interrupted call is repeated.
func (m *mirror) sealMeta() error {
	var st state
	legacy := false
	err := m.view(func(tx *bolt.Tx) error {
		text := tx.Bucket(bucketState).Get(bucketState)
		legacy = bytes.HasSuffix(text, []byte("}")) && json.Unmarshal(text, &st) == nil
		return nil
	})
	if err != nil || !legacy {
		return err
	}
	for _, name := range [][]byte{bucketInodes, bucketEntries, bucketNames, bucketFiles, bucketPoints} {
		for from := []byte{}; from != nil; {
			if err := m.update(func(tx *bolt.Tx) (err error) { from, err = sealRecords(table{tx.Bucket(name)}, from); return err }); err != nil {
				return err
			}
		}
	}
	st.Legacy = &legacyRange{End: st.NextContent}
	return m.update(func(tx *bolt.Tx) error { return createTables(tx, &st, bucketSums, bucketRepairs, bucketState) })
}

// sealRecords handles as many records as one transaction should hold in memory, and returns the next key.
func sealRecords(t table, from []byte) ([]byte, error) {
	c := t.Cursor()
	first, _ := c.First()
	all := []record{{next: first}}
	k, v := c.Seek(from)
	for k != nil && len(all) < 100_000 {
		next, nextValue := c.Next()
		all, k, v = append(all, record{k, v, next}), next, nextValue
	}
	for _, r := range all {
		if err := t.put(r); err != nil {
			return nil, err
		}
	}
	return slices.Clone(k), nil
}

// sumLegacy adds checksums to the next part of the legacy range. mu is held, and no flush is incomplete.
func (a *Archive) sumLegacy() (read int64, err error) {
	rest := *a.st.Legacy
	err = a.mirror.update(func(tx *bolt.Tx) error {
		t, changes, buf := table{tx.Bucket(bucketSums)}, batch{}, make([]byte, feedChunk)
		for at, steps := &rest.From, 0; at.Content < rest.End && steps < 4096 && read < 16<<20; steps++ {
			first, data, err := a.mirror.nextData(*at, buf)
			if isDamage(err) && first >= at.No && first != math.MaxInt64 { // an unreadable block gets a checksum that it cannot match
				data, err = bytes.Repeat([]byte(errDamaged.Error()), delta.BlockSize)[:delta.BlockSize], nil
			}
			if err != nil {
				return err
			}
			if at.No, read = first, read+int64(len(data)); first == math.MaxInt64 {
				*at = delta.Block{Content: at.Content + 1}
			}
			for block := range slices.Chunk(data, delta.BlockSize) {
				if err := changes.setSum(t, *at, sumOf(block)); err != nil {
					return err
				}
				at.No++
			}
		}
		return changes.store(t)
	})
	if err != nil {
		return read, err
	}
	if a.st.Legacy = &rest; rest.From.Content >= rest.End {
		a.st.Legacy = nil
	}
	a.mirror.legacy.Store(a.st.Legacy)
	if a.st.Legacy == nil {
		return read, a.flush()
	}
	return read, nil
}
