package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"
)

// Millis is a duration. In JSON it is a number of milliseconds with at most three decimals, under a key that ends in _ms.
type Millis time.Duration

// Ms converts a duration.
func Ms(d time.Duration) Millis { return Millis(d) }

// D is the duration.
func (m Millis) D() time.Duration { return time.Duration(m) }

// MarshalJSON writes milliseconds, rounded to a microsecond.
func (m Millis) MarshalJSON() ([]byte, error) {
	if m == -1 { // the constant -1 means unknown, and one nanosecond would round to 0
		m = NotKnown
	}
	us := time.Duration(m).Round(time.Microsecond).Microseconds()
	return strconv.AppendFloat(nil, float64(us)/1000, 'f', -1, 64), nil
}

// UnmarshalJSON reads milliseconds; it refuses numbers that no duration can hold.
func (m *Millis) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		*m = 0
		return nil
	}
	f, err := strconv.ParseFloat(string(b), 64)
	if err != nil || math.IsNaN(f) || math.Abs(f) > 9e12 {
		return fmt.Errorf("invalid duration %.40s: expected a number of milliseconds", b)
	}
	*m = Millis(math.Round(f*1000)) * Millis(time.Microsecond)
	return nil
}

// Time is a point of the wall clock, for people to read: RFC 3339 in UTC with milliseconds. The zero Time is null.
type Time struct{ time.Time }

// At converts a time.
func At(t time.Time) Time { return Time{t} }

const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// MarshalJSON writes RFC 3339 with milliseconds, or null.
func (t Time) MarshalJSON() ([]byte, error) {
	if t.IsZero() {
		return []byte("null"), nil
	}
	return []byte(t.UTC().Format(`"` + timeLayout + `"`)), nil
}

// UnmarshalJSON reads RFC 3339 or null.
func (t *Time) UnmarshalJSON(b []byte) error {
	if bytes.Equal(b, []byte("null")) {
		*t = Time{}
		return nil
	}
	return t.Time.UnmarshalJSON(b)
}

// List is a slice that is [] in JSON when it is nil, so that a script can always iterate.
type List[T any] []T

// MarshalJSON never writes null.
func (l List[T]) MarshalJSON() ([]byte, error) {
	if l == nil {
		return []byte("[]"), nil
	}
	return json.Marshal([]T(l))
}
