package status

import (
	"bytes"
	"cmp"
	"reflect"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// pastSpecs decodes earlier versions of the spec. It keeps the last one, because the log is read in sequence.
type pastSpecs struct {
	mu       sync.Mutex
	compiled []byte
	spec     *cluster.Spec
}

// at returns the spec that was in effect at a time of the log, or the oldest one that the log still has. It is never nil.
func (p *pastSpecs) at(log *state.State, at int64) *cluster.Spec {
	v := versionAt(log, at)
	switch {
	case v.N == 1 && v.At > at:
		return new(cluster.Spec)
	case v == &log.Spec:
		return cmp.Or(log.Compiled(), new(cluster.Spec))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spec == nil || !bytes.Equal(p.compiled, v.Compiled) {
		spec, err := cluster.DecodeSpec(v.Compiled)
		if err != nil {
			return new(cluster.Spec)
		}
		p.compiled, p.spec = v.Compiled, spec
	}
	return p.spec
}

func versionAt(log *state.State, at int64) *state.SpecVersion {
	v := &log.Spec
	for i := len(log.Specs) - 1; i >= 0 && v.At > at; i-- {
		v = &log.Specs[i]
	}
	return v
}

// ChangedSince returns the spec version that was in effect at a time if a service had other processes in it than now, and otherwise 0.
func ChangedSince(log *state.State, service string, at time.Time) uint64 {
	was, is := new(pastSpecs).at(log, at.UnixMilli()).Service(service), log.Compiled().Service(service)
	if was == nil || is == nil || reflect.DeepEqual(was.Processes, is.Processes) {
		return 0
	}
	return versionAt(log, at.UnixMilli()).N
}
