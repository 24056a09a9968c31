package image

import (
	"os"
	"strings"
	"testing"
)

// No image here has the error flag, as after a replay of the journal.
func TestCheckReportsOnlyWhatE2fsckDid(t *testing.T) {
	if _, err := findTool("debugfs"); err != nil {
		t.Skip(err)
	}
	for damage, want := range map[string]string{
		"stats":            "found nothing to repair",
		"clri /file":       "e2fsck repaired it",
		"clri <2>":         "could not repair",
		"zap_block -p 0 1": "did not complete",
	} {
		files, image := t.TempDir(), t.TempDir()+"/image"
		if err := os.WriteFile(files+"/file", []byte("content"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, command := range [][]string{{"mke2fs", "-q", "-t", "ext4", "-b", "1024", "-d", files, image, "4M"}, {"debugfs", "-w", "-R", damage, image}} {
			if output, err := runTool(command[0], command[1:]...); err != nil {
				t.Fatal(err, output)
			}
		}
		if got := check(image); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", damage, got, want)
		}
	}
}
