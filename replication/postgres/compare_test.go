package postgres

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/replication/native"
)

// fillSegments writes several segments of short records.
const fillSegments = "select count(pg_logical_emit_message(false, '', 'x')) from generate_series(1, 90000); select pg_logical_emit_message(true, '', 'x')"

// attempts allows for a background process that adds a record while a test needs exact positions.
const attempts = 20

const pageSize = 8192

func (s *server) insertPosition() uint64 {
	return uint64(parseLSN(s.sql("select pg_current_wal_insert_lsn()")))
}

// commit returns the end of a transaction with a message of that length.
func (s *server) commit(payload uint64) uint64 {
	s.sql(fmt.Sprintf("select pg_logical_emit_message(true, '', repeat('x', %d))", payload))
	return s.insertPosition()
}

// commitUpTo reports whether it has made the WAL end at a position, which must be more than a page ahead in the same segment.
func (s *server) commitUpTo(end uint64) bool {
	first, at := s.commit(1000), s.commit(1000)
	overhead := at - first - 1000
	return s.commit(end-at-(end/pageSize-at/pageSize)*pageHeader-overhead) == end
}

// endBeforeLeftover makes the standby's WAL end where the unused part of its segment has the first record of a page. It stops both servers.
func endBeforeLeftover(t *testing.T, primary, standby *server) {
	t.Helper()
	const commitSize = 40
	for range attempts {
		at := primary.commit(1000)
		standby.awaitReplay(primary)
		file := filepath.Join(standby.data, "pg_wal", primary.sql("select pg_walfile_name(pg_current_wal_lsn())"))
		old, err := os.ReadFile(file)
		must(t, err)
		page, continued := at%segmentSize/pageSize+2, uint64(0)
		for ; page < segmentSize/pageSize; page++ {
			if continued = uint64(binary.NativeEndian.Uint32(old[page*pageSize+16:])+7) &^ 7; continued > 0 && continued < commitSize { // xlp_rem_len
				break
			}
		}
		if page >= segmentSize/pageSize {
			primary.sql("select pg_switch_wal()")
			continue
		}
		end := at - at%segmentSize + page*pageSize + pageHeader + continued
		if !primary.commitUpTo(end) {
			continue
		}
		standby.awaitReplay(primary)
		if standby.stop(immediate); primary.insertPosition() != end {
			standby.start()
			continue
		}
		primary.stop(immediate)
		standby.run(standby.bin+"/pg_waldump", "--limit=1", "-s", standby.driver().Format(native.Position(end)), file) // it fails without a record
		return
	}
	t.Fatal("the standby's WAL never ended before a leftover record")
}

// diverge promotes the standby b, and leaves a stopped with a record of its own. A shutdown as a primary could remove the WAL that a rewind needs.
func diverge(a, b *server) {
	b.awaitReplay(a)
	b.sql("select pg_promote(); select pg_create_physical_replication_slot('a', true); checkpoint")
	a.sql("select pg_logical_emit_message(true, '', 'x')")
	a.stop(immediate)
	a.write("standby.signal", "")
	a.start()
	a.stop(fast)
}

// swapByRewind promotes the standby b, and makes a its standby.
func swapByRewind(a, b *server) (primary, standby *server) {
	diverge(a, b)
	must(a.t, a.driver().Rewind(a.t.Context(), []string{b.dir}))
	a.write("postgresql.auto.conf", settings+fmt.Sprintf("primary_conninfo = 'host=%s user=%s'\nprimary_slot_name = a\n", b.dir, Role))
	a.start()
	return b, a
}

// repeatedRecord is where swapAtRepeatedRecord leaves a record in each unused page.
const repeatedRecord = pageHeader + 16

// swapAtRepeatedRecord is swapByRewind at a page with a complete record. The promotion repeats that page in the rest of the segment.
func swapAtRepeatedRecord(a, b *server) (primary, standby *server) {
	for range attempts {
		if a.sql("select pg_switch_wal()"); a.commitUpTo(a.commit(1000)/segmentSize*segmentSize + 2*pageSize + repeatedRecord) {
			break
		}
	}
	a.commit(1000)
	return swapByRewind(a, b)
}

func TestOnlyARealIncompleteRecordAtTheEndOfASegmentIsAGap(t *testing.T) {
	for _, want := range []native.Relation{native.Behind, native.Gap} {
		for attempt := 0; ; attempt++ {
			a := newPrimary(t)
			primary, standby := swapAtRepeatedRecord(a, a.newStandby())
			next := (primary.insertPosition()/segmentSize + 1) * segmentSize
			exact := primary.commitUpTo(next-pageSize+repeatedRecord) && primary.insertPosition() == next-pageSize+repeatedRecord
			if want == native.Gap {
				primary.commit(2 * pageSize)
			}
			standby.awaitReplay(primary)
			standby.stop(immediate)
			exact = exact && (want == native.Gap || primary.insertPosition() == next-pageSize+repeatedRecord)
			if primary.stop(immediate); !exact && attempt < attempts {
				continue
			}
			c := standby.control()
			must(t, os.RemoveAll(filepath.Join(standby.data, "pg_wal", c.segmentName(2, next/segmentSize))))
			promoted := standby.copy()
			promoted.start()
			promoted.sql("select pg_promote()")
			standby.requireRelation(promoted, want, "")
			break
		}
	}
}

