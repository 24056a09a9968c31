package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/daemons"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// siteRow is one situation of two sites. Names are stable: scripts select by them.
type siteRow struct {
	name, title string
	stage       *siteStage
	distance    time.Duration // a round trip on each wire
	play        func(*sitePlay)
	targets     []siteTarget
}

// siteStage is a kind of world. Its rows share the worlds, which run side by side.
type siteStage struct {
	group  string
	worlds int
	siteSetting
}

// siteTarget bounds a figure: its median, or else the worst run.
type siteTarget struct {
	figure string
	median bool
	most   float64
}

// The keys of SiteRun.Figures. People see them as metricLabel shows them.
const (
	outageFigure   = "outage ms"
	databaseFigure = "PostgreSQL's outage ms"
	orderFigure    = "after the order ms"               // released name
	nameFigure     = "name after the order, at most ms" // released name
	routeFigure    = "route after the order ms"         // released name
	statedFigure   = "stated loss ms"
	failbackFigure = "way back s"
	lossFigure     = "real loss ms"
	lineFigure     = "on the line %" // released name
	shortFigure    = "load short by %"
	walksFigure    = "walks"
)

const (
	extraGroup  = "extra"
	shortTicket = 5 * time.Second
	loadRate    = 2e6 // bytes a second
	lineRate    = 5e6
)

func siteRows() []*siteRow {
	const milli, often, seldom = time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond
	var (
		alone  = &siteStage{"local", 2, siteSetting{alone: true, writes: often, profile: "fast"}}
		local  = &siteStage{"local", 2, siteSetting{ticket: 30 * time.Second, writes: often, profile: "fast"}}
		orders = &siteStage{"orders", 2, siteSetting{writes: often, profile: "normal"}}
		bulk   = &siteStage{"bulk", 2, siteSetting{writes: seldom, profile: "normal"}}
		extra  = &siteStage{extraGroup, 2, bulk.siteSetting}
		names  = &siteStage{"orders", 3, siteSetting{names: true, writes: seldom, profile: "normal"}}
		slow   = &siteStage{"automatic", 5, siteSetting{ticket: 30 * time.Second, writes: seldom, profile: "normal"}}
		faults = &siteStage{"faults", 2, siteSetting{ticket: shortTicket, writes: seldom, profile: "normal"}}
		quick  = []siteTarget{{outageFigure, true, 300}}
	)
	return []*siteRow{
		{"local-none", "the active node fails; there is no remote site", alone, 0, (*sitePlay).nodeDies, quick},
		{"local-50", "the active node fails; lyon is 50 ms away", local, 50 * milli, (*sitePlay).nodeDies, quick},
		{"local-100", "the active node fails; lyon is 100 ms away", local, 100 * milli, (*sitePlay).nodeDies, quick},
		{"local-200", "the active node fails; lyon is 200 ms away", local, 200 * milli, (*sitePlay).nodeDies, quick},
		{"planned", "planned switchover to lyon", orders, 100 * milli, (*sitePlay).plannedMove, []siteTarget{{outageFigure, false, 1000 + 3*100}}},
		{"by-order", "paris fails during 2 MB/s of writes over a 5 MB/s WAN link; manual failover", orders, 100 * milli, (*sitePlay).byOrder,
			[]siteTarget{{orderFigure, false, 5000}, {lossFigure, false, 1000}, {shortFigure, true, 5}}},
		{"names", "paris fails; DNS (named) and BGP (BIRD) direct a client at a third location to lyon and back", names, 50 * milli, (*sitePlay).namesFollow, nil},
		{"by-itself", "paris fails; automatic failover with a site_timeout of 30 s", slow, 100 * milli, (*sitePlay).siteDies, []siteTarget{{outageFigure, false, 40000}}},
		{"site-dead", "paris fails; site_timeout is 5 s in this row and the next eight", faults, 100 * milli, (*sitePlay).siteDies, nil},
		{"site-cut", "paris keeps running but is isolated from lyon and the arbiter", faults, 100 * milli, (*sitePlay).siteCut, nil},
		{"site-frozen", "paris freezes, then resumes in isolation after lyon has taken over", faults, 100 * milli, (*sitePlay).siteFrozen, nil},
		{"line-cut", "network partition between the sites; both can reach the arbiter", faults, 100 * milli, (*sitePlay).lineCut, nil},
		{"arbiter-dead", "the arbiter fails, then recovers while paris is isolated", faults, 100 * milli, (*sitePlay).arbiterDies, nil},
		{"flaps", "all three WAN links flap at random", faults, 100 * milli, (*sitePlay).linesFlap, nil},
		{"return-early", "paris fails, then boots at about the time that lyon can take over", faults, 100 * milli, (*sitePlay).returnsEarly, nil},
		{"return-cut", "paris fails, then boots in isolation after lyon has taken over", faults, 100 * milli, (*sitePlay).returnsCut, nil},
		{"late-packets", "all packets from paris are delayed until lyon has taken over", faults, 100 * milli, (*sitePlay).latePackets, nil},
		{"failback", "paris fails, lyon writes 1 GiB, and paris recovers without a reboot", bulk, 50 * milli, func(p *sitePlay) { p.failback(false) },
			[]siteTarget{{lineFigure, false, 110}, {walksFigure, false, 0}}},
		{"failback-boot", "failback after a power loss, which scans all directories; runs only if named in --rows", extra, 50 * milli, func(p *sitePlay) { p.failback(true) },
			[]siteTarget{{lineFigure, false, 110}}},
	}
}

