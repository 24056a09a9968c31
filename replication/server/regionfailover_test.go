package server

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/store"
	memorywire "github.com/hanode/hanode/replication/memory/wire"
)

// pairWithRegion is pair for a service with a region, whose writes to files do not wait for the standby.
func (b *testbed) pairWithRegion() (active, standby *testNode) {
	b.addRegions()
	b.a.spec.Volumes[0].Mode, b.b.spec.Volumes[0].Mode = "sync-on-fsync", "sync-on-fsync"
	return b.pair()
}

func (b *testbed) dropFileTraffic() {
	b.links[link.Stream].lossy.Store(true)
	b.links[link.Stream].peer.lossy.Store(true)
}

// regionApp is an application that has opened the region of addRegions.
type regionApp struct {
	bed    *testbed
	conn   memory.AppConn
	region uint32
	files  []*os.File // the deadline page, the region's memory and its staging memory
}

func (n *testNode) openRegion() *regionApp { return n.openRegionWith(0) }

func (n *testNode) openRegionWith(flags uint32) *regionApp {
	ours, theirs := packetPair()
	n.h.both.regions.server.Attach(theirs)
	app := &regionApp{bed: n.bed, conn: ours}
	app.call(memorywire.App{Kind: memorywire.Hello, Flags: memorywire.HelloQuestions, Value: memorywire.Version})
	app.region = app.call(memorywire.App{Kind: memorywire.Open, Value: 4096, Body: (&memorywire.Opening{Name: "calls", Flags: flags}).Append(nil)}).Region
	return app
}

func (a *regionApp) close() {
	a.conn.Close()
	closeAll(a.files)
}

func (a *regionApp) appendRequest(text string) memorywire.App {
	return memorywire.App{Kind: memorywire.Append, Region: a.region, Body: []byte(text)}
}

// checkpointRequest stages text as block 0.
func (a *regionApp) checkpointRequest(text string) memorywire.App {
	staged := make([]byte, store.TableRoom(1)+image.Block)
	copy(staged[store.TableRoom(1):], text)
	a.bed.must(errOf(a.files[2].WriteAt(staged, 0)))
	return memorywire.App{Kind: memorywire.Checkpoint, Body: memorywire.AppendParts(nil, []memorywire.Part{{Region: a.region, Blocks: 1}})}
}

func (a *regionApp) send(m memorywire.App) {
	m.ID = 1
	a.bed.must(a.conn.WriteMsg(memorywire.AppendApp(nil, &m), nil))
}

func (a *regionApp) call(m memorywire.App) (response memorywire.App) {
	a.bed.Helper()
	a.send(m)
	buf, oob := make([]byte, 4096), make([]byte, 64)
	n, oobn, _, err := a.conn.ReadMsg(buf, oob)
	a.bed.must(err)
	files, err := rightsOf(oob[:oobn])
	a.bed.must(err)
	a.files = append(a.files, files...)
	a.bed.must(memorywire.ParseApp(buf[:n], &response))
	if response.Status != memorywire.OK {
		a.bed.Fatalf("request %d failed: %s", m.Kind, response.Body)
	}
	return response
}

// The record that a promotion adds to the journal has the same sequence number as the first write that the standby has missed.
func TestAPromotionDiscardsMemoryThatIsOneWriteAheadOfTheFiles(t *testing.T) {
	for name, request := range map[string]func(*regionApp, string) memorywire.App{
		"record": (*regionApp).appendRequest,
		"image":  (*regionApp).checkpointRequest,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				a, standby := b.pairWithRegion()
				app := a.openRegion()
				defer app.close()
				a.write("lines", "1")
				app.call(request(app, "1"))
				b.settle()
				acknowledged := standby.h.both.regions.Status().Regions[0]

				b.dropFileTraffic()
				a.write("lines", "2")
				app.send(request(app, "2"))
				pass(20 * time.Millisecond)
				wantEqual(b, "the position of the active", a.stream.Last(), standby.stream.Last()+1)
				a.kill()

				standby.grant()
				b.must(errOf(standby.works.Lead(b.Context(), b.facts.Epoch)))
				pass(20 * time.Millisecond) // the promotion's record reaches the journal
				led, err := standby.h.both.regions.Lead(b.Context(), b.facts.Epoch)
				b.must(err)
				standby.wantContent("data/tree/lines", "1")
				if len(led.Left) != 1 || !strings.Contains(led.Left[0], "discarded") {
					b.Errorf("the promotion reports %q", led.Left)
				}
				wantEqual(b, "image and records", []uint64{led.Regions[0].Number, led.Regions[0].Records}, []uint64{acknowledged.Number, acknowledged.Records})
			})
		})
	}
}

func TestAReconnectKeepsAcknowledgedRecords(t *testing.T) {
	for name, since := range map[string]func(b *testbed, active, standby *testNode) (*testNode, *testNode){
		"image of this epoch": func(_ *testbed, active, standby *testNode) (*testNode, *testNode) { return active, standby },
		"image from before a bump": func(b *testbed, active, standby *testNode) (*testNode, *testNode) {
			b.facts.Epoch++
			active.renew(time.Hour)
			b.publish()
			pass(50 * time.Millisecond)
			return active, standby
		},
		"standby restarted from a snapshot of the log": func(b *testbed, active, standby *testNode) (*testNode, *testNode) {
			b.facts.Epoch++
			active.renew(time.Hour)
			b.publish()
			pass(50 * time.Millisecond)
			f := b.facts
			f.Grant = f.Epoch // a snapshot does not tell a Bump from a Grant
			standby.h.both.regions.SetFacts(f)
			return active, standby
		},
		"image from before a failover": func(b *testbed, active, standby *testNode) (*testNode, *testNode) {
			active.kill()
			standby.promote()
			clear(b.links)
			active.open()
			b.settle()
			return standby, active
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(b *testbed) {
				active, standby := b.pairWithRegion()
				first := active.openRegion()
				active.write("lines", "1")
				first.call(first.checkpointRequest("image"))
				first.close()
				b.settle()
				active, standby = since(b, active, standby)
				app := active.openRegion()
				defer app.close()
				for range 3 {
					app.call(app.appendRequest("acknowledged"))
				}
				b.settle()

				// The active sends the records again, and they now wait for a write that never arrives.
				b.dropFileTraffic()
				active.write("lines", "2")
				b.links[link.Memory].Close()
				pass(5 * time.Millisecond)
				b.connect(active, standby, link.Memory)
				pass(20 * time.Millisecond)
				active.kill()
				led := standby.promote()
				wantEqual(b, "records", led.Regions[0].Records, 3)
				wantEqual(b, "reported as discarded", led.Left, nil)
			})
		})
	}
}

func TestADiscardedRegionLosesItsRecordsOnTheStandby(t *testing.T) {
	simulate(t, func(b *testbed) {
		active, standby := b.pairWithRegion()
		old := active.openRegion()
		for range 3 {
			old.call(old.appendRequest("old"))
		}
		old.close()
		pass(5 * time.Millisecond)
		app := active.openRegionWith(memorywire.OpenDiscard)
		defer app.close()
		app.call(app.appendRequest("new"))
		active.kill()
		wantEqual(b, "records", standby.promote().Regions[0].Records, 1)
	})
}
