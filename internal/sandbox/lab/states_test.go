package lab

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// way is one row of the table of states: what it is, and the commands that are said to lead out of it.
type way struct {
	state    string // "service stopped"
	commands []string
}

var quotedRE = regexp.MustCompile("`([^`]+)`")

// stateKinds maps the headings of docs/reference/states.md to the first word of a way's name.
var stateKinds = map[string]string{
	"Cluster states": "cluster", "Reasons for DEGRADED": "reason", "Service states": "service",
	"Standby states": "standby", "Member states": "member", "Check states": "check",
}

func tableOfStates(t *testing.T) []way {
	t.Helper()
	var out []way
	for _, p := range pagesOf(t, "../../../docs/reference/states.md") {
		for _, l := range strings.Split(p.text, "\n") {
			cells := strings.Split(l, "|")
			if len(cells) != 5 || strings.Contains(l, "---") || strings.TrimSpace(cells[2]) == "Meaning" {
				continue
			}
			w := way{state: stateKinds[p.title] + " " + strings.TrimSpace(cells[1])}
			for _, m := range quotedRE.FindAllStringSubmatch(cells[3], -1) {
				w.commands = append(w.commands, m[1])
			}
			out = append(out, w)
		}
	}
	return out
}

// lost is somebody in a state, with the table in hand.
type lost struct {
	*reader
	way
}

// out types the n-th command of the row on a host, with the names that stand for SERVICE and the like.
func (l *lost) out(n int, host string, names ...string) string {
	l.Helper()
	if n >= len(l.commands) {
		l.Fatalf("the row %q has no command %d", l.state, n+1)
	}
	return l.types(host, strings.NewReplacer(names...).Replace(l.commands[n]))
}

// in waits until the status on a host shows the state.
func (l *lost) in(host string, words ...string) {
	l.Helper()
	for _, w := range words {
		l.sees(host, "hanode status", w, 30*time.Second)
	}
}

// webIs waits until the row of web shows the state on a host. The word alone could also match the text of an earlier incident.
func (l *lost) webIs(host, state string) {
	l.Helper()
	l.in(host, "\nweb      "+state+" ")
}

// slowSpec is a service that takes two seconds to stop, from its first instant on, so that its states on the way can be seen: it does not heed the signal.
const slowSpec = `
service "slow" {
  nodes = ["a", "b"]

  process "sleeper" {
    start        = ["/bin/sleep", "infinity"]
    stop_signal  = "WINCH"
    stop_timeout = "2s"
  }
}
`

