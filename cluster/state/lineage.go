package state

import (
	"bytes"
	"fmt"
)

// This file decides whether another site's block of a service is a successor of this site's block (R11).

// CopiedFrom begins the reason of a spec version that was copied from the given version at another site.
const CopiedFrom = "copied from version %d"

// BlockOrigin describes how a site got its present block of a service.
type BlockOrigin struct {
	Service, Text string
	AgeMs         int64  // a duration, so that the clocks of the sites may differ
	Version       uint64 // the spec version that introduced it
	Copied        uint64 // the other site's spec version, or 0 if the block was applied locally
}

// OriginOf finds the origin of a block of the last version. The versions are ordered oldest first, and now is in the unit of their At.
func OriginOf(versions []SpecVersion, service, text string, now int64) BlockOrigin {
	first := len(versions) - 1
	for first > 0 && bytes.Contains(versions[first-1].Source, []byte(text)) {
		first--
	}
	v := &versions[first]
	return BlockOrigin{Service: service, Text: text, AgeMs: now - v.At, Version: v.N, Copied: v.copiedFrom()}
}

func (v *SpecVersion) copiedFrom() (n uint64) {
	_, _ = fmt.Sscanf(v.Reason, CopiedFrom, &n) // any other reason leaves 0
	return n
}

// Precedes reports whether the site with these versions has had the block since the other site got it.
// Its later versions have then passed apply as changes to that block. An equal text from an earlier time proves nothing.
func (o BlockOrigin) Precedes(versions []SpecVersion, now int64) bool {
	for i, v := range versions {
		recent := i == len(versions)-1 || v.N == o.Copied || o.before(&versions[i+1], now)
		if recent && bytes.Contains(v.Source, []byte(o.Text)) {
			return true
		}
	}
	return false
}

// before reports whether a version of the other site is newer than the block. A late copy of an earlier version is not.
func (o BlockOrigin) before(v *SpecVersion, now int64) bool {
	from := v.copiedFrom()
	return now-v.At < o.AgeMs && (from == 0 || from > o.Version)
}
