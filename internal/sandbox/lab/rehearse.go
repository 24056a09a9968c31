package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

// Rehearsal is what became of a service that was started on this node as a trial. Nobody else noticed: it had a network, processes and a copy of the files of its own.
type Rehearsal struct {
	Service string   `json:"service"`
	Node    string   `json:"node"`
	Ready   bool     `json:"ready"`
	TookMS  float64  `json:"took_ms"` // until it was ready, or had failed
	Why     string   `json:"why"`     // it was not ready
	Output  []string `json:"output"`  // of its programs, the last lines
	Left    []string `json:"left"`    // what this cannot show

	Decision *api.Decision `json:"decision,omitempty"` // of its start, if it was ready
}

// rehearsalTakes is how long a service may need until it is ready.
const rehearsalTakes = time.Minute

// rehearsalLasts is for how long it must run then: many a program looks for its data first, and ends.
const rehearsalLasts = 2 * time.Second

// Rehearse starts one service of a spec on this machine, which is the node of that name.
func Rehearse(ctx context.Context, c Trial, service, node string) (r Rehearsal, err error) {
	r = Rehearsal{Service: service, Node: node, Output: []string{}, Left: []string{}}
	if c.Text, err = onlyService(c.Text, service, node); err != nil {
		return r, err
	}
	text, notes := c.withoutSystemd()
	c.Text, r.Left = text, append(r.Left, notes...)
	s, wrong := spec.Parse("spec", c.Text)
	if len(wrong) > 0 {
		return r, errors.New(wrong[0].What)
	}
	sv := s.Service(service)
	if sv == nil {
		return r, fmt.Errorf("the spec has no service %s", service)
	}
	if r.Why = whyStandIn(sv, isProgram, isUser); r.Why != "" {
		return r, nil
	}
	if len(sv.Volumes) > 0 {
		r.Left = append(r.Left, "the volumes are empty in this trial, so a program that needs its data will exit")
	}
	if len(sv.Memories) > 0 {
		r.Left = append(r.Left, "the memory regions are empty in this trial")
	}
	t := &tryout{Trial: c, spec: s, nets: networksOf(s), members: []trialMember{{name: node, host: "h1", node: true, address: "198.18.255.1"}}, report: TrialReport{StandIns: map[string]string{}}}
	t.Out = io.Discard
	err = t.open(ctx)
	if err == nil {
		err = t.rehearse(ctx, &r)
	}
	if t.product != nil {
		err = errors.Join(err, t.bed.world.Close())
	}
	return r, err
}

func (t *tryout) rehearse(ctx context.Context, r *Rehearsal) error {
	began := time.Now()
	if err := t.put(ctx); err != nil {
		return err
	}
	for {
		st, err := t.status(ctx, "h1")
		if err != nil {
			return err
		}
		sv := st.service(r.Service)
		runs := sv.State == "active"
		for _, p := range sv.Processes {
			runs = runs && p.State == "running" && p.Restarts == 0
		}
		if !runs {
			r.TookMS = ms(time.Since(began))
		} else if r.Ready = time.Since(began) > time.Duration(r.TookMS*float64(time.Millisecond))+rehearsalLasts; r.Ready {
			r.Decision = t.decision(ctx, "h1", r.Service)
			break
		}
		if sv.State == "failed" && sv.Note != "" || sv.State == "held" || time.Since(began) > rehearsalTakes {
			r.Why = cmp.Or(sv.Note, "it was not ready within "+rehearsalTakes.String())
			break
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	log, err := os.ReadFile(t.bed.world.Host("h1").Log("daemon"))
	r.Output = outputOf(string(log), r.Service)
	return err
}

var outputRE = regexp.MustCompile(`(?m)^time=\S+ level=INFO msg=("(?:[^"\\]|\\.)*"|\S+) service=(\S+) process=(\S+)$`)

// outputOf is what the programs of a service have printed, by the log of its daemon: the last 40 lines.
func outputOf(log, service string) (out []string) {
	for _, m := range outputRE.FindAllStringSubmatch(log, -1) {
		text := m[1]
		if plain, err := strconv.Unquote(text); err == nil {
			text = plain
		}
		if m[2] == service && m[3] != "volume-server" {
			out = append(out, m[3]+": "+text)
		}
	}
	return out[max(0, len(out)-40):]
}