// ways put the cluster into each state and let the table lead out. Each begins and ends with a cluster that is protected.
var ways = map[string]func(*lost){
	"cluster NO QUORUM": func(l *lost) {
		l.dies(nodeB)
		l.dies(witnessHost)
		l.in(nodeA, "NO QUORUM")
		l.on(nodeB)
		l.out(0, nodeB)
		l.sees(nodeA, "hanode status", "quorum 2/3", 30*time.Second)
		l.boots(witnessHost)
	},
	"cluster LAST KNOWN STATE": func(l *lost) {
		l.sh(nodeB, "systemctl stop hanode")
		l.in(nodeB, "LAST KNOWN STATE")
		l.out(0, nodeB)
	},
	"reason no-standby": func(l *lost) {
		l.sh(nodeB, "systemctl stop hanode")
		l.in(nodeA, "no-standby")
		l.out(0, nodeB)
	},
	"reason witness-lost": func(l *lost) {
		l.sh(witnessHost, "systemctl stop hanode-witness")
		l.in(nodeA, "witness-lost")
		l.out(0, witnessHost)
	},
	"reason approval-needed": func(l *lost) {
		l.applies("asked.hcl", func(s string) string {
			return strings.Replace(s, `nodes = ["a", "b"]`, "nodes = [\"a\", \"b\"]\n  approvers = [\"root\"]", 1)
		})
		l.in(nodeA, "approval-needed")
		l.out(0, nodeA, "FILE", "web.hcl")
	},
	"reason fence-unverified": func(l *lost) {
		l.applies("unfenced.hcl", func(s string) string {
			return strings.Replace(s, `nodes = ["a", "b"]`, `nodes = ["a", "b"]
  hook "mailer" {
    at   = "after-start"
    exec = ["/bin/sh", "-c", "systemctl start mailer || true"]
  }`, 1)
		})
		l.in(nodeA, "fence-unverified")
		l.sees(nodeA, l.commands[0], "systemctl start", 30*time.Second)
		l.out(1, nodeA, "FILE", "web.hcl")
	},
	"reason paused": func(l *lost) {
		l.types(nodeA, "hanode pause web --for 30m")
		l.in(nodeA, "hanode resume web")
		l.out(0, nodeA, "SERVICE", "web")
	},
	"service starting": func(l *lost) {
		l.types(nodeA, "hanode service stop web --yes")
		l.types(nodeA, "hanode service start web")
		l.out(0, nodeA, "SERVICE", "web")
	},
	"service moving": func(l *lost) {
		l.applies("slow.hcl", func(s string) string { return s + slowSpec })
		l.types(nodeA, "hanode wait slow --for protected --timeout 30s")
		l.sh(nodeA, "hanode switchover slow --yes >/dev/null 2>&1 &")
		l.sees(nodeA, "hanode status", "slow     moving", 30*time.Second)
		l.out(0, nodeA, "SERVICE", "slow")
	},
	"service stopping": func(l *lost) {
		l.sh(nodeA, "hanode service stop slow --yes >/dev/null 2>&1 &")
		l.sees(nodeA, "hanode status", "slow     stopping", 30*time.Second)
		l.sees(nodeA, "hanode status", "slow     stopped", 30*time.Second)
	},
	"service stopped": func(l *lost) {
		l.out(0, nodeA, "SERVICE", "slow")
		l.types(nodeA, "hanode wait slow --for protected --timeout 30s")
		l.types(nodeA, "hanode apply --remove slow web.hcl --yes")
	},
	"service failed, after approval": func(l *lost) {
		l.applies("asked.hcl", func(s string) string {
			return strings.Replace(s, `nodes = ["a", "b"]`, "nodes = [\"a\", \"b\"]\n  approvers = [\"root\"]", 1)
		})
		l.dies(nodeA)
		l.webIs(nodeB, "failed")
		l.in(nodeB, "after approval")
		l.out(0, nodeB, "SERVICE", "web")
		l.in(nodeB, "active  b")
		l.boots(nodeA)
		l.sees(nodeA, "hanode status", "quorum 3/3", 30*time.Second)
		l.types(nodeA, "hanode apply web.hcl")
	},
	"service failed, drained": func(l *lost) {
		l.types(nodeA, "hanode member drain b")
		l.sh(nodeB, "hanode member drain a --yes --timeout 3s") // nobody can take it: it stays where it is
		l.sh(nodeA, "kill -9 $(cat /run/unit-hanode.pid)")
		l.webIs(nodeB, "failed")
		l.out(0, nodeB, "MEMBER", "b")
		l.in(nodeB, "active  b")
		l.sh(nodeA, "systemctl start hanode")
		l.types(nodeB, "hanode member undrain a")
	},
	"service failed, by force only": func(l *lost) {
		l.dies(witnessHost)
		l.stays(nodeA)
		l.dies(nodeA)
		l.boots(witnessHost)
		l.webIs(nodeB, "unknown") // failed in JSON, but a may still be serving
		l.in(nodeB, "DOWN until a returns")
		l.out(0, nodeB, "SERVICE", "web", "MEMBER", "b", "--accept-loss", "--accept-loss --yes --i-have-verified-off a")
		l.in(nodeB, "active  b")
		l.boots(nodeA)
	},
	"standby down": func(l *lost) {
		l.sh(nodeB, "mv /srv/www /srv/gone")
		for range 4 { // more often than on_failure restarts it
			l.sh(nodeB, `kill -9 $(hanode status --local --json | grep -o '"name":"http","state":"running","pid":[0-9]*' | grep -o '[0-9]*$')`)
			must(l.T, sleep(l.ctx, 1500*time.Millisecond))
		}
		l.in(nodeA, "b not ready")
		l.sh(nodeB, "mv /srv/gone /srv/www")
		l.out(0, nodeA, "SERVICE", "web")
	},
	"member unreachable": func(l *lost) {
		l.sh(nodeB, "kill -9 $(cat /run/unit-hanode.pid)")
		l.in(nodeA, "default  unreachable")
		l.out(0, nodeB)
	},
	"member drained": func(l *lost) {
		l.types(nodeA, "hanode member drain b")
		l.in(nodeA, "drained")
		l.out(0, nodeA, "MEMBER", "b")
	},
	"check paused": func(l *lost) {
		l.types(nodeA, "hanode check pause web/page")
		l.sees(nodeA, "hanode check list", "paused", 30*time.Second)
		l.out(0, nodeA, "CHECK", "web/page")
	},
	"reason one-vote": func(l *lost) {
		l.types(nodeA, "hanode member drain b")
		l.types(nodeA, "hanode member remove b --yes")
		l.in(nodeA, "one-vote")
		l.sh(nodeB, "systemctl stop hanode; rm -rf /var/lib/hanode")
		l.out(0, nodeA)
		l.types(nodeB, "hanode join --token TOKEN --name b --advertise 10.0.0.12 --unit && systemctl enable --now hanode")
	},
	"member joining": func(l *lost) { // the row before has shown it on its way
		l.sees(nodeA, "hanode member list", "b ", 30*time.Second)
	},
}

