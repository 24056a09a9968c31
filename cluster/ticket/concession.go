package ticket

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// Concession is a site's statement that it does not serve before a term of the other site has ended.
// An operator may carry it across a broken link (T16). The zero value concedes nothing.
type Concession struct {
	Term     uint64
	Released bool  // the site has released the previous term, and has not heard of this one
	For      RunID // the run that may use it; 0 in the code of an older version
}

// RunID identifies one run of a daemon to the other site. It is 0 for an older version.
type RunID uint32

// RunIDOf includes the boot, because a machine that is restored from a snapshot repeats its incarnations.
func RunIDOf(node cluster.NodeID, inc cluster.Incarnation, boot cluster.BootID) RunID {
	return RunID(max(1, crc32.ChecksumIEEE(fmt.Appendf(nil, "%x %d %x", node[:], inc, boot[:]))))
}

func (id RunID) String() string { return fmt.Sprintf("%08x", uint32(id)) }

// Claimant is the run that wants to use a Concession.
type Claimant struct {
	Run         RunID
	NeverServed bool // its site has granted the service to no node since the ticket arrived
	MetOlder    bool // a node of the other site that runs an older version has answered this run
}

// Conceded returns what this site concedes. active is as in Apply: a site that has heard of a later
// term concedes nothing while one of its nodes may still be serving.
func (r Record) Conceded(active Run) Concession {
	switch {
	case active != Run{}:
	case r.Phase == Released:
		return Concession{Term: r.Term + 1, Released: true}
	case r.Phase == Away && r.Mode == Manual && r.Heir == "":
		return Concession{Term: r.Term}
	}
	return Concession{}
}

// MayUse reports whether a run may declare on the strength of c. A failover to the other site needs this site to be
// off, which ends the run that c is for. An older version names no run, but would have reported an earlier failover
// in its answer. A release completes one move only.
func (r Record) MayUse(c Concession, by Claimant) bool {
	switch {
	case c.Term == 0, c.For != by.Run && (c.For != 0 || !by.MetOlder):
		return false
	case r.Phase == Away:
		return c.Released && r.Term+1 == c.Term
	}
	return r.Phase == Here && r.Term == c.Term && r.Mode == Manual && (!c.Released || by.NeverServed && !r.Declared)
}

// Code is c as an operator types it, or "" if nothing is conceded or no run is known. It has one checksum for each
// run that may use it, which also covers the service. It detects mistakes, and is no secret.
func (c Concession) Code(service string, runs ...RunID) string {
	if c.Term == 0 || len(runs) == 0 {
		return ""
	}
	code := fmt.Sprint(c.Term, "-")
	for _, c.For = range runs {
		code += c.checksum(service)
	}
	return code
}

const checksumLength = 8

func (c Concession) checksum(service string) string {
	text := fmt.Appendf(nil, "%d %t %s", c.Term, c.Released, service)
	if c.For != 0 {
		text = fmt.Appendf(text, " %s", c.For)
	}
	return fmt.Sprintf("%0*x", checksumLength, crc32.ChecksumIEEE(text))
}

// ParseConcession reads a Code. ok is false if the code is mistyped, or belongs to another service or run.
func ParseConcession(service, code string, run RunID) (c Concession, ok bool) {
	number, sums, _ := strings.Cut(code, "-")
	term, err := strconv.ParseUint(number, 10, 64)
	for _, c := range []Concession{{term, false, run}, {term, true, run}, {term, false, 0}, {term, true, 0}} {
		for sum := range slices.Chunk([]byte(sums), checksumLength) {
			if err == nil && string(sum) == c.checksum(service) {
				return c, true
			}
		}
	}
	return Concession{}, false
}
