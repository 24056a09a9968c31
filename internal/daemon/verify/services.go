package verify

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

var (
	movable     = eachService.where("that runs on one node", failsOver)
	withProcess = eachService.where("with a process", hasProcesses)
)

// Mentions reports whether a text contains an address, and not merely a longer one that begins with it.
func Mentions(text string, addr netip.Addr) bool {
	inAddress := "0123456789abcdefABCDEF:"
	if addr.Is4() {
		inAddress = "0123456789."
	}
	return slices.ContainsFunc(strings.FieldsFunc(text, func(r rune) bool { return !strings.ContainsRune(inAddress, r) }), func(word string) bool {
		found, err := netip.ParseAddr(word)
		return err == nil && found == addr
	})
}

var serviceChecks = []Check{
	{"service.running", "The service is running", "see hanode explain SERVICE", Monitored, runningHere, func(s *Subject) Result {
		return failIf(s.State.ProtectionWithinSite() == api.Down, "%s", strings.TrimSuffix("the service is "+s.State.State+": "+s.State.Note, ": "))
	}},
	{"service.protected", "The service would fail over now", "see hanode explain SERVICE", Monitored, runningHere, func(s *Subject) Result {
		return warnIf(s.State.ProtectionWithinSite() != api.Protected, "the service is not protected (%s)", list(append([]string{s.State.ProtectionWithinSite()}, s.State.ReasonsWithinSite()...)))
	}},
	{"service.standby-ready", "Each node passes the readiness test for a takeover", "fix the problem on that node; hanode tests it again automatically", Monitored, eachDeployment, func(s *Subject) Result {
		why := need(s, s.Here.Unready)
		return failIf(why != "", "the node could not take over: %s", why)
	}},
	{"service.second-node", "The service has a second node", "add a node to nodes = [...]", Advisory, movable, func(s *Subject) Result {
		return warnIf(len(s.Service.Nodes) < 2, "the service has only one node at this site")
	}},
	{"service.fenceable", "The service can be fenced on every node", "see hanode alarm list", Monitored, movable, fromAlarms(fail, alarm.FenceUnverified, alarm.NoGuard, alarm.Gate, alarm.NotShut)},
	{"service.not-paused", "Automatic failover is not suspended", "run hanode resume SERVICE, or hanode service clear SERVICE", Advisory, eachService, func(s *Subject) Result {
		return worst(failIf(s.State.State == api.StateHeld, "the service has reached its failover limit").
			do("fix the cause, then run hanode service clear "+s.Service.Name),
			warnIf(slices.Contains(s.State.ProtectionReasons, api.ReasonHeld), "the failover limit delays the move of a failed program").do("run hanode service clear "+s.Service.Name),
			warnIf(s.State.PausedUntil.After(s.Now), "automatic actions are paused until %s", s.State.PausedUntil.UTC().Format(time.RFC3339)).do("run hanode resume "+s.Service.Name))
	}},
	{"service.not-avoiding", "The service avoids no node indefinitely", "run hanode service avoid SERVICE --clear", Advisory, movable, func(s *Subject) Result {
		return each(s, s.State.Avoids, func(a *api.Avoided) Result {
			return warnIf(a.Until.IsZero(), "%s has excluded %s without a time limit", a.By, a.Node)
		})
	}},
	{"service.failure-policy", "A failed process leads to a failover", `set then = "failover" in the on_failure block`, Advisory, withProcess.where("that runs on one node", failsOver), func(s *Subject) Result {
		return warnIf(s.Service.OnFailure.Then != "failover", "on_failure has then = %q, so the service does not move when its process fails", s.Service.OnFailure.Then)
	}},
	{"service.capacity", "The services fit after the loss of any one node", "raise capacity, lower load, or add a node", Advisory,
		movable.where("and has a load", func(s *Subject) bool { return s.Service.Load > 0 && len(s.Service.Nodes) > 1 && s.State.Active != "" }), fitsElsewhere},
	{"service.has-check", "The service has a health check", "add a check block that sends the application a request", Advisory, withProcess, func(s *Subject) Result {
		watched := slices.ContainsFunc(s.Service.Checks, func(c cluster.CheckSpec) bool { return slices.Contains(c.From, "active") })
		return warnIf(!watched && !hasAgent(s), "no check runs on the active node, so a hung process is not detected")
	}},
	{"service.check-target", "Health checks do not depend on the virtual IP", "use 127.0.0.1 in the check", Advisory, eachService.where("with a virtual IP", hasVIPs), func(s *Subject) Result {
		return each(s, s.Service.Checks, func(c *cluster.CheckSpec) Result {
			viaVIP := slices.ContainsFunc(s.Service.VIPs, func(v cluster.VIPSpec) bool { return Mentions(c.Target, v.Prefix.Addr()) })
			return warnIf(viaVIP && slices.Contains(c.From, "standby"), "check %s uses the virtual IP, so on a standby it tests the active node", c.Name)
		})
	}},
	{"service.checks-succeed", "All health checks succeed", "see hanode check list", Monitored,
		runningHere.where("and has a check", func(s *Subject) bool { return len(s.State.Checks) > 0 }), func(s *Subject) Result {
			return each(s, s.State.Checks, func(c *api.Check) Result {
				if c.State == "unknown" {
					return skip("check %s has no result yet", c.Name)
				}
				return warnIf(c.State != "ok", "check %s is %s on %s: %s", c.Name, c.State, c.From, c.Output)
			})
		}},
	{"service.check-margin", "Health checks take less than half of their timeout", "raise the timeout of the check", Advisory,
		runningHere.where("and has a check", func(s *Subject) bool { return len(s.State.Checks) > 0 }), func(s *Subject) Result {
			return each(s, s.State.Checks, func(c *api.Check) Result {
				at := slices.IndexFunc(s.Service.Checks, func(k cluster.CheckSpec) bool { return k.Name == c.Name })
				if at < 0 || c.State != "ok" {
					return skip("check %s has no successful result", c.Name)
				}
				limit := s.Service.Checks[at].Timeout
				return warnIf(limit > 0 && c.TookMs.D() > limit/2, "check %s took %s of its %s, so a busy moment can fail it", c.Name, human.Duration(c.TookMs.D()), human.Duration(limit))
			})
		}},
	{"service.start-timeout", "The last start took less than half of start_timeout", "raise start_timeout, because a start after a crash takes longer", Advisory, withProcess, func(s *Subject) Result {
		if s.State.LastMove == nil || s.State.LastMove.ReadyMs < 0 {
			return skip("no start has been measured")
		}
		var limit time.Duration
		for _, p := range s.Service.Processes {
			limit += p.StartTimeout
		}
		took := s.State.LastMove.ReadyMs.D() - max(s.State.LastMove.OutageMs.D(), 0)
		return warnIf(took > limit/2, "the last start took %s, and start_timeout allows %s", human.Duration(took), human.Duration(limit))
	}},
	{"service.restarts", "No process has been restarted three times", "find the cause in the service's log", Advisory, runningHere.where("and has a process", hasProcesses), func(s *Subject) Result {
		if len(s.State.Processes) == 0 {
			return skip("no node has reported the processes")
		}
		return each(s, s.State.Processes, func(p *api.Process) Result {
			return warnIf(p.Restarts >= 3, "process %s has been restarted %d times", p.Name, p.Restarts)
		})
	}},
	{"service.hooks", "No hook has failed", "see hanode alarm list", Monitored,
		eachService.where("with a hook", func(s *Subject) bool { return len(s.Service.Hooks) > 0 }), fromAlarms(warn, alarm.HookFailed)},
	{"service.current-code", "No process runs a replaced executable or library", "switch the service over, or restart it", Monitored, withProcess, fromAlarms(warn, alarm.OldCode)},
	{"service.practiced", "The service has moved within 90 days", "test the standby with hanode switchover SERVICE", Advisory,
		movable.where("and has a standby", func(s *Subject) bool { return len(s.Service.Nodes) > 1 }), func(s *Subject) Result {
			m := s.State.LastMove
			if m == nil {
				return skip("no move is on record")
			}
			return warnIf(s.Now.Sub(m.At.Time) > 90*day, "the service last started or moved on %s", m.At.UTC().Format(time.DateOnly))
		}},
}