func parisCut(x *world.Wire) { x.Cut = x.A == parisLink }

func (p *sitePlay) kill(hosts ...string) {
	p.fault = probe.Now()
	p.each(hosts, (*world.Host).Die)
}

func (p *sitePlay) lyonTakesOver() {
	p.figure(outageFigure, p.firstAnswer(p.lyon.name, p.fault, p.lyon.nodes...))
	if p.serves(p.lyon); p.group {
		p.figure(shopFigure, ms(probe.Now().Sub(p.fault)))
	} else if p.postgres != "" {
		p.figure(databaseFigure, ms(probe.Now().Sub(p.fault)))
	}
}

// parisGoesOn fails the run if a client at lyon was answered.
func (p *sitePlay) parisGoesOn() {
	p.serves(p.paris)
	if probe.Analyse(probe.Window{Fault: p.begin}, p.bed.coll.Since(farClient, p.begin)).Good > 0 {
		p.fail("the service failed over to lyon unnecessarily")
	}
}

func (p *sitePlay) nodeDies() {
	active := p.answered(p.paris.name, p.paris).Node
	p.kill(active)
	p.figure(outageFigure, p.firstAnswer(p.paris.name, p.fault, otherNode(active)))
	p.parisGoesOn()
}

func (p *sitePlay) plannedMove() {
	for _, service := range p.services() {
		if p.order(nodeA, "site", "switchover", service, "--yes"); service == serviceName {
			p.answered(p.lyon.name, p.lyon)
			p.figure(outageFigure, ms(p.finding(p.fault).Gap))
		}
	}
	p.serves(p.lyon)
}

// underLoad has paris write at loadRate until it dies, and checks that it does.
func (p *sitePlay) underLoad() {
	p.line.Rate = lineRate
	p.wires(nil)
	active, file := p.answered(p.paris.name, p.paris).Node, echoPath+"/load"
	p.start(active, "pour", pourCommand, file, "200000000", fmt.Sprint(loadRate))
	begin := time.Now()
	p.wait(4 * time.Second)
	p.do(func() error {
		st, err := os.Stat(fmt.Sprintf("/proc/%d/root%s", p.host(active).PID(), file))
		if err == nil {
			p.figure(shortFigure, max(0, 100-100*float64(st.Size())/time.Since(begin).Seconds()/loadRate))
		}
		return err
	})
}

// orderFailover does what a person does who knows that paris is off. An order is refused while
// paris was just heard; the instant of the first attempt is returned.
func (p *sitePlay) orderFailover() (ordered cluster.Instant) {
	ordered = probe.Now()
	for _, service := range p.services() {
		p.until("the failover command to succeed", func() error {
			var out api.Outcome
			asked := probe.Now()
			err := p.ask(&out, nodeD, "site", "failover", service, "--i-have-verified-off", p.paris.name, "--yes")
			if l := p.Loss[service]; err == nil && out.Lost != nil {
				l.StatedMS, l.safeUntil = ms(out.Lost.AgeMs.D()), asked.Add(-out.Lost.AgeMs.D())
			}
			return err
		})
	}
	return ordered
}

func (p *sitePlay) byOrder() {
	p.underLoad()
	p.kill(p.paris.hosts...)
	p.figure(orderFigure, p.firstAnswer(p.lyon.name, p.orderFailover(), p.lyon.nodes...))
	p.serves(p.lyon)
}

func (p *sitePlay) namesFollow() {
	p.kill(p.paris.hosts...)
	ordered := p.orderFailover()
	p.awaitName(daemons.Name, p.lyon.vip)
	p.figure(nameFigure, ms(probe.Now().Sub(ordered)))
	p.figure(routeFigure, p.firstAnswer(namesHost, ordered, p.lyon.nodes...))
	p.serves(p.lyon)
}

