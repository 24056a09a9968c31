package script

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

const (
	// followAgain is how long a standby may fail at one address of the primary.
	followAgain = 10 * time.Second
	// maxSaved limits the saved data directories, so that a standby that fails after each clone does not fill the disk.
	maxSaved = 3
)

// following is the state of a standby.
type following struct {
	compared   native.Peer // the primary, as Compare has last seen it
	followedAt time.Time   // when the script was last told to follow, or last reported no problem
	attempts   int
}

// Compare asks the active node who it is. Only the database can tell whether a replica can follow it, so a replica counts as behind until it has tried.
func (d *Driver) Compare(ctx context.Context, _ []string, local bool) (native.Comparison, error) {
	asking, cancel := context.WithTimeout(ctx, answerValid)
	defer cancel()
	p, err := d.Ask(asking, d.Holder())
	if err != nil || p.Tenure == 0 {
		return native.Comparison{}, native.ErrNoPrimary
	}
	d.compared = p
	out := native.Comparison{Tenure: p.Tenure, Identity: p.Identity, Counted: p.Counted.Has(d.Self)}
	if !local || d.stopped || d.own.Follows != p.Run {
		return out, nil
	}
	if s, err := d.status(ctx, statusEvery); err == nil && s.state == stateBroken {
		if saved, _ := d.Divergent(); len(saved) >= maxSaved {
			return out, fmt.Errorf("the standby cannot follow the primary (%s). It is cloned again when you have deleted one of the directories in %s/divergent", s.why, d.workDir())
		}
		out.Relation = native.Unrelated
	}
	return out, nil
}

// Follow makes the standby stream from the primary that Compare has seen. It leaves a standby alone that is doing so, or is still trying.
func (d *Driver) Follow(ctx context.Context, hosts []string, _ cluster.Epoch) error {
	s, err := d.status(ctx, statusEvery)
	switch {
	case err != nil:
		return err
	case len(hosts) == 0:
		return native.ErrNoPrimary
	case d.own.Follows != d.compared.Run, s.state == stateIdle:
	case s.state == stateConnecting && time.Since(d.followedAt) >= followAgain:
		d.attempts++
	case s.state != stateStreaming && s.why != "":
		return errors.New(s.why)
	default:
		return nil
	}
	again := d.own.Follows == d.compared.Run
	d.update(func() { d.own.Follows = "" })
	if err := d.act(ctx, actionTimeout, "follow", hosts[d.attempts%len(hosts)]); err != nil {
		d.attempts++
		return err
	}
	d.followedAt = time.Now()
	d.update(func() { d.own.Follows = d.compared.Run })
	if s.state == stateConnecting && s.why != "" && again {
		return errors.New(s.why)
	}
	return nil
}