// needNone are the states out of which nobody has to be led, and those that another row leads out of.
var needNone = []string{"cluster PROTECTED", "cluster DEGRADED", "cluster DOWN", "service active"}

// applies a spec that was made of the quick start's.
func (l *lost) applies(name string, change func(string) string) {
	l.Helper()
	b, err := os.ReadFile(l.at(nodeA, "/root/web.hcl"))
	must(l.T, err)
	next := change(string(b))
	if next == string(b) {
		l.Fatal("the spec of the quick start has changed")
	}
	must(l.T, os.WriteFile(l.at(nodeA, "/root/"+name), []byte(next), 0o644))
	l.types(nodeA, "hanode apply "+name)
}

// TestEveryStateHasACommandThatLeadsOut reads the table of states, puts a cluster into each of them, types what the table says and sees it end.
func TestEveryStateHasACommandThatLeadsOut(t *testing.T) {
	rows := tableOfStates(t)
	known := map[string]bool{}
	for _, s := range needNone {
		known[s] = true
	}
	known["service held"] = true          // only earlier releases hold a service: see service:clear in internal/test/operations
	known["reason disk-full"] = true      // see TestAServiceWithAFullVolumeIsNotProtected
	known["reason quorum-at-risk"] = true // see TestVerifyEachBrokenNeedEndsProtection
	known["reason start-failed"] = true   // see TestAStandbyOnWhichTheStartFailedIsNoProtection
	known["reason check-paused"] = true   // see TestAPlannedMoveNeedsAFreshPassOfTheReplicationCheck
	known["reason check-failed"] = true   // see TestAServiceThatItsStandbyCannotReachIsNotProtected
	known["reason check-not-run"] = true  // see TestACheckThatCannotRunIsNoEvidence
	known["reason verify-pending"] = true // see TestAManualVerificationRepeatsAnUnfinishedCheck
	known["reason verify-failed"] = true  // see TestVerifyFindsFaultsAndRefusesAMove

	known["reason readers-outdated"] = true // see TestReplicationKeepsReadersOnACurrentStandby
	for _, w := range rows {
		// These reasons need two sites: see TestThePageAboutTwoSites and site_status_test.go.
		twoSites := strings.HasPrefix(w.state, "reason site-") || strings.HasPrefix(w.state, "reason remote-")
		fencing := strings.HasPrefix(w.state, "reason fence-device-") // needs a fence device: see make test-fence
		group := w.state == "reason start-order"                      // needs a group: see make test-groups
		larger := w.state == "reason no-spare-vote"                   // needs three nodes: see make test-topologies
		if ways[w.state] == nil && !known[w.state] && w.state != "reason standby-behind" && !twoSites && !fencing && !group && !larger {
			t.Errorf("the table has %q, and nobody has tried the way out", w.state)
		}
		known[w.state] = true
	}
	for s := range ways {
		if !known[s] {
			t.Errorf("%q is not in the table", s)
		}
	}
	o := quickOffice(t, 10*time.Minute)
	for _, w := range rows {
		play := ways[w.state]
		if play == nil {
			continue
		}
		if !t.Run(w.state, func(t *testing.T) {
			at := *o
			at.T = t
			l := &lost{&reader{office: &at}, w}
			l.onA()
			play(l)
			l.protected()
			o.token = at.token
		}) {
			return // the next begins with a cluster that is well
		}
	}
}
