package spec

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// releasedLevels maps "BLOCK", "BLOCK KEY" and "BLOCK KEY=VALUE" to the level of the first release that ran them.
func releasedLevels(t *testing.T) map[string]uint64 {
	text, err := os.ReadFile("testdata/levels.txt")
	if err != nil {
		t.Fatal(err)
	}
	levels := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) == 0 || f[0] == "#" {
			continue
		}
		level, err := strconv.ParseUint(f[0], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		levels[f[1]] = cmp.Or(levels[f[1]], level)
		for _, key := range f[2:] {
			levels[f[1]+" "+key] = level
		}
	}
	return levels
}

// eachBlock visits the table. A path looks like "service/check".
func eachBlock(parent *Block, prefix string, f func(path string, b *Block)) {
	for _, b := range parent.Blocks {
		f(prefix+b.Name, b)
		eachBlock(b, prefix+b.Name+"/", f)
	}
}

func TestEveryKeyDeclaresTheLevelOfItsRelease(t *testing.T) {
	released := releasedLevels(t)
	next := slices.Max(slices.Collect(maps.Values(released))) + 1
	// These values ask for what older members do anyway.
	released["service detection=normal"], released["service on_partition=continue"] = baseLevel, baseLevel
	check := func(name string, level uint64) {
		if want := cmp.Or(released[name], next); level != want {
			t.Errorf("%s declares level %d, want %d", name, level, want)
		}
		delete(released, name)
	}
	var ungated []string
	eachBlock(Root(), "", func(path string, b *Block) {
		check(path, b.Level)
		for _, k := range b.Keys {
			name := path + " " + k.Name
			check(name, k.Level)
			if k.ungated {
				ungated = append(ungated, name)
				continue
			}
			for _, value := range k.Values {
				level := k.Level
				if k.valueLevel != nil {
					level = cmp.Or(k.valueLevel(value), level)
				}
				check(name+"="+value, level)
			}
		}
	})
	if len(released) > 0 {
		t.Errorf("released, but missing from the table: %v", released)
	}
	want := []string{"cluster apply_needs_admin", "service/process systemd", "service/process environment_file",
		"service/process runtime_directory", "service/process capabilities", "service/check systemd"}
	if !slices.Equal(ungated, want) {
		t.Errorf("the keys %q are accepted below their level, want %q", ungated, want)
	}
}

// serviceWith returns the text of a service. A semicolon starts a new line.
func serviceWith(body string) string {
	return strings.ReplaceAll(`service "db" {; nodes = ["a"];`+body+";};", ";", "\n")
}

func TestNeedsLevelNamesWhatOlderMembersWouldIgnore(t *testing.T) {
	const volume = `volume "v" { path = "/srv/v" };`
	const umask = ` {; start = ["/bin/x"]; umask = "077"; };`
	for _, c := range []struct {
		text  string
		level uint64
		what  string
	}{
		{`cluster { profile = "ultrafast" }`, 5, `cluster blocks with profile = "ultrafast"`},
		{`node "a" { watchdog = "/dev/watchdog" }`, 5, "node blocks with watchdog"},
		{serviceWith(`detection = "fast"`), 5, "service blocks with detection"},
		{serviceWith(`approvers = ["al", "b@x.org"]`), 5, `service blocks with "b@x.org" in approvers`},
		{serviceWith(`process "p"` + umask + `process "q"` + umask), 5, "process blocks with umask"},
		{serviceWith(`hook "h" {; at = "after-site"; exec = ["/bin/x"]; }`), 4, `hook blocks with at = "after-site"`},
		{serviceWith(volume + `rewind { keep = "1h" }`), 5, "rewind blocks"},
		{serviceWith(volume + `remote "lyon" {}`), 4, "remote blocks"},
		{serviceWith(`remote "lyon" {}`), 5, "remote blocks in services without a volume"},
		{serviceWith(volume + `remote "lyon" {}; vip "10.0.0.5/24" {; sites = ["lyon"]; mac = "02:00:00:00:00:01"; }`),
			5, `vip blocks with mac = "02:00:00:00:00:01"`},
	} {
		s := mustParse(t, c.text, AtSite("paris"))
		before := fmt.Sprint(s)
		want := []LevelNeed{{What: c.what, Level: c.level}}
		if len(s.Services) > 0 {
			want[0].Service = "db"
		}
		if got := NeedsLevel(s, c.level-1); !slices.Equal(got, want) || NeedsLevel(s, c.level) != nil {
			t.Errorf("%s\nneeds %v below level %d, and %v at it", c.text, got, c.level, NeedsLevel(s, c.level))
		}
		if fmt.Sprint(s) != before {
			t.Errorf("%s\nwas modified", c.text)
		}
	}
	old := serviceWith(volume + `detection = "normal"; fence = "none"; vip "10.0.0.5/24" { mac = "virtual" };` +
		`process "p" { systemd = "p.service" }`)
	if got := NeedsLevel(mustParse(t, old), 1); got != nil {
		t.Errorf("a spec that every cluster accepts needs %v", got)
	}
}
