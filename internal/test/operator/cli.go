package operator

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	service = "db"
	volume  = service + "/data"

	exitUsage   = 2
	exitRefused = 3
)

// The parts of the product's JSON that the operator reads.
type (
	status struct {
		Source   string
		Cluster  struct{ Quorum bool }
		Services []serviceStatus
		Alarms   []struct{ Code, Member, Text, Remedy string }
	}
	serviceStatus struct {
		ProtectionReasons []string `json:"protection_reasons"`

		State, Protection, Active, Standby string
		Outlook                            string   // absent in the released versions
		IfActiveFails                      string   `json:"if_active_fails"`
		InSync                             []string `json:"in_sync"`
		Remedy                             *remedy
		Operator                           struct{ State string } `json:"operator_state"`
		Volumes                            []volumeStatus
	}
	volumeStatus struct {
		Mode string
		Sets []struct {
			Member, Set  string
			Acknowledged bool
			NeverSynced  bool `json:"never_synced"`
		} `json:"set_aside"`
	}
	setList struct {
		Sets []struct {
			Node, Set string
			Files     []struct {
				Volume string
				Paths  []string
			}
		}
	}
	remedy struct {
		Command     []string
		Node        string
		CanLoseData bool     `json:"can_lose_data"`
		VerifyOff   []string `json:"verify_off"`
	}
	siteStatus struct {
		Services []struct {
			State  string
			LossMs float64 `json:"possible_loss_ms"`
		}
		Copies []siteCopy
	}
	siteCopy struct{ Service, Node, State, Unable string }
	plan     struct {
		Warnings    []string
		Risk        risk
		Discard     []string
		VerifiedOff []string `json:"verified_off"`
	}
	risk struct {
		Bytes, Operations int
		AgeMs             float64 `json:"age_ms"`
		Unknown           bool
		Text              string
	}
)

// failoverTarget returns the node to which status announces an automatic failover.
func (sv serviceStatus) failoverTarget() (node string, announced bool) {
	if sv.Outlook == "" {
		return strings.CutSuffix(sv.IfActiveFails, " takes over by itself") // released name
	}
	return sv.Standby, sv.Outlook == "failover"
}

// labelOf returns what the status says about a divergent set, or "" if it does not show the set.
func (sv serviceStatus) labelOf(node, name string) string {
	for _, v := range sv.Volumes {
		for _, d := range v.Sets {
			switch {
			case d.Member != node || d.Set != name:
			case d.NeverSynced:
				return neverFsynced
			case d.Acknowledged:
				return mayBeAcknowledged
			default:
				return neverAcknowledged
			}
		}
	}
	return ""
}

// nothing reports whether the plan's screen says "At risk: nothing".
func (r risk) nothing() bool { return r.Bytes == 0 && r.Operations == 0 && !r.Unknown }

func millis(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

func (s *scenario) program(m *machine) string {
	if m.witness {
		return filepath.Join(s.Programs, "witness")
	}
	return filepath.Join(s.Programs, "hanode")
}

func (s *scenario) env(m *machine) []string {
	env := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + m.host.Dir(), "HANODE_SOCKET=/run/hanode.sock"}
	if group := m.host.Cgroup(); group != "" {
		env = append(env, "HANODE_CGROUP="+group)
	}
	return env
}

func (s *scenario) exec(m *machine, args ...string) world.Result {
	res, err := m.host.Exec(s.ctx, world.Cmd{Argv: append([]string{s.program(m)}, args...), Env: s.env(m), Timeout: 2 * patience})
	s.must(err)
	return res
}

// show runs a command, and adds it to the transcript with its screen.
func (s *scenario) show(m *machine, args ...string) world.Result {
	line := slices.Clone(args)
	if i := slices.Index(line, "--token"); i >= 0 {
		line[i+1] = "TOKEN"
	}
	fmt.Fprintf(s.transcript, "%s  %s#  hanode %s\n", clock(time.Now()), m.name, strings.Join(line, " "))
	res := s.exec(m, args...)
	for line := range strings.Lines(string(res.Stderr) + string(res.Stdout)) {
		fmt.Fprintf(s.transcript, "        %s\n", strings.TrimRight(line, "\n"))
	}
	if res.Exit != 0 {
		fmt.Fprintf(s.transcript, "        [exit status %d]\n", res.Exit)
	}
	return res
}

// ask runs a command with --json, and reports whether it succeeded.
func (s *scenario) ask(answer any, m *machine, args ...string) bool {
	res := s.exec(m, append(slices.Clip(args), "--json")...)
	return res.Exit == 0 && json.Unmarshal(res.Stdout, answer) == nil
}

// status returns what a node's running daemon says. ok is false if it does not answer or does not know the service.
func (s *scenario) status(m *machine) (sv serviceStatus, quorum, ok bool) {
	var st status
	if m == nil || !m.running() || json.Unmarshal(s.exec(m, "status", "--json").Stdout, &st) != nil || st.Source == "last-known" || len(st.Services) == 0 {
		return sv, st.Cluster.Quorum, false
	}
	return st.Services[0], st.Cluster.Quorum, true
}

// token runs a command that prints a token, and returns "" if it fails.
func (s *scenario) token(m *machine, args ...string) string {
	var answer struct{ Token json.RawMessage }
	res := s.exec(m, append(slices.Clip(args), "--json")...)
	fmt.Fprintf(s.transcript, "%s  %s#  hanode %s\n", clock(time.Now()), m.name, strings.Join(args, " "))
	if res.Exit != 0 || json.Unmarshal(res.Stdout, &answer) != nil {
		fmt.Fprintf(s.transcript, "        %s\n        [exit status %d]\n", strings.Join(strings.Fields(string(res.Stdout)+string(res.Stderr)), " "), res.Exit)
		return ""
	}
	var inner struct{ Token string }
	if json.Unmarshal(answer.Token, &inner.Token) != nil {
		_ = json.Unmarshal(answer.Token, &inner) // "member replace" nests it; anything else leaves it empty
	}
	return inner.Token
}

// console chooses the node of a site on which the operator types: one with quorum, if there is any. It may return nil.
func (s *scenario) console(at *site) *machine {
	nodes := s.runningAt(at)
	first := pick(s, nodes)
	if len(nodes) > 1 {
		for _, m := range append([]*machine{first}, nodes...) {
			if _, quorum, _ := s.status(m); quorum {
				return m
			}
		}
	}
	return first
}

// awaitDaemon waits until the daemon of a node answers.
func (s *scenario) awaitDaemon(m *machine) bool {
	return m.witness || s.within(patience/2, 300*time.Millisecond, func() bool {
		var st status
		return json.Unmarshal(s.exec(m, "status", "--local", "--json").Stdout, &st) == nil && st.Source != "" && st.Source != "last-known"
	})
}
