package lab

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/daemon/sandbox"
)

func TestAServiceIsRehearsedApartFromEverything(t *testing.T) {
	alongside(t)
	const text = `service "page" {
  nodes    = ["a", "b"]
  requires = ["dead"]
  vip "192.0.2.50/24" {}
  hook "before" {
    at   = "before-start"
    exec = ["/usr/bin/touch", "/etc/hanode-rehearsal"]
  }
  process "http" {
    start = ["/bin/sh", "-c", "echo begins as $(id -un); exec /usr/bin/python3 -m http.server 80 --directory /etc"]
  }
  check "page" {
    http = "http://192.0.2.50/hanode-rehearsal"
  }

  # None of these keeps the real service from starting.
  healthy = "any"
  check "closed" {
    tcp = "127.0.0.1:81"
  }
  hook "notify" {
    at   = "after-start"
    exec = ["/bin/false"]
  }
  memory "cache" {
    size = "1MiB"
  }
}
service "dead" {
  nodes = ["a", "b"]
  volume "data" {
    path = "/srv/dead"
  }
  process "db" {
    start = ["/bin/sh", "-c", "cat /srv/dead/PG_VERSION"]
  }
}
service "absent" {
  nodes = ["a", "b"]
  process "p" {
    start = ["/no/such/program"]
  }
}
`
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	rehearse := func(service string) sandbox.Rehearsal {
		t.Helper()
		r, err := sandbox.Rehearse(ctx, sandbox.Trial{Text: []byte(text), Program: filepath.Join(programs(t), "hanode")}, service, "b")
		must(t, err)
		t.Logf("%+v", r)
		return r
	}
	if r := rehearse("page"); !r.Ready || r.Why != "" || !slices.Contains(r.Output, "http: begins as root") {
		t.Error("it would start")
	}
	if r := rehearse("dead"); r.Ready || !strings.Contains(r.Why, "PG_VERSION: No such file") || !strings.Contains(strings.Join(r.Left, "\n"), "volumes of dead started empty") {
		t.Error("it has no data here, and says so")
	}
	if r := rehearse("absent"); r.Ready || !strings.Contains(r.Why, "/no/such/program cannot be executed") {
		t.Error("its program is not there")
	}
	if _, err := os.Lstat("/etc/hanode-rehearsal"); err == nil {
		t.Error("its hook has changed this machine")
	}
}