func (p *sitePlay) siteDies() {
	p.kill(p.paris.hosts...)
	p.lyonTakesOver()
}

func (p *sitePlay) siteCut() {
	p.wires(parisCut)
	p.lyonTakesOver()
}

func (p *sitePlay) siteFrozen() {
	p.each(p.paris.hosts, func(h *world.Host, ctx context.Context) error {
		// A writer that waits for its frozen volume server never counts as frozen itself.
		if err := h.Freeze(ctx); !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return nil
	})
	p.lyonTakesOver()
	p.wires(parisCut)
	p.each(p.paris.hosts, (*world.Host).Thaw)
	p.wait(3 * time.Second)
}

func (p *sitePlay) lineCut() {
	p.wires(func(x *world.Wire) { x.Cut = x.B == lyonLink })
	p.wait(p.ticket + 3*time.Second)
	p.parisGoesOn()
	p.figure("longest gap ms", ms(p.finding(p.fault).Gap))
}

// arbiterDies cuts paris off before, while or after the sites agree to go on without the arbiter.
func (p *sitePlay) arbiterDies() {
	p.kill(arbiterHost)
	p.wait(p.upTo(p.ticket))
	p.wires(parisCut)
	p.boot(arbiterHost)
	p.wait(p.ticket + 3*time.Second)
}

func (p *sitePlay) linesFlap() {
	for end := time.Now().Add(2 * p.ticket); p.err == nil && time.Now().Before(end); {
		p.wires(func(x *world.Wire) { x.Cut = (p.chance.IntN(4) > 0) == (x.A == parisLink) })
		p.wait(p.upTo(p.ticket))
	}
}

func (p *sitePlay) returnsEarly() {
	p.kill(p.paris.hosts...)
	p.wait(p.ticket/2 + p.upTo(p.ticket*3/4))
	p.boot(p.paris.hosts...)
	p.wait(3 * time.Second)
}

func (p *sitePlay) returnsCut() {
	p.siteDies()
	p.wires(parisCut)
	p.boot(p.paris.hosts...)
	p.until("paris to regain quorum", func() error { return p.ask(nil, nodeA, "token", "create") })
	p.wait(3 * time.Second)
}

// latePackets first lets the old answers reach paris, and then its old questions reach the others.
func (p *sitePlay) latePackets() {
	hold := func(from, to bool) {
		p.wires(func(x *world.Wire) { x.Hold = [2]bool{from && x.A == parisLink, to && x.A == parisLink} })
	}
	hold(false, true)
	p.wait(600 * time.Millisecond) // a renewal is answered
	hold(true, true)
	p.lyonTakesOver()
	hold(true, false)
	p.wait(time.Second)
}

// countResyncScans counts the completed resync scans in a daemon's log. Only their records have this attribute.
func countResyncScans(log string) int { return strings.Count(log, "compared_bytes=") }

// failback counts all that crosses the line from the return of paris until it serves, protected.
func (p *sitePlay) failback(reboots bool) {
	p.reboots, p.patience = reboots, 5*sitePatience
	write := func(node, file string, bytes int64) {
		p.do(func() error {
			_, err := p.exec(node, p.selfWith(pourCommand, echoPath+file, fmt.Sprint(bytes), "0")...)
			return err
		})
	}
	count := func() (bytes int64, walks int) {
		p.do(func() (err error) {
			bytes, err = p.bed.world.Carried(p.ctx, parisLink, lyonLink)
			return err
		})
		for _, node := range append([]string{nodeA, nodeB}, p.lyon.nodes...) {
			walks += countResyncScans(p.host(node).Tail("daemon", 1<<30))
		}
		return bytes, walks
	}
	if !p.ballast { // files that a whole copy would have to send too
		write(p.serves(p.paris), "/ballast", p.bulk/8)
		p.wait(3 * time.Second)
		p.settle()
		p.ballast = true
	}
	p.kill(p.paris.hosts...)
	p.orderFailover()
	write(p.serves(p.lyon), "/bulk", p.bulk)
	bytesBefore, walksBefore := count()
	begin := time.Now()
	p.comeHome()
	bytes, walks := count()
	p.figure(lineFigure, 100*float64(bytes-bytesBefore)/float64(p.bulk))
	p.figure(walksFigure, float64(walks-walksBefore))
	p.figure(failbackFigure, time.Since(begin).Seconds())
	p.order(nodeA, "volume", "verify", serviceName)
	write(p.serves(p.paris), "/bulk", 0)
}
