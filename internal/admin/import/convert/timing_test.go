package convert

import (
	"testing"
	"time"
)

func TestTheLeaseFollowsTheSlowestInstance(t *testing.T) {
	for _, c := range []struct{ a, b, lease, report string }{
		{"VI( }", "VI( }", "4s", "otherwise: failure detection: keepalived takes over at most 4s"},
		{"VI( }", "VI( advert_int 5 | }", "20s", "tolerates a network interruption of 13.3s, and takes over 20.9s"},
		{"VI( advert_int 0.5 | }", "", "4s", "at most 4s"},
		{"VI( version 3 | advert_int 0.5 | }", "", "2s", "at most 2s"},
		{"VI( version 3 | advert_int 0.01 | }", "", "600ms", "at most 40ms"},
		{"global_defs { | vrrp_down_timer_adverts 11 | } | VI( }", "", "15s", "at most 12s"},
		{"VI( down_timer_adverts 11 | }", "VI( advert_int 3 | down_timer_adverts 3 | }", "15s", "at most 12s"},
		{"VI( advert_int 20 | }", "", "1m", "not-carried: failure detection"},
	} {
		text, s := imported(t, fakeMachine(nil), c.a, c.b)
		if want, _ := time.ParseDuration(c.lease); s.Lease != want {
			t.Errorf("%s and %s: the lease is %v, want %v", c.a, c.b, s.Lease, want)
		}
		expect(t, c.a, text, c.report)
	}
}
