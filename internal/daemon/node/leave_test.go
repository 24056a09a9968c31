package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/member"
)

func TestAStoppedNodeIsWipedOnlyIfNothingDependsOnIt(t *testing.T) {
	for _, c := range []struct {
		name, state string
		request     api.LeaveRequest
		want        string // in the refusal; "" if the wipe is allowed
	}{
		{"empty cluster", "known", api.LeaveRequest{}, ""},
		{"archive only", "known archive", api.LeaveRequest{}, ""},
		{"no saved status", "", api.LeaveRequest{}, "unknown whether the cluster has services"},
		{"status from before the log was read", "early", api.LeaveRequest{}, "unknown whether the cluster has services"},
		{"no saved status, forced", "", api.LeaveRequest{Force: true}, ""},
		{"no saved status and a volume, forced", "volume", api.LeaveRequest{Force: true}, "hanode volume release db/data"},
		{"service", "known service", api.LeaveRequest{Force: true}, "may need this node for the service web"},
		{"volume", "known volume", api.LeaveRequest{Force: true}, "hanode volume release db/data"},
		{"one of two discarded", "known service volume", api.LeaveRequest{Order: api.Order{Discard: []string{"db"}}}, "--discard db,web"},
		{"both discarded", "known service volume", api.LeaveRequest{Order: api.Order{Discard: []string{"db", "web"}}}, ""},
		{"removed", "known service volume removed", api.LeaveRequest{}, ""},
		{"daemon runs", "known removed locked", api.LeaveRequest{}, "stop that daemon first"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, srv := &rig{T: t}, t.TempDir()
			dir, backing, archive := filepath.Join(t.TempDir(), "a"), srv+"/.hanode-db", srv+"/.hanode-db.rewind"
			has := func(word string) bool { return strings.Contains(c.state, word) }
			write := func(path, text string) {
				r.must(os.MkdirAll(filepath.Dir(path), 0o700))
				r.must(os.WriteFile(path, []byte(text), 0o600))
			}
			_, err := Init(t.Context(), api.InitOptions{DataDir: dir, Name: "wiped", Advertise: "127.0.9.42"}, nil)
			r.must(err)
			var last api.Status
			var kept []string
			if has("service") {
				last.Services = []api.Service{{Name: "web"}}
			}
			if has("known") {
				last.Members = []api.Member{{Name: "wiped"}}
			}
			if has("known") || has("early") {
				r.must(api.SaveLastStatus(dir, &last))
			}
			if has("volume") {
				write(dir+"/volumes/db.json", "")
				r.must(disks.Write(dir+"/volumes/db.json", disks.Kept{Had: map[string]disks.Place{"data": {Path: srv + "/db", Backing: backing}}}))
				kept = append(kept, backing)
			}
			if has("archive") {
				write(dir+"/rewind/db/dir", archive)
				kept = append(kept, archive)
			}
			for _, d := range kept {
				write(d+"/file", "precious")
			}
			if has("removed") {
				write(dir+"/removed", "")
			}
			if has("locked") {
				d, err := member.OpenDir(dir)
				r.must(err)
				defer d.Close()
			}

			_, err = PlanWipe(dir, c.request)
			if c.want != "" {
				r.equal("exit status", api.ExitStatus(err), api.ExitRefused)
				r.contains(fmt.Sprintf("%#v", err), c.want)
				return
			}
			r.must(err)
			leftovers := Leftovers(dir)
			r.equal("leftovers", len(leftovers), len(kept))
			r.must(Wipe(t.Context(), dir))
			r.equal("the state directory exists", exists(dir), false)
			for i, d := range kept {
				r.contains(leftovers[i], d)
				r.equal("the data exists", exists(d+"/file"), true)
			}
		})
	}
}

func TestAWipeKeepsTheStateWhileUnitsAreStillManaged(t *testing.T) {
	r, dir := &rig{T: t}, filepath.Join(t.TempDir(), "a")
	_, err := Init(t.Context(), api.InitOptions{DataDir: dir, Name: "wiped", Advertise: "127.0.9.42"}, nil)
	r.must(err)
	defer func(real func(context.Context, string) error) { releaseSlice = real }(releaseSlice)
	releaseSlice = func(_ context.Context, slice string) error { return fmt.Errorf("units are running in %s", slice) }
	r.contains(fmt.Sprint(Wipe(t.Context(), dir)), "units are running in hanode-wiped.slice")
	r.equal("the state directory exists", exists(dir), true)
}
