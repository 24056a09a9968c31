package image

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// modelReplica is one region. Each record of its log is a distinct letter.
type modelReplica struct {
	head      Head
	log       string
	logTenure cluster.Epoch
}

// modelFrame is a record at a position of the log, an image, or the image that ends a catch-up.
type modelFrame struct {
	record  string
	at      int
	head    Head
	catchUp bool
}

// logModel is an active node, a standby, and the connection between them.
type logModel struct {
	active, standby modelReplica
	epoch, tenure   cluster.Epoch
	inTransit       []modelFrame
	acknowledged    string // the standby's records of this tenure that follow its image
	counter         uint64
}

type logRule func(held, sent Head, logTenure, tenure cluster.Epoch) bool

func (m *logModel) newImage() {
	m.counter++
	m.active.head, m.active.log = Head{Epoch: m.epoch, Number: m.counter}, ""
}

func (m *logModel) catchUp() {
	m.inTransit = append(m.inTransit, modelFrame{head: m.active.head, catchUp: true})
	for i, record := range m.active.log {
		m.inTransit = append(m.inTransit, modelFrame{record: string(record), at: i})
	}
}

func (m *logModel) deliver(keeps logRule) {
	f, s := m.inTransit[0], &m.standby
	m.inTransit = m.inTransit[1:]
	if f.record != "" {
		if f.at >= len(s.log) {
			s.log += f.record
		}
		if f.at >= len(m.acknowledged) {
			m.acknowledged += f.record
		}
		return
	}
	if !f.catchUp || !keeps(s.head, f.head, s.logTenure, m.tenure) {
		s.log = ""
	}
	if !s.head.Same(f.head) {
		m.acknowledged = ""
	}
	if s.head = f.head; f.catchUp {
		s.logTenure = m.tenure
	}
}

var logSteps = []struct {
	name string
	do   func(*logModel, logRule)
}{
	{"append", func(m *logModel, _ logRule) {
		m.counter++
		record := string(rune('a' + m.counter))
		m.inTransit = append(m.inTransit, modelFrame{record: record, at: len(m.active.log)})
		m.active.log += record
	}},
	{"checkpoint", func(m *logModel, _ logRule) {
		m.newImage()
		m.inTransit = append(m.inTransit, modelFrame{head: m.active.head})
	}},
	{"discard", func(m *logModel, _ logRule) { m.newImage(); m.catchUp() }},
	{"bump", func(m *logModel, _ logRule) { m.epoch++ }},
	{"reconnect", func(m *logModel, _ logRule) { m.inTransit = nil; m.catchUp() }},
	{"failover", func(m *logModel, _ logRule) {
		m.epoch++
		m.active, m.standby, m.tenure, m.acknowledged, m.inTransit = m.standby, m.active, m.epoch, "", nil
		m.catchUp()
	}},
	{"deliver", func(m *logModel, keeps logRule) {
		if len(m.inTransit) > 0 {
			m.deliver(keeps)
		}
	}},
}

// explore returns the first sequence of at most depth steps after which the standby lacks an acknowledged record, or has caught up and differs.
func (m logModel) explore(keeps logRule, depth int) string {
	switch {
	case !strings.HasPrefix(m.standby.log, m.acknowledged):
		return fmt.Sprintf("acknowledged %q, held %q", m.acknowledged, m.standby.log)
	case len(m.inTransit) == 0 && m.standby.log != m.active.log:
		return fmt.Sprintf("the active has %q, the standby %q", m.active.log, m.standby.log)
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
	first := Head{Epoch: 1, Number: 1}
	start := logModel{active: modelReplica{head: first}, standby: modelReplica{head: first, logTenure: 1}, epoch: 1, tenure: 1, counter: 1}
	if fault := start.explore(KeepsLog, depth); fault != "" {
		t.Error(fault)
	}
	for name, planted := range map[string]logRule{
		"any image":          func(_, _ Head, logTenure, tenure cluster.Epoch) bool { return logTenure == tenure },
		"any tenure":         func(held, sent Head, _, _ cluster.Epoch) bool { return held.Same(sent) },
		"epoch of the image": func(held, sent Head, _, tenure cluster.Epoch) bool { return KeepsLog(held, sent, 0, tenure) },
	} {
		if start.explore(planted, depth) == "" {
			t.Errorf("the model accepts the wrong rule %q", name)
		}
	}
}

func TestALogWithoutARecordedTenureIsJudgedByItsImage(t *testing.T) {
	for epoch, want := range map[cluster.Epoch]bool{2: false, 3: true, 4: true} {
		if h := (Head{Epoch: epoch, Number: 1}); KeepsLog(h, h, 0, 3) != want {
			t.Errorf("an image of epoch %d in tenure 3: want %v", epoch, want)
		}
	}
}
