package lab

import (
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/replication/image"
)

const imageKeys = "    layout = \"image\"\n    size = \"128MiB\"\n"

func needImages(t *testing.T) {
	if os.Getenv("HANODE_IMAGE") == "" {
		t.Skip("set HANODE_IMAGE=1, or run make test-image")
	}
	if err := image.Supported(); err != nil {
		t.Skip(err)
	}
}

// keptInImage is kept for a ledger that only the active node can read.
func (s *store) keptInImage() {
	s.Helper()
	s.must(s.clerk.stop(s.ctx))
	acked, err := s.clerk.acked()
	s.must(err)
	text, err := s.shell(s.whoIsActive(), "cat %s/ledger", ledgerPath)
	s.must(err)
	lost := missing(acked, strings.Fields(text))
	s.check(len(lost) == 0, "%d of %d acknowledged entries are not on %s", len(lost), len(acked), s.active)
	s.must(s.await(s.ctx, ledgerName, "protected", siteWait))
	s.sh(otherNode(s.active), `test "$(ls -A %s)" = %s && ! touch %[1]s/local 2>/dev/null && test "$(grep -c ' %[1]s ' /proc/self/mountinfo)" = 1`, ledgerPath, image.FileName)
}

func TestAServiceWithAnImage(t *testing.T) {
	needImages(t)
	s := openStore(t, &ledger{mode: "sync-on-fsync", fsync: true, keys: imageKeys})
	said := func(host string, args ...string) string {
		out, err := s.command(s.ctx, host, args...)
		s.must(err)
		return strings.Join(strings.Fields(string(out)), " ")
	}
	t.Run("first start", func(t *testing.T) {
		s.T = t
		s.sh(s.active, `test "$(ls -A %s)" = ledger`, ledgerPath)
		status := said(s.active, "volume", "status", ledgerName)
		s.check(strings.Contains(status, "image of 128") && strings.Contains(status, "image, not mounted on this node"), "volume status says: %s", status)
		s.keptInImage()
		out, err := s.command(s.ctx, s.active, "volume", "verify", ledgerName+"/data", "--node", otherNode(s.active), "--yes")
		s.check(err == nil || strings.Contains(string(out)+err.Error(), "not verified"), "volume verify: %v: %s", err, out) // the service may be writing
	})
	killServer := `kill -9 $(pgrep -f -x '\S+ volume-server ` + ledgerName + `' -P %d)`
	for _, fault := range []struct {
		name  string
		cause func(old string)
		heal  func(old string) error
	}{
		{"switchover", func(old string) {
			s.sh(old, "echo cached > %s/unsynced", ledgerPath)
			said(old, "switchover", ledgerName, "--to", otherNode(old), "--yes", "--timeout", "30s")
			s.sh(otherNode(old), "grep cached %s/unsynced", ledgerPath)
		}, nil},
		{"node failure", func(old string) { s.must(s.host(old).Die(s.ctx)) }, func(old string) error { return s.revive(s.ctx, old) }},
		{"killed volume server", func(old string) { s.sh(old, killServer, s.daemons[old]) }, nil},
		{"killed volume server and daemon", func(old string) {
			s.sh(old, killServer+" %[1]d", s.daemons[old])
			_, err := s.host(old).Wait(s.ctx, s.daemons[old])
			s.must(err)
		}, func(old string) error { return s.startDaemon(s.ctx, old) }},
	} {
		t.Run(fault.name, func(t *testing.T) {
			s.again(t, strings.ReplaceAll(fault.name, " ", "-"))
			old, at := s.active, probe.Now()
			fault.cause(old)
			s.moved(old, at)
			if fault.heal != nil {
				s.must(fault.heal(old))
			}
			s.keptInImage()
		})
	}
	t.Run("changed spec", func(t *testing.T) {
		s.T = t
		refusals := map[string]string{"": "cannot be converted in place", strings.Replace(imageKeys, "128", "64", 1): "cannot shrink from 128MiB to 64MiB",
			strings.Replace(imageKeys, "128MiB", "8TiB", 1): "does not fit"}
		larger := strings.Replace(imageKeys, "128", "256", 1)
		if !image.Privileged() {
			refusals[larger] = "CAP_SYS_RESOURCE"
		}
		for keys, want := range refusals {
			s.ledger.keys = keys
			err := s.apply(s.ctx)
			s.check(err != nil && strings.Contains(strings.Join(strings.Fields(err.Error()), " "), want), "apply with %q: %v, want %q", keys, err, want)
		}
		if image.Privileged() {
			s.ledger.keys = larger
			s.must(s.apply(s.ctx))
			s.until("the image has grown", siteWait, func() bool { return strings.Contains(said(s.active, "volume", "status", ledgerName), "image of 256") })
		}
	})
}

func TestAnImageMovesBetweenSites(t *testing.T) {
	needImages(t)
	o := twoOffices(t)
	o.opens("Link two sites").rest()
	o.types(nodeA, `cat > db.hcl <<EOF
cluster { profile = "wan" }
service "db" {
  nodes = ["a", "b"]
  vip "10.0.0.51/24" { sites = ["paris"] }
  vip "10.0.0.61/24" { sites = ["lyon"] }
  volume "data" {
    path = "/srv/db"
    mode = "sync-on-fsync"
`+imageKeys+`  }
  remote "lyon" { max_lag = "30s" }
  process "files" { start = ["/usr/bin/python3", "-m", "http.server", "8081", "--directory", "/srv/db"] }
}
EOF
hanode apply db.hcl --yes && hanode wait db --for protected`)
	o.followed()
	o.types(o.dbActive(), "echo there > /srv/db/there && hanode site switchover db")
	o.servedAt(lyon, "there")
	o.followed()
	o.types(lyon, "echo back > /srv/db/back && hanode site switchover db")
	o.servedAt(nodeA, "there", "back")
}