// fitsElsewhere warns if no other node of the service has the capacity for it, next to what runs there now and what would fail over with it.
func fitsElsewhere(s *Subject) Result {
	for _, node := range s.Service.Nodes {
		free := 100
		if n, ok := s.Spec.Nodes[node]; ok {
			free = n.Capacity
		}
		for _, other := range s.Spec.Services {
			st := s.Status.Service(other.Name)
			if st == nil || other.Name == s.Service.Name || other.Priority < s.Service.Priority {
				continue
			}
			if st.Active == node || st.Active == s.State.Active && st.Standby == node && s.State.Standby != node {
				free -= other.Load
			}
		}
		if node != s.State.Active && free >= s.Service.Load {
			return pass
		}
	}
	return warnIf(true, "if %s fails, no other node has the capacity for a load of %d", s.State.Active, s.Service.Load)
}

var operationChecks = []Check{
	{"alert.configured", "An alert receives the alarms of each service", "add an alert block to the spec, unless your monitoring reads the metrics", Advisory, eachService, func(s *Subject) Result {
		return warnIf(len(s.Spec.Alerts)+len(s.Service.Alerts) == 0, "no alert is configured, so a failover sends no notification")
	}},
	{"alert.delivered", "No alert has failed to deliver", "fix the alert, and run hanode alert test", Monitored, theCluster, fromAlarms(fail, alarm.AlertBroken)},
	{"alert.failover-reviewed", "The last failover has been acknowledged", "review hanode explain, then run hanode alarm ack failed-over", Monitored, movable, fromAlarms(warn, alarm.FailedOver)},
	{"alert.failover-rate", "There were fewer than three failovers in the last day", "find the cause with hanode explain", Advisory, movable, func(s *Subject) Result {
		n := 0
		for _, d := range need(s, s.Decisions) {
			if d.Service == s.Service.Name && d.Kind == "failover" && s.Now.Sub(d.At.Time) < day {
				n++
			}
		}
		return warnIf(n >= 3, "the service has failed over %d times in 24 hours", n)
	}},
	{"access.approvers", "Each approver has an account", "create the user or a credential, or correct approvers", Advisory,
		eachDeployment.where("with approvers", func(s *Subject) bool { return len(s.Service.Approvers) > 0 }), func(s *Subject) Result {
			missing := slices.DeleteFunc(slices.Clone(need(s, s.Here.Approvers)), func(name string) bool {
				return slices.ContainsFunc(need(s, s.Operators), func(o api.RemoteOperator) bool { return o.Name == name })
			})
			return warnIf(len(missing) > 0, "%s is neither a local user nor a remote operator, and so cannot approve a failover", list(missing))
		}},
	{"access.administrators", "Destructive commands are restricted to administrators", "create the group hanode-admin, and add the administrators to it", Advisory, eachNode, func(s *Subject) Result {
		users := need(s, s.Node.Host.Operators)
		return warnIf(len(users) > 0 && !need(s, s.Node.Host.AdminGroup), "there is no group hanode-admin, so %s may force a failover or remove members", list(users))
	}},
	{"access.state-directory", "Only root can modify the state directory or read its keys", "run chmod 700 on the state directory, and chmod 600 on ca.key", Advisory, eachNode, func(s *Subject) Result {
		dir, key := need(s, s.Node.Host.StateMode), need(s, s.Node.Host.CAKeyMode)
		return worst(failIf(dir&0o002 != 0, "the state directory has mode %04o", dir), failIf(key&0o077 != 0, "ca.key has mode %04o", key).onlyWarnIf(dir&0o011 == 0))
	}},
	{"access.credentials", "No operator credential expires within 14 days", "run hanode operator create NAME, or hanode operator remove NAME", Advisory, theCluster, func(s *Subject) Result {
		return each(s, need(s, s.Operators), func(o *api.RemoteOperator) Result {
			return warnIf(o.Until.Sub(s.Now) < 14*day, "the credential of %s is valid only until %s", o.Name, o.Until.UTC().Format(time.DateOnly))
		})
	}},
	{"access.tokens", "No unused join token is valid for more than another day", "keep the token secret until it expires, and create tokens with a shorter --ttl", Advisory, theCluster, func(s *Subject) Result {
		return each(s, s.Tokens, func(until *time.Time) Result {
			return warnIf(until.Sub(s.Now) > day, "an unused token lets a machine join until %s", until.UTC().Format(time.DateOnly))
		})
	}},
}
