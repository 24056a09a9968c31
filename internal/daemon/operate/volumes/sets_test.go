package volumes

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/status"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/resync"
)

const setName = "1-5"

// storeSet writes a divergent set with the file f into a backing directory.
func storeSet(backing string, set resync.Set, ops ...replication.Op) Step {
	return func(e *Env) {
		var records []byte
		set.Name, set.From, set.Operations = setName, cluster.Position{Epoch: 1, Gen: 1, Seq: 5}, 3
		for _, op := range ops {
			var err error
			records, err = replication.AppendRecord(records, set.From, &op)
			e.Must(err)
		}
		set.Records, set.Files = int64(len(records)), []resync.AsideFile{{Volume: "data", Number: 1, ID: 9, Paths: []string{"f"}}}
		listing, err := json.MarshalIndent(set, "", "  ")
		e.Must(err)
		listing = append(listing, '\n')
		sum, dir := crc32.Checksum(listing, crc32.MakeTable(crc32.Castagnoli)), backing+"/divergent/"+setName+"/"
		write(dir+resync.ListingPart, fmt.Sprintf("hanode divergent 1 crc32c=%08x\n%s", sum, listing))(e)
		write(dir+resync.RecordsPart, string(records))(e)
	}
}

// bHasADisk lets b answer from the backing directory b.back.
func bHasADisk(e *Env) {
	d := &status.Data{Self: "b", Spec: cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Backing: e.Dir + "/b.back"}}}}
	api.OpVolume.BindQuiet(e.Node("b").Ops, func(_ context.Context, r request) (*api.VolumeAnswer, error) {
		if err := e.Call("b", r.Action, r.File); err != nil {
			return nil, err
		}
		return readSets(&r, d)
	})
}

var (
	setOnA     = storeSet("data.back", resync.Set{Kept: 1})
	setOnB     = storeSet("b.back", resync.Set{Kept: 1})
	setOnX     = All(twoSites, Reply(callSets, api.VolumeAnswer{Sets: []api.AsideSet{{Set: setName, Node: "x"}}}))
	damagedSet = write("data.back/divergent/"+setName+"/listing", "garbage")
)

func TestListingDivergentSets(t *testing.T) {
	try := action(t, api.VolumeDivergent, db(files), bHasADisk)
	page := func(node string) request { return request{Set: setName, Page: &api.SetPage{Node: node, Cursor: 1}} }
	try("none", request{}, `Text~no divergent sets | !Next | !call~lyon`)
	try("all nodes", request{}, `Sets.Node=a > Sets.Files.Paths=f > Sets.Node=b > Sets.Files.Paths=f > Sets.Node=x
		Next~merge db/data 1-5 --plan`, setOnA, setOnB, setOnX)
	try("this node", request{Node: "a"}, `Sets.Files.Paths=f | !call`, setOnA)
	try("unknown nodes", request{}, `UnknownNodes=a > UnknownNodes=x | Text~on a*damaged | !Text~no divergent`, twoSites,
		SiteLost, damagedSet)
	try("page of an unknown node", page("w"), `not-found~has no replica`)
	try("page of a missing set", page("a"), `failed~there is no set`)
	try("invalid cursor", page("a"), `failed~invalid cursor`, setOnA)
}

func TestOnlyNodesWithAReplicaReadASet(t *testing.T) {
	try := action(t, api.VolumeRead, db(files))
	r := request{Order: Forwarded, Set: setName, File: resync.ListingPart}
	try("member", r, `Piece.Data~hanode divergent`, setOnA)
	try("operator", request{Set: setName}, `denied`, setOnA)
	try("missing", r, `not-found`)
	try("unreadable", r, `failed~not a directory`, write("data.back/divergent", ""))

	fromLyon := query(t, func(b *Handlers, ctx context.Context, service string) (*api.VolumeAnswer, error) {
		return b.setsForSite(ctx, site.Caller{Site: "lyon", Node: "x"}, request{Service: service})
	}, TempDir, setOnA)
	fromLyon("remote replica", "db", `Sets.Node=a`, twoSites)
	fromLyon("service with one site", "db", `not-found~x has no replica`, db(files))
	fromLyon("unknown service", "nope", `not-found~no service`)
}

func TestDiffRunsOnTheNodeThatHasTheSet(t *testing.T) {
	try := action(t, api.VolumeDiff, bHasADisk, ServerReturns(resync.DiffPage{Files: []resync.Compared{{Now: "differs"}}}))
	r, plain := request{Set: setName}, db(files)
	try("here", r, `Sets.Files.Now=differs | Next~FILE --to DIR`, plain, setOnA)
	try("image", r, `Next~.ext4`, db(diskImage), setOnA)
	try("next page", request{Set: setName, Page: &api.SetPage{Node: "a", Cursor: 7}}, `call~server*"cursor":7`, plain, setOnA)
	try("on b", r, `call=b divergent-diff`, plain, setOnB)
	try("other site", r, `refused~run the command on x`, setOnX)
	try("nowhere", r, `not-found~there is no set`, plain)
	try("perhaps on b", r, `failed~not found on any reachable node`, plain, Fail("b"))
	r.Node = "a"
	try("not here", r, `not-found~no set 1-5 on a`, plain)
	try("damaged", r, `failed~damaged`, plain, damagedSet)
	try("volume server", r, `failed~injected`, plain, setOnA, Fail("server"))
	try("malformed result", r, `failed~unmarshal`, plain, setOnA, ServerReturns(1))
}

func TestRestoreAndDiscardOfASet(t *testing.T) {
	r := request{Node: "a", Set: setName, File: "f", Dir: "/out"}
	preview := r
	preview.Plan = true
	try := action(t, api.VolumeRestore, db(diskImage), setOnA, ServerReturns(resync.Restored{To: "/out/f"}))
	try("restore", r, `Text~was written to /out/f | log`)
	try("plan of a restore", preview, `Text~will be written | !call`)
	try("restore fails", r, `failed~injected | log`, Fail("server"))
	try("no destination", request{Node: "a", Set: setName}, `usage~--to DIR`)
	try("image was omitted", r, `failed~does not contain the image`, storeSet("data.back", resync.Set{Omitted: 1}))
	try = action(t, api.VolumeDiscard, db(files), setOnA)
	try("discard", r, `call~server divergent-discard > call=refresh | Text~3 operations and 1 file, was permanently | log`)
	try("plan of a discard", preview, `Text~will be permanently | Text~some possibly acknowledged | !call`)
	try("plan for unacknowledged writes", preview, `Text~never acknowledged`, storeSet("data.back", resync.Set{Excludes: replication.AllAcknowledged}))
	try("discard fails", r, `failed~injected | log`, Fail("server"))
}
