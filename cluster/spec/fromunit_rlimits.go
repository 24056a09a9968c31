package spec

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
)

// privilegedLimits are the resource limits that hanode.service raises, and that every program of the daemon would inherit.
var privilegedLimits = []struct {
	directive, option string
	standard          int64 // systemd's default
	most              int64 // the daemon's own limit, which only root can exceed
}{
	{"LimitRTPRIO", "--rtprio", 0, 20},
	{"LimitMEMLOCK", "--memlock", 8 << 20, unlimited},
}

const unlimited = math.MaxInt64

// keepPrivilegedLimits runs the unit's commands through prlimit, so that they get the unit's limits and not the daemon's.
// The hooks that only create directories are the converter's own, and are left alone.
func (c *converter) keepPrivilegedLimits() {
	prefix := []string{cluster.Prlimit}
	for _, l := range privilegedLimits {
		soft, hard := l.standard, l.standard
		c.each(l.directive, UnitDiffers, func(value string) bool {
			s, h, ok := unitLimit(value)
			if ok {
				soft, hard = s, h
			}
			return ok
		})
		if all := c.service[l.directive]; hard > l.most {
			soft, hard = min(soft, l.most), l.most
			c.record(all[len(all)-1], UnitDiffers, fmt.Sprintf("reduced to %d, the limit of the daemon", l.most))
		}
		value := limitText(soft)
		if hard != soft {
			value += ":" + limitText(hard)
		}
		prefix = append(prefix, l.option+"="+value)
	}
	wrap := func(argv *[]string) {
		if len(*argv) > 0 {
			*argv = slices.Concat(prefix, []string{"--"}, *argv)
		}
	}
	wrap(&c.process.Start)
	wrap(&c.process.Stop)
	for i := range c.hookList {
		if h := &c.hookList[i]; h.Process != "" {
			wrap(&h.Exec)
		}
	}
}

// unitLimit parses the value of a Limit directive: one limit, or soft:hard.
func unitLimit(value string) (soft, hard int64, ok bool) {
	one := func(s string) int64 {
		if s == "infinity" {
			return unlimited
		}
		if m := unitSize.FindStringSubmatch(s); m != nil {
			if n, wrong := parseSize(m[1] + strings.TrimPrefix(m[2]+"iB", "i")); wrong == nil {
				return n
			}
		}
		return -1
	}
	first, second, both := strings.Cut(value, ":")
	if !both {
		second = first
	}
	soft, hard = one(first), one(second)
	return soft, hard, 0 <= soft && soft <= hard
}

func limitText(n int64) string {
	if n == unlimited {
		return "unlimited"
	}
	return strconv.FormatInt(n, 10)
}
