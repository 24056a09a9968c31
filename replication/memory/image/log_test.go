package image

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// modelReplica is one region. Each record is a distinct letter, whose index in log is its sequence number. The image covers log[:head.LogSeq].
type modelReplica struct {
	head      Head
	log       string
	logTenure cluster.Epoch
}

// modelFrame is the last record of log, or an image that covers log.
type modelFrame struct {
	log            string
	head           Head
	image, catchUp bool
}

// logModel is an active node, a standby, and the connection between them.
type logModel struct {
	active, standby modelReplica
	epoch, tenure   cluster.Epoch
	inTransit       []modelFrame
	acknowledged    int // records of the active node, in this tenure
	records         int
	inSync          bool
}

type logRule func(held Head, logTenure, tenure cluster.Epoch) bool

func (m *logModel) newImage() {
	m.active.head = Head{Epoch: m.epoch, LogSeq: uint64(len(m.active.log))}
}

func (m *logModel) catchUp() {
	a := m.active
	m.inTransit = append(m.inTransit, modelFrame{log: a.log[:a.head.LogSeq], head: a.head, image: true, catchUp: true})
	for n := int(a.head.LogSeq) + 1; n <= len(a.log); n++ {
		m.inTransit = append(m.inTransit, modelFrame{log: a.log[:n]})
	}
}

func (m *logModel) deliver(keeps logRule) {
	f, s := m.inTransit[0], &m.standby
	m.inTransit = m.inTransit[1:]
	n := len(f.log)
	switch {
	case !f.image && n == len(s.log)+1:
		s.log += f.log[n-1:]
	case f.catchUp && !keeps(s.head, s.logTenure, m.tenure):
		s.head, s.log = f.head, f.log
	case f.image:
		s.head, s.log = f.head, f.log+s.log[min(n, len(s.log)):]
	}
	if f.catchUp {
		s.logTenure, m.inSync = m.tenure, true
	}
	if m.inSync && n <= len(s.log) {
		m.acknowledged = max(m.acknowledged, n)
	}
}

var logSteps = []struct {
	name string
	do   func(*logModel, logRule)
}{
	{"append", func(m *logModel, _ logRule) {
		m.records++
		m.active.log += string(rune('a' + m.records))
		m.inTransit = append(m.inTransit, modelFrame{log: m.active.log})
	}},
	{"checkpoint", func(m *logModel, _ logRule) {
		m.newImage()
		m.inTransit = append(m.inTransit, modelFrame{log: m.active.log, head: m.active.head, image: true})
	}},
	{"discard", func(m *logModel, _ logRule) { m.newImage(); m.catchUp() }},
	{"bump", func(m *logModel, _ logRule) { m.epoch++ }},
	{"reconnect", func(m *logModel, _ logRule) { m.inTransit = nil; m.catchUp() }},
	{"failover", func(m *logModel, _ logRule) {
		m.epoch++
		m.active, m.standby, m.tenure, m.acknowledged, m.inTransit = m.standby, m.active, m.epoch, 0, nil
		m.active.logTenure, m.inSync = m.tenure, false
		m.catchUp()
	}},
	{"refuse", func(m *logModel, _ logRule) {
		if len(m.inTransit) > 0 && m.inTransit[0].image {
			m.inTransit = m.inTransit[1:]
			m.catchUp()
		}
	}},
	{"deliver", func(m *logModel, keeps logRule) {
		if len(m.inTransit) > 0 {
			m.deliver(keeps)
		}
	}},
}

// explore returns the first sequence of at most depth steps after which the standby lacks an acknowledged record, or has caught up and differs.
func (m logModel) explore(keeps logRule, depth int) string {
	switch active, standby := m.active.log, m.standby.log; {
	case len(standby) < m.acknowledged || standby[:m.acknowledged] != active[:m.acknowledged]:
		return fmt.Sprintf("acknowledged %q, held %q", active[:m.acknowledged], standby)
	case len(m.inTransit) == 0 && standby != active:
		return fmt.Sprintf("the active has %q, the standby %q", active, standby)
	case depth == 0:
		return ""
	}
	for _, step := range logSteps {
		next := m
		next.inTransit = slices.Clone(m.inTransit)
		step.do(&next, keeps)
		if fault := next.explore(keeps, depth-1); fault != "" {
			return step.name + ", " + fault
		}
	}
	return ""
}

func TestACatchUpKeepsAcknowledgedRecordsAndNoOthers(t *testing.T) {
	const depth = 7
	upgraded := modelReplica{head: Head{Epoch: 1}}
	start := logModel{active: modelReplica{head: upgraded.head, logTenure: 1}, standby: upgraded, epoch: 1, tenure: 1, inSync: true}
	if fault := start.explore(KeepsLog, depth); fault != "" {
		t.Error(fault)
	}
	for name, planted := range map[string]logRule{
		"always":          func(Head, cluster.Epoch, cluster.Epoch) bool { return true },
		"only the tenure": func(_ Head, logTenure, tenure cluster.Epoch) bool { return logTenure == tenure },
		"either": func(held Head, logTenure, tenure cluster.Epoch) bool {
			return logTenure == tenure || held.Epoch >= tenure
		},
		"only the image": func(held Head, _, tenure cluster.Epoch) bool { return held.Epoch >= tenure },
	} {
		if start.explore(planted, depth) == "" {
			t.Errorf("the model accepts the wrong rule %q", name)
		}
	}
}
