package pacemaker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// options are the nvpair elements that are in effect, by name.
type options map[string]*element

// get returns the first of the names that is set.
func (o options) get(names ...string) *element {
	for _, name := range names {
		if e := o[name]; e != nil {
			return e
		}
	}
	return nil
}

func (o options) value(names ...string) string { return o.get(names...).Get("value") }

// inherit adds the options of a parent that o does not set.
func (o options) inherit(parent options) options {
	out := options{}
	maps.Copy(out, parent)
	maps.Copy(out, o)
	return out
}

// options reads the sets of one kind in an element. Sets with a higher score come first, and the first value of a name applies.
func (c *converter) options(kind string, owner *element) options {
	var sets []*element
	for _, set := range owner.All(kind) {
		if set = c.follow(set); set != nil {
			sets = append(sets, set)
		}
	}
	rank := func(set *element) int {
		n, _ := score(set.Get("score"))
		if set.Get("id") == "cib-bootstrap-options" {
			return infinity + 1
		}
		return n
	}
	ranks := map[*element]int{}
	for _, set := range sets {
		ranks[set] = rank(set)
	}
	slices.SortStableFunc(sets, func(a, b *element) int { return cmp.Compare(ranks[b], ranks[a]) })
	out := options{}
	for _, set := range sets {
		if !c.spend(len(set.Children)) {
			break
		}
		if set.Child("rule") != nil {
			c.tellAll(set, convert.Missing, "these settings depend on a rule, and the spec has no rules")
			continue
		}
		for _, pair := range set.All("nvpair") {
			name := pair.Get("name")
			if pair = c.follow(pair); pair == nil {
				continue
			}
			switch name = cmp.Or(name, pair.Get("name")); {
			case pair.Get("value") == "#default":
				c.tell(pair, convert.NotNeeded, "it selects the default")
			case out[name] != nil && out[name] != pair:
				c.tell(pair, convert.NotNeeded, "an earlier value takes precedence")
			default:
				out[name] = pair
			}
		}
	}
	return out
}

// follow returns the element that e refers to with id-ref, or e itself. It returns nil for a broken reference.
func (c *converter) follow(e *element) *element {
	id := e.Get("id-ref")
	if id == "" {
		return e
	}
	target := c.ids[id]
	if target == nil || target.Name != e.Name {
		c.dangling(e, id)
		return nil
	}
	c.tell(e, convert.Carried, "a reference to "+id)
	return target
}

func (c *converter) dangling(e *element, id string) {
	c.tellAll(e, convert.Missing, "it refers to "+strconv.Quote(id)+", which does not exist")
	c.find(c.at(e), broken, describe(e)+" refers to "+strconv.Quote(id)+", which does not exist", "correct the name, or remove the element")
}

func oneOf(s, words string) bool { return slices.Contains(strings.Fields(words), s) }

func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func isTrue(s string) bool  { return oneOf(strings.ToLower(s), "1 yes y on true") }
func isFalse(s string) bool { return oneOf(strings.ToLower(s), "0 no n off false") }

func isPromoted(role string) bool { return oneOf(strings.ToLower(role), "master promoted") }

const infinity = 1_000_000

func score(s string) (int, bool) {
	switch strings.ToUpper(strings.TrimSpace(s)) {
	case "INFINITY", "+INFINITY":
		return infinity, true
	case "-INFINITY":
		return -infinity, true
	}
	n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	return int(min(max(n, -infinity), infinity)), err == nil
}

// addScores adds as Pacemaker does, where -INFINITY overrides INFINITY.
func addScores(a, b int) int {
	switch {
	case a == -infinity || b == -infinity:
		return -infinity
	case a == infinity || b == infinity:
		return infinity
	}
	return min(max(a+b, -infinity), infinity)
}

var (
	plainDuration = lazyregexp.New(`^(\d{1,9}(?:\.\d+)?)\s*(ms|msec|us|usec|s|sec|m|min|h|hr|)$`)
	isoDuration   = lazyregexp.New(`^p(?:(\d{1,3})m)?(?:(\d{1,3})w)?(?:(\d{1,4})d)?(?:t(?:(\d{1,5})h)?(?:(\d{1,7})m)?(?:(\d{1,9})s)?)?$`)
	units         = map[string]time.Duration{"ms": time.Millisecond, "msec": time.Millisecond, "us": time.Microsecond, "usec": time.Microsecond,
		"": time.Second, "s": time.Second, "sec": time.Second, "m": time.Minute, "min": time.Minute, "h": time.Hour, "hr": time.Hour}
)

const day = 24 * time.Hour

// duration reads a number of seconds, a number with a unit, or an ISO 8601 duration.
func duration(s string) (d time.Duration, ok bool) {
	s = strings.ToLower(strings.TrimSpace(s))
	if m := plainDuration.FindStringSubmatch(s); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64)
		return time.Duration(min(n*float64(units[m[2]]), float64(1000*day))).Round(time.Millisecond), true
	}
	m := isoDuration.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	for i, unit := range []time.Duration{30 * day, 7 * day, day, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.Atoi(m[i+1])
		d += time.Duration(n) * unit
	}
	return d, true
}

// quoteMap returns a map of the spec, with one entry on each line.
func quoteMap(m map[string]string) string {
	text := "{\n"
	for _, name := range keys(m) {
		key := name
		if !plainKey.MatchString(name) || oneOf(name, "for null true false") {
			key = convert.Quote(name)
		}
		text += key + " = " + convert.Quote(m[name]) + "\n"
	}
	return text + "}"
}

var (
	plainKey  = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)
	plainWord = lazyregexp.New(`^[A-Za-z0-9_/.:=@+][A-Za-z0-9_/.:=@+-]*$`)
)

// shellWord quotes a word for a command that the user is asked to run.
func shellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(oneLine(s), "'", `'\''`) + "'"
}
