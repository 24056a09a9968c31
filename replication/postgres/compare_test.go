package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/replication/native"
)

// endBeforeLeftover makes the standby's WAL end where its recycled segment has the first record of a page. It stops both servers.
func endBeforeLeftover(t *testing.T, primary, standby *server) {
	t.Helper()
	primary.sql("select count(pg_logical_emit_message(false, '', 'x')) from generate_series(1, 60000)")
	for range 2 {
		primary.sql("select pg_switch_wal(); checkpoint")
		standby.awaitReplay(primary)
		standby.sql("checkpoint")
	}
	const pageSize, commitSize = 8192, 40
	commit := func(payload uint64) uint64 {
		primary.sql(fmt.Sprintf("select pg_logical_emit_message(true, '', repeat('x', %d))", payload))
		return uint64(parseLSN(primary.sql("select pg_current_wal_insert_lsn()")))
	}
	for range 20 { // a background process may add a record
		primary.sql("select pg_switch_wal()")
		first, at := commit(1000), commit(1000)
		overhead := at - first - 1000
		standby.awaitReplay(primary)
		old, err := os.ReadFile(filepath.Join(standby.data, "pg_wal", primary.sql("select pg_walfile_name(pg_current_wal_lsn())")))
		must(t, err)
		for page := uint64(1); page < 100; page++ {
			continued := uint64(old[page*pageSize+16]+7) &^ 7 // xlp_rem_len
			if continued == 0 || continued >= commitSize {
				continue
			}
			end := at - at%segmentSize + page*pageSize + pageHeader + continued
			if commit(end-at-page*pageHeader-overhead) == end {
				standby.awaitReplay(primary)
				standby.stop("immediate")
				if uint64(parseLSN(primary.sql("select pg_current_wal_insert_lsn()"))) == end {
					primary.stop("immediate")
					return
				}
				standby.start()
			}
			break
		}
	}
	t.Fatal("the standby's WAL never ended before a record of a recycled segment")
}

// A standby writes only what it receives, so the rest of its last page can contain valid records from a recycled segment.
func TestRecordsOfARecycledSegmentAreNotADivergence(t *testing.T) {
	primary := newPrimary(t)
	standby := primary.newStandby()
	endBeforeLeftover(t, primary, standby)

	primary.start()
	standby.requireRelation(primary, native.Behind, "")
	primary.stop("immediate")

	promoted := standby.copy()
	promoted.start()
	promoted.sql("select pg_promote()")
	standby.requireRelation(promoted, native.Behind, "")
}

func TestAReplicaWithItsOwnRecordsIsNotBehind(t *testing.T) {
	primary := newPrimary(t)
	primary.sql("checkpoint")
	primary.stop("fast")
	other := primary.copy()
	for i, s := range []*server{primary, other} {
		s.start()
		s.sql(fmt.Sprintf("select pg_logical_emit_message(true, '', '%d')", i))
	}
	other.stop("immediate")
	other.requireRelation(primary, native.Unrelated, "record at ")

	primary.stop("immediate")
	primary.write("standby.signal", "")
	primary.start()
	primary.sql("select pg_promote()")
	other.requireRelation(primary, native.Unrelated, "record at ")
}

// Streaming can overwrite a replica's own records, so that only its control file shows that it has run as a primary.
func TestAReplicaWithItsOwnCheckpointIsNotBehind(t *testing.T) {
	primary := newPrimary(t)
	primary.stop("fast")
	zeros := func(s *server, n native.Position) native.Position {
		return parseLSN(s.sql(fmt.Sprintf("select pg_switch_wal(); select pg_logical_emit_message(false, '', decode(repeat('00', %d), 'hex'))", n)))
	}
	replicas := map[string]*server{"inside a record": primary.copy(), "at another checkpoint": primary.copy()}
	primary.start()
	end := zeros(primary, 1000)
	primary.sql("checkpoint")
	lengths := map[string]native.Position{"inside a record": 500, "at another checkpoint": 1000 + primary.control().checkpoint - end}
	for name, replica := range replicas {
		replica.start()
		zeros(replica, lengths[name])
		replica.stop("fast")
		t.Logf("%s: the checkpoints are at %d and %d", name, replica.control().checkpoint, primary.control().checkpoint)
		replica.run("cp", "-rT", filepath.Join(primary.data, "pg_wal"), filepath.Join(replica.data, "pg_wal"))
		replica.requireRelation(primary, native.Unrelated, "checkpoint at ")
	}
}

func TestAFormerPrimaryWithUnsentRecordsHasDiverged(t *testing.T) {
	primary := newPrimary(t)
	standby := primary.newStandby()
	standby.sql("select pg_promote()")
	primary.sql("select pg_logical_emit_message(true, '', 'x')")
	primary.stop("immediate")
	primary.requireRelation(standby, native.Diverged, "")
}

func (s *server) requireRelation(primary *server, want native.Relation, evidence string) {
	s.t.Helper()
	got, err := s.driver().Compare(s.t.Context(), []string{primary.dir}, true)
	must(s.t, err)
	if got.Relation != want || !strings.Contains(got.Evidence, evidence) {
		s.t.Errorf("got %+v, want the relation %d with the evidence %q", got, want, evidence)
	}
}
