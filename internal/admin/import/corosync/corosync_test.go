package corosync

import (
	"strings"
	"testing"
)

func TestTimeouts(t *testing.T) {
	const fourNodes = "|nodelist {|node {|ring0_addr: fd00::1|}|node {|}|node{|}|node {|}|}"
	for _, c := range []struct {
		text             string
		nodes            int
		token, consensus int64
	}{
		{"totem {|}", 1, 3000, 3600},
		{"compatibility: whitetank|totem {|token: 5000|}", 2, 5000, 6000},
		{"totem {|token: 5000|}|compatibility {|none|}", 2, 5000, 6000},
		{"totem {|}", 3, 3650, 4380},
		{"totem {|}" + fourNodes, 2, 4300, 5160},
		{"totem {|token_coefficient: 0|}" + fourNodes, 4, 3000, 3600},
		{"totem {|token: 1000|token_coefficient: 100|consensus: 9000|}" + fourNodes, 4, 1200, 9000},
		{"totem {|token: 0|consensus: 0|}", 2, 3000, 3600},
		{"totem {\r|\ttoken: 1\r| token :5000 \r|# token: 2 {\r|}\r", 2, 5000, 6000},
		{"totem {|token_retransmit: 9|interface {|token: 1|}|}|quorum {|token: 1|}", 2, 3000, 3600},
	} {
		text := strings.ReplaceAll(c.text, "|", "\n")
		conf, err := Read("corosync.conf", text)
		if token, consensus := conf.Timeouts(c.nodes); err != nil || !IsConfig(text) || token.Milliseconds() != c.token || consensus.Milliseconds() != c.consensus {
			t.Errorf("%q with %d nodes: token %v, consensus %v, error %v", c.text, c.nodes, token, consensus, err)
		}
	}
}

func TestBadFilesAreRefusedWithoutQuotingThem(t *testing.T) {
	for text, want := range map[string]string{
		"": "no totem", "|totem {|key: SECRET": "line 2: this section", "totem {|}|}": "line 3", "totem { token: 9000 }": "line 1", "totem {|key SECRET|}": "line 2",
		"totem {|token: 5s|}": "line 2: token", "totem {|consensus: -1|}": "line 2: consensus", "totem {|token: 1 # SECRET|}": "line 2: token",
		"totem {|token: 99999999999|}": "line 2: token", "totem {|}|token: 9000": "line 3",
	} {
		if _, err := Read("", strings.ReplaceAll(text, "|", "\n")); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
