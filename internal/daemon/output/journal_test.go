package output

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
	os.Exit(m.Run())
}

// withJournald starts a private journald, and then runs its arguments. Everything ends with the PID namespace.
const withJournald = `mount -t tmpfs none /run; mount -t tmpfs none /var/log
mkdir -p /run/systemd/journald.conf.d
printf '[Journal]\nReadKMsg=no\nAudit=\nForwardToWall=no\n' >/run/systemd/journald.conf.d/test.conf
/lib/systemd/systemd-journald &
for i in $(seq 300); do [ -S /run/systemd/journal/socket ] || sleep 0.1; done
HANODE_ACCESS=inside "$@"`

func TestAUnitIsFollowedInARealJournal(t *testing.T) {
	if _, err := os.Stat("/lib/systemd/systemd-journald"); err != nil || os.Geteuid() != 0 || os.Getenv("HANODE_ACCESS") == "" {
		t.Skip("needs root and systemd: make test-access")
	}
	if os.Getenv("HANODE_ACCESS") != "inside" {
		cmd := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-ec", withJournald, "sh", os.Args[0], "-test.run=^"+t.Name()+"$")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	write := func(unit, text string) {
		cmd := exec.Command("logger", "--journald")
		cmd.Stdin = strings.NewReader("OBJECT_SYSTEMD_UNIT=" + unit + "\nMESSAGE=" + text + "\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	cursor := int64(0)
	follow := func(want ...string) {
		t.Helper()
		var got []string
		for end := time.Now().Add(tier.Hang); len(got) < len(want) && time.Now().Before(end); {
			s, err := readJournal(t.Context(), "db.service", "main", cursor, 10)
			if err != nil {
				t.Fatal(err)
			}
			got, cursor = append(got, texts(s.lines)...), s.cursor
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	write("db.service", "first")
	write("web.service", "another unit")
	write("db.service", "a bell \a")
	follow("first", "a bell \a")
	write("db.service", "last")
	follow("last")
}
