package node

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// raisedAgainWithin is how long after its admission a daemon may take to raise the alarms of its previous run again.
const raisedAgainWithin = 30 * time.Second

// sentAlerts remembers which alarms were sent, so that their receivers get the state over even after a restart.
type sentAlerts struct {
	mu       sync.Mutex
	saved    []notify.Sent
	admitted cluster.Instant
	resolved bool
}

func (n *Node) sentAlertsPath() string { return filepath.Join(n.dir.Path, "sent-alerts.json") }

func (n *Node) loadSentAlerts() {
	content, err := os.ReadFile(n.sentAlertsPath())
	if err == nil {
		err = json.Unmarshal(content, &n.sent.saved)
	}
	if err == nil {
		n.alerts.Inherit(slices.Clone(n.sent.saved))
	} else if !errors.Is(err, fs.ErrNotExist) {
		n.log.Warn("cannot read which alerts were sent before the restart; their alarms will not be reported as over", "file", n.sentAlertsPath(), "err", err)
	}
}

// keepSentAlerts saves the alarms that were sent, and ends those of the previous run that have not returned.
func (n *Node) keepSentAlerts() {
	s := &n.sent
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.resolved || !n.admitted.Load():
	case s.admitted == 0:
		s.admitted = n.m.Now()
	case n.m.Now().Sub(s.admitted) >= raisedAgainWithin:
		n.alerts.ResolveInherited()
		s.resolved = true
	}
	sent := n.alerts.Sent()
	if slices.EqualFunc(sent, s.saved, func(a, b notify.Sent) bool { a.Text = b.Text; return a == b }) { // many texts include a changing number
		return
	}
	content, err := json.Marshal(sent)
	if err == nil {
		err = smallfile.ReplaceSoon(n.sentAlertsPath(), content, 0o600)
	}
	if err != nil {
		n.log.Debug("cannot save which alerts were sent; will retry", "err", err)
		return
	}
	s.saved = sent
}
