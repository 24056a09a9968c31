package convert

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// span is the range of a numeric keyword.
type span struct {
	least, most float64
	fraction    bool
}

const anyNumber = 1<<31 - 1

var spans = map[string]span{
	"priority": {1, 255, false}, "virtual_router_id": {1, 255, false}, "advert_int": {0.01, 255, true}, "preempt_delay": {0, 1000, true},
	"version": {2, 3, false}, "vrrp_version": {2, 3, false}, "debug": {0, 4, false}, "unicast_ttl": {0, 255, false}, "down_timer_adverts": {1, 100, false},
	"vrrp_down_timer_adverts": {1, 100, false},
	"garp_master_delay":       {0, 4294, false}, "garp_master_repeat": {1, anyNumber, false}, "garp_master_refresh": {0, anyNumber, false}, "smtp_connect_timeout": {0, 4294, false},
	"interval": {0.001, 4294, true}, "timeout": {0.001, 4294, true}, "rise": {1, anyNumber, false}, "fall": {1, anyNumber, false}, "weight": {-254, 254, false},
	"quorum": {1, 65535, false}, "quorum_max": {0, 65535, false}, "delay": {0.000001, 3600, true}, "terminate_delay": {0.000001, 3600, true}, "fork_delay": {0.000001, 3600, true},
}

var (
	choices   = map[string][]string{"state": {"MASTER", "BACKUP"}, "auth_type": {"PASS", "AH"}, "param_match": {"", "initial", "partial"}}
	decimal   = lazyregexp.New(`^[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)$`)
	valueless = []string{"interface", "script", "process", "user", "script_user", "smtp_server", "auth_pass", "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop"}
)

// expected describes the value that a keyword needs if the line has another one; "": keepalived accepts it.
func expected(s *statement) string {
	name, v := s.Name(), s.Arg(1)
	if r, ok := spans[name]; ok {
		f, err := strconv.ParseFloat(v, 64)
		if err != nil || !decimal.MatchString(v) || f < r.least || f > r.most || !r.fraction && strings.Contains(v, ".") {
			text := "a whole number"
			if r.fraction {
				text = "a number"
			}
			return fmt.Sprintf("%s from %s to %.0f", text, strconv.FormatFloat(r.least, 'f', -1, 64), r.most)
		}
	}
	if all, ok := choices[name]; ok && !slices.Contains(all, v) {
		return strings.TrimPrefix(strings.Join(all, " or "), " or ")
	}
	switch {
	case name == "unicast_src_ip" || name == "mcast_src_ip":
		if _, err := netip.ParseAddr(v); err != nil {
			return "an IP address"
		}
	case name == "interface" && len(v) > 15:
		return "a name of at most 15 characters"
	case v == "" && slices.Contains(valueless, name):
		return "a value"
	}
	return ""
}

func number(s string, otherwise int) int {
	if n, err := strconv.Atoi(s); err == nil {
		return n
	}
	return otherwise
}

// seconds reads a value that expected has accepted.
func seconds(s *statement) time.Duration {
	f, _ := strconv.ParseFloat(s.Arg(1), 64)
	return time.Duration(f * float64(time.Second)).Round(time.Millisecond)
}

// duration is d as a value in the spec.
func duration(d time.Duration) string {
	if d%time.Second == 0 {
		return fmt.Sprintf(`"%ds"`, d/time.Second)
	}
	return fmt.Sprintf(`"%dms"`, d.Milliseconds())
}

// off says whether a keyword is switched off by its value.
func off(s *statement) bool { return slices.Contains([]string{"false", "off", "no"}, s.Arg(1)) }
