package api

import (
	"strconv"
	"time"
)

// MillisOr converts a duration from the log, where 0 means that it is unknown.
func MillisOr(ms int64) Millis {
	if ms == 0 {
		return Ms(-time.Millisecond)
	}
	return Ms(time.Duration(ms) * time.Millisecond)
}

// Stamp is a time of the log, in milliseconds; 0: none.
func Stamp(ms int64) Time {
	if ms == 0 {
		return Time{}
	}
	return At(time.UnixMilli(ms))
}

// DecisionID is how a decision is called.
func DecisionID(id uint64) string { return "D-" + strconv.FormatUint(id, 10) }
