package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// quietRow compares what an idle cluster without sites sends with what an earlier release does.
var quietRow = &siteRow{name: "no-sites", title: "an idle cluster without sites, compared with the binaries in --released", stage: &siteStage{group: "local"},
	targets: []siteTarget{{"packets %", true, 103}, {"bytes %", true, 103}}}

const quietWindow = 2 * time.Second

// sentByMembers counts the bytes and packets that have left the members of a bed.
func (b *bed) sentByMembers() (sent [2]float64, err error) {
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", b.world.Host(host).PID()))
		if err != nil {
			return sent, err
		}
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); len(f) > 10 && strings.HasPrefix(f[0], "eth") {
				var bytes, packets float64
				if _, err := fmt.Sscan(f[9]+" "+f[10], &bytes, &packets); err != nil {
					return sent, err
				}
				sent[0], sent[1] = sent[0]+bytes, sent[1]+packets
			}
		}
	}
	return sent, nil
}

// measureQuiet runs both clusters side by side. Each run is one window of time.
func (b *siteBench) measureQuiet(ctx context.Context) (err error) {
	both := []*product{{hanode: b.Hanode, witness: b.Witness}, {hanode: filepath.Join(b.released, "hanode"), witness: filepath.Join(b.released, "witness")}}
	for _, p := range both {
		if p.bed, err = newBed(ctx, b.Self, "", b.Keep, nil); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, p.bed.close()) }()
		p.profile, p.volume = "fast", true
		if err := p.setup(ctx); err != nil {
			return err
		}
	}
	var last, sent [2][2]float64
	for run := -2; run <= b.Runs; run++ { // the first windows let the clusters come to rest
		if err := sleep(ctx, quietWindow); err != nil {
			return err
		}
		for i, p := range both {
			now, err := p.bed.sentByMembers()
			if err != nil {
				return err
			}
			last[i], sent[i] = now, [2]float64{now[0] - last[i][0], now[1] - last[i][1]}
		}
		if run > 0 {
			b.record(SiteRun{Row: quietRow.name, Run: run, TookMS: ms(quietWindow), Figures: map[string]float64{
				"bytes %": 100 * sent[0][0] / max(1, sent[1][0]), "packets %": 100 * sent[0][1] / max(1, sent[1][1]), "packets/s": sent[0][1] / quietWindow.Seconds()}})
		}
	}
	return nil
}