func TestLeftoverRecordsAreNotADivergence(t *testing.T) {
	for name, leave := range map[string]func(a, b *server) (primary, standby *server){
		"of a restartpoint": func(a, b *server) (_, _ *server) {
			a.sql(fillSegments)
			b.awaitReplay(a)
			for range 2 {
				a.sql("select pg_switch_wal(); checkpoint")
				b.awaitReplay(a)
				b.sql("checkpoint")
			}
			a.sql("select pg_switch_wal()")
			return a, b
		},
		"of a segment that the source of pg_rewind has recycled": func(a, b *server) (primary, standby *server) {
			a.sql(fillSegments)
			primary, standby = swapByRewind(a, b)
			primary.sql("select pg_switch_wal()")
			return primary, standby
		},
		"of a promotion": swapAtRepeatedRecord,
	} {
		t.Run(name, func(t *testing.T) {
			a := newPrimary(t)
			primary, standby := leave(a, a.newStandby())
			endBeforeLeftover(t, primary, standby)

			primary.start()
			standby.requireRelation(primary, native.Behind, "")
			primary.stop(immediate)

			promoted := standby.copy()
			promoted.start()
			promoted.sql("select pg_promote()")
			standby.requireRelation(promoted, native.Behind, "")
		})
	}
}

func TestAReplicaWithItsOwnRecordsIsNotBehind(t *testing.T) {
	primary := newPrimary(t)
	primary.stop(fast)
	other := primary.copy()
	for i, s := range []*server{primary, other} {
		s.start()
		s.sql(fmt.Sprintf("select pg_logical_emit_message(true, '', '%d')", i))
	}
	other.stop(immediate)
	other.requireRelation(primary, native.Unrelated, "record at ")

	primary.stop(immediate)
	primary.write("standby.signal", "")
	primary.start()
	primary.sql("select pg_promote()")
	other.requireRelation(primary, native.Unrelated, "record at ")

	// With records after the fork, a rewind would keep the difference before it.
	other.start()
	other.sql("select pg_logical_emit_message(true, '', repeat('x', 1000))")
	other.stop(immediate)
	other.requireRelation(primary, native.Unrelated, "record at ")
}

// Streaming can overwrite a replica's own records, so that only its control file shows that it has run as a primary.
func TestAReplicaWithItsOwnCheckpointIsNotBehind(t *testing.T) {
	base := newPrimary(t)
	base.stop(fast)
	zeros := func(s *server, n native.Position) native.Position {
		return parseLSN(s.sql(fmt.Sprintf("select pg_switch_wal(); select pg_logical_emit_message(false, '', decode(repeat('00', %d), 'hex'))", n)))
	}
	for range attempts {
		primary := base.copy()
		primary.start()
		end := zeros(primary, 1000)
		primary.sql("checkpoint")
		checkpoint := primary.control().checkpoint

		// The first replica's checkpoint is inside a record of the primary, and the second one's at the primary's checkpoint.
		var replica *server
		for _, length := range []native.Position{500, 1000 + checkpoint - end} {
			replica = base.copy()
			replica.start()
			zeros(replica, length)
			replica.stop(fast)
			replica.run("cp", "-rT", filepath.Join(primary.data, "pg_wal"), filepath.Join(replica.data, "pg_wal"))
			replica.requireRelation(primary, native.Unrelated, "checkpoint at ")
		}
		if replica.control().checkpoint == checkpoint {
			return
		}
	}
	t.Fatal("the two checkpoints were never at the same position")
}

func TestAFormerPrimaryWithUnsentRecordsHasDiverged(t *testing.T) {
	primary := newPrimary(t)
	standby := primary.newStandby()
	standby.sql("select pg_promote()")
	primary.sql("select pg_logical_emit_message(true, '', 'x')")
	primary.stop(immediate)
	primary.requireRelation(standby, native.Diverged, "")
}

func TestTheTimeoutsOfThePrimaryDoNotEndARewind(t *testing.T) {
	a := newPrimary(t)
	b := a.newStandby()
	diverge(a, b)
	b.sql("insert into pg_db_role_setting select oid, 0, array(select name || '=1' from pg_settings " +
		"where name in ('statement_timeout', 'idle_session_timeout', 'transaction_timeout')) from pg_database where datname = 'postgres'")
	d := a.driver()
	conn, err := d.connectTo(t.Context(), []string{b.dir})
	must(t, err)
	defer hangUp(conn)
	_, err = queryOn(t.Context(), conn, "select pg_sleep(0.05)") // as long as the checkpoint before a rewind
	must(t, err)
	must(t, d.Rewind(t.Context(), []string{b.dir}))
}

func (s *server) requireRelation(primary *server, want native.Relation, evidence string) {
	s.t.Helper()
	var got native.Comparison
	var err error
	s.await("the primary answers", func() bool { // the driver waits only 2 s for a connection
		got, err = s.driver().Compare(s.t.Context(), []string{primary.dir}, true)
		return !errors.Is(err, native.ErrNoPrimary)
	})
	must(s.t, err)
	if got.Relation != want || !strings.Contains(got.Evidence, evidence) {
		s.t.Errorf("got %+v, want the relation %d with the evidence %q", got, want, evidence)
	}
}
