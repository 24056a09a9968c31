package exports

import (
	"slices"
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	const text = "# shares \\\r\r/srv/a\thost(rw,sync) \\\r\n  @group # office\r\n\"/srv/b c\" -ro,insecure 192.0.2.0/24(rw)\n/srv/d\\040e host (rw)\n/srv/f"
	want := []Entry{{"f", 3, "/srv/a", "host", "rw,sync"}, {"f", 3, "/srv/a", "@group", ""}, {"f", 5, "/srv/b c", "192.0.2.0/24", "ro,insecure,rw"},
		{"f", 6, "/srv/d e", "host", ""}, {"f", 6, "/srv/d e", "*", "rw"}, {"f", 7, "/srv/f", "*", ""}}
	if got, err := Read("f", text); err != nil || !slices.Equal(got, want) || !IsTable("f", text) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"srv host", "/srv host(rw, sync)", `/srv "host`, "/srv host(rw)x"} {
		if _, err := Read("f", "\n"+bad); err == nil || !strings.HasPrefix(err.Error(), "line 2") {
			t.Errorf("%s: got %v", bad, err)
		}
	}
	if IsTable("r0.res", "# see /etc/drbd.d\nresource r0 {}") || !IsTable("/etc/exports", "# nothing\n") {
		t.Error("a file is taken for another kind")
	}
}
