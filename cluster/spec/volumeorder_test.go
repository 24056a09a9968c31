package spec

import (
	"strings"
	"testing"
)

func TestVolumeBlocksAreSortedWithTheirComments(t *testing.T) {
	const (
		data  = "  # tables\n  // and indexes\n  volume \"data\" { path = \"/srv/data\" }\n"
		logs  = "  volume \"logs\" {\n    path = \"/srv/logs\"\n  }\n"
		added = "  volume \"added\" { path = \"/srv/added\" }\n"
		other = "  /* stays\n  # here */\n"
	)
	service := func(parts ...string) []byte {
		return []byte("service \"db\" {\n  nodes = [\"a\"]\n" + strings.Join(parts, "") + "}\n")
	}
	current, problems := Parse("", service(data, logs))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	want := service(data, other, logs, added)
	for _, written := range [][]byte{want, service(added, other, logs, data), service(data, other, added, logs)} {
		if got := OrderVolumes(written, current); string(got) != string(want) {
			t.Errorf("%s became\n%s", written, got)
		}
	}
}
