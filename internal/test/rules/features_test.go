package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Every test and every row of the lab that features.md names is there.
func TestEveryFeatureNamesATestThatExists(t *testing.T) {
	doc, err := os.ReadFile("features.md")
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, dir := range []string{"cluster", "cmd", "failover", "internal", "netid", "replication"} {
		err := filepath.WalkDir("../../../"+dir, func(path string, d os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			b, err := os.ReadFile(path)
			all.Write(b)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	code := all.String()
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(string(doc), -1) {
		name := m[1]
		row := regexp.MustCompile(`^([a-p]'?: |an? |after |hooks |checks )`).MatchString(name)
		if strings.HasPrefix(name, "Test") && !strings.Contains(code, "func "+name+"(") || row && !strings.Contains(code, `name: "`+name+`"`) {
			t.Errorf("features.md names %q, and there is no such test", name)
		}
	}
}
