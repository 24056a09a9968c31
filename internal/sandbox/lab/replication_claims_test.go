package lab

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// claimState is a state in which the claims of the status are tested. The primary is always a.
type claimState struct {
	name    string
	modes   string // all by default
	third   bool   // there is a node c
	maxLag  string // in mode async; 2s by default
	enter   func(*claimBed)
	release func(*claimBed) // ends a fault of the standby after the primary has failed, without giving it more data
	returns bool            // the primary is powered on again, although there may be a remedy
	instead func(*claimBed) // replaces the failure of the primary
}

func dropWAL(c *claimBed) { c.signalDB("b", "KILL", "walreceiver") }

func fallBehind(c *claimBed) {
	c.stopReplication("b")
	c.awaitDropped("b")
}

func loseStandby(c *claimBed) {
	c.kill("b")
	c.awaitDropped("b")
}

var claimStates = []claimState{
	{name: "healthy", enter: (*claimBed).loseEachOtherMember},
	{name: "standby-down", enter: loseStandby, release: func(c *claimBed) { c.powerOn("b") }},
	{name: "standby-behind", enter: fallBehind, release: dropWAL, returns: true},
	{name: "standby-within-max-lag", modes: "async", maxLag: "20s", release: dropWAL, enter: func(c *claimBed) { c.stopReplication("b") }},
	{name: "standby-frozen", release: func(c *claimBed) { must(c.T, c.bed.world.Host(c.host("b")).Thaw(c.ctx)) }, enter: func(c *claimBed) {
		must(c.T, c.bed.world.Host(c.host("b")).Freeze(c.ctx))
		c.awaitDropped("b")
	}},
	{name: "standby-cloning", returns: true, enter: func(c *claimBed) {
		loseStandby(c)
		must(c.T, sleep(c.ctx, time.Second))
		c.signalDB("a", "STOP", "checkpointer") // a clone begins with a checkpoint
		must(c.T, c.bed.world.Host(c.host("b")).Start(c.ctx))
		must(c.T, c.boot(c.ctx, c.member("b")))
		c.on("b", "rm -r "+dbData)
		must(c.T, c.run(c.ctx, c.member("b")))
		c.awaitReplica("b", api.DatabaseCloning)
	}},
	{name: "replay-paused", enter: func(c *claimBed) {
		c.mustSQL(c.member("b").address, "select pg_wal_replay_pause()")
		c.awaitReplica("b", api.DatabaseUnusable)
	}},
	{name: "primary-alone", returns: true, release: func(c *claimBed) { c.powerOn("witness"); c.powerOn("b") }, enter: func(c *claimBed) {
		c.kill("witness")
		c.awaitDB("the service is pinned", func(v *api.Service) bool { return v.PinnedTo == "a" })
		c.kill("b")
	}},
	{name: "three-nodes", modes: "strict", third: true, enter: (*claimBed).loseEachOtherMember},
	{name: "one-of-two-standbys-behind", third: true, enter: fallBehind, release: dropWAL},
	{name: "commits-blocked", modes: "strict", enter: loseStandby, instead: (*claimBed).continueOnOneNode},
	{name: "removed", modes: "sync", enter: func(*claimBed) {}, instead: (*claimBed).remove},
}

// TestReplicationClaimsComeTrue acts on what the status says about a real database.
func TestReplicationClaimsComeTrue(t *testing.T) {
	longReplicationTest(t)
	for _, s := range claimStates {
		for _, mode := range strings.Fields(cmp.Or(s.modes, "sync strict async")) {
			t.Run(s.name+"/"+mode, func(t *testing.T) {
				keys, nodes := "mode = "+strconv.Quote(mode), []string{"a", "b"}
				if mode == "async" {
					keys += "\nmax_lag = " + strconv.Quote(cmp.Or(s.maxLag, "2s"))
				}
				if s.third {
					nodes = append(nodes, "c")
				}
				b, w := startDB(t, keys, nodes...)
				c := &claimBed{b, w}
				s.enter(c)
				st := c.checkPresent()
				c.checkRefusedSwitchover()
				if s.instead != nil {
					s.instead(c)
					return
				}
				c.losePrimary(st.Service("db"), s)
			})
		}
	}
}

type claimBed struct {
	*dbBed
	w *writers
}

func (c *claimBed) awaitReplica(node, state string) {
	c.Helper()
	c.awaitDB(node+" is "+state, func(v *api.Service) bool {
		r := v.Replication.Replica(node)
		return r != nil && r.State == state
	})
}

// settled returns the status once its claims have stayed the same for longer than hanode needs to notice a stalled standby.
func (c *claimBed) settled() (st *api.Status) {
	c.Helper()
	last, since := "", time.Now()
	c.until("the status is stable", func() bool {
		st = c.clusterStatus()
		v := st.Service("db")
		if now := st.Headline.Impact + v.Protection + v.IfActiveFails + strings.Join(v.InSync, ","); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > 3*time.Second
	})
	return st
}

// probe reports what a new client of the virtual IP gets.
func (c *claimBed) probe() (reads, commits bool) {
	if _, err := c.sql(jobVIP, 2*time.Second, "select count(*) from acks"); err != nil {
		return false, false
	}
	_, err := c.sql(jobVIP, 2*time.Second, "insert into acks values ("+strconv.FormatInt(c.w.next.Add(1), 10)+")")
	return true, err == nil
}

// checkPresent compares the headline and the replicas' positions with the databases.
func (c *claimBed) checkPresent() *api.Status {
	c.Helper()
	st := c.settled()
	v, h := st.Service("db"), st.Headline
	c.Logf("%s %s. If the active node fails: %s", h.Line(), strings.ToUpper(v.Protection), v.IfActiveFails)
	reads, commits := c.probe()
	var holds bool
	switch h.Impact {
	case "db is serving clients.":
		holds = commits
	case "db is answering reads, but commits are blocked.":
		holds = reads && !commits
	case "db is down.":
		holds = !reads
	case "It is unknown whether db is serving clients.":
		holds = v.PinnedTo != "" && v.Active == "" // that node could be serving behind a network partition
	}
	if !holds || v.Protection == api.Protected && !commits || reads && strings.Contains(h.Title, "db failed on") {
		c.Errorf("reads work: %v, commits work: %v, but the status says:\n%s", reads, commits, c.shown())
	}
	for _, in := range st.Incidents {
		if reads && strings.Contains(in.Summary, "still down") {
			c.Errorf("reads work, but an incident says %q", in.Summary)
		}
	}
	for _, a := range st.Alarms {
		if a.Code == "down" && reads || a.Code == "commits-blocked" && commits {
			c.Errorf("reads work: %v, commits work: %v, but an alarm says %q", reads, commits, a.Text)
		}
	}
	for _, r := range v.Replication.Replicas {
		if r.State != api.DatabaseStreaming || r.Lag == nil {
			continue
		}
		has, err := c.sql(c.member(r.Member).address, time.Second, "select pg_last_wal_receive_lsn() >= '"+r.Position+"'")
		if err == nil && has[0] != "t" {
			c.Errorf("%s has not reached its reported position %s", r.Member, r.Position)
		}
	}
	return st
}

func (c *claimBed) shown() string {
	out, _ := c.command(c.ctx, c.running(), "status")
	return string(out)
}

func (c *claimBed) switchoverPlan() (*api.Plan, error) {
	c.Helper()
	out, err := c.command(c.ctx, c.running(), "switchover", "db", "--to", "b", "--plan", "--json")
	if err != nil {
		return nil, err
	}
	plan := new(api.Plan)
	must(c.T, json.Unmarshal(out, plan))
	return plan, nil
}

// checkRefusedSwitchover requires that a command whose plan is refused is refused too, and that no plan moves to a standby outside the in-sync set.
func (c *claimBed) checkRefusedSwitchover() {
	c.Helper()
	plan, err := c.switchoverPlan()
	if err == nil {
		if !slices.Contains(c.db().InSync, "b") {
			c.Errorf("b is not in sync, but a switchover is planned: %+v", plan)
		}
		return
	}
	if _, ran := c.command(c.ctx, c.running(), "switchover", "db", "--to", "b", "--yes"); ran == nil || c.db().Active != "a" {
		c.Fatalf("the switchover ran, although its plan was refused: %v", err)
	}
}

// loseEachOtherMember tests a switchover, and PROTECTED against the failure of the standby and of the witness.
func (c *claimBed) loseEachOtherMember() {
	plan, err := c.switchoverPlan()
	if must(c.T, err); !plan.Risk.None() {
		c.Errorf("a switchover of a healthy database has the risk %+v", plan.Risk)
	}
	for _, to := range []string{"b", "a"} {
		c.hanodeOK("switchover", "db", "--to", to, "--yes")
		c.awaitInSync()
		c.w.awaitCommits()
	}
	c.checkLoss("the plan of the switchover", 0, time.Now())
	for _, m := range c.members {
		if m.name == "a" {
			continue
		}
		blocks := c.db().CommitsNeed(m.name) // the consoles show this forecast
		c.kill(m.name)
		c.awaitDB("the failure is noticed", func(*api.Service) bool { return c.clusterStatus().Member(m.name).State != api.MemberUp })
		if !blocks {
			c.w.awaitCommits()
		}
		if v := c.checkPresent().Service("db"); v.Active != "a" || v.Replication.Blocked != blocks {
			c.Errorf("PROTECTED did not cover the failure of %s:\n%s", m.name, c.shown())
		}
		c.powerOn(m.name)
		c.awaitInSync()
	}
}

// checkLoss requires every acknowledged commit, except those of the allowed time before a failure. The writers then start again.
func (c *claimBed) checkLoss(claim string, allowed time.Duration, failed time.Time) (lost []ack) {
	c.Helper()
	lost = c.w.missing(jobVIP)
	if len(lost) > 0 && (allowed == 0 || failed.Sub(lost[0].ended) > allowed) {
		c.Errorf("%s allowed a loss of %v, but %d commits of %v are missing", claim, allowed, len(lost), failed.Sub(lost[0].ended))
	}
	c.Logf("after %s, %d of %d acknowledged commits are missing", claim, len(lost), len(c.w.acks))
	c.w = c.writersWith("", c.w.next.Load(), 3*time.Second, 10*time.Millisecond, c.everywhere()...)
	return lost
}

var failoverForecast = regexp.MustCompile(`^automatic failover to (\w+)(, reads only)?(?:, may lose (\d+) s)?$`)

// losePrimary tests the forecast in a status, and then the remedy.
func (c *claimBed) losePrimary(before *api.Service, s claimState) {
	c.kill("a")
	failed := time.Now()
	if s.release != nil {
		s.release(c)
	}
	claim := strconv.Quote(before.IfActiveFails)
	if m := failoverForecast.FindStringSubmatch(before.IfActiveFails); m != nil {
		c.awaitActive(m[1])
		if m[2] == "" {
			c.w.awaitCommits()
		}
		// A standby that was not in sync may catch up, and end the wait sooner than forecast.
		if v := c.checkPresent().Service("db"); m[2] != "" && len(c.nodes) == 2 && !v.Replication.Blocked {
			c.Errorf("the forecast was %s, but commits are not blocked", claim)
		}
		seconds, _ := strconv.Atoi(m[3])
		lost := c.checkLoss(claim, time.Duration(seconds)*time.Second, failed)
		explained := strings.Join(strings.Fields(c.hanodeOK("explain", "db")), " ")
		if len(lost) > 0 && !strings.Contains(explained, "possibly the commits of the last "+m[3]+" s") {
			c.Errorf("%d commits are lost, but explain says: %s", len(lost), explained)
		}
		return
	}
	if before.IfActiveFails != api.DownUntil("a") || before.Protection == api.Protected {
		c.Fatalf("cannot test the forecast %s of a service that is %s", claim, before.Protection)
	}
	c.staysDown(c.w)
	if r := c.checkPresent().Service("db").Remedy; r != nil && !s.returns {
		c.follow(r, failed)
		return
	}
	c.powerOn("a")
	c.awaitDB("the service is active", func(v *api.Service) bool { return v.State == api.StateActive })
	c.checkLoss(claim, 0, failed)
}

// follow runs a remedy, which must start the service and must have warned of any loss.
func (c *claimBed) follow(r *api.Remedy, failed time.Time) {
	c.Logf("remedy: %s", r.Sentence())
	c.ok(c.host(r.Node), append(r.Command[1:], "--yes")...)
	c.awaitActive(r.Node)
	c.checkPresent()
	allowed := time.Duration(0)
	if r.CanLoseData {
		allowed = time.Hour
	}
	c.checkLoss("the remedy", allowed, failed)
	c.powerOn("a")
	c.awaitInSync()
	c.w.awaitCommits()
}

// continueOnOneNode follows the remedy of the alarm commits-blocked.
func (c *claimBed) continueOnOneNode() {
	if !slices.ContainsFunc(c.clusterStatus().Alarms, func(a api.Alarm) bool {
		return a.Code == "commits-blocked" && strings.Contains(a.Remedy, `set mode = "sync", remove the unreachable nodes from nodes, and run hanode apply`)
	}) {
		c.Fatalf("the remedy has changed:\n%s", c.shown())
	}
	c.nodes = []string{"a"}
	c.applySpec(c.serviceSpec("wan", `mode = "sync"`, ""))
	c.w.awaitCommits()
	c.checkPresent()
	c.checkLoss("the alarm's remedy", 0, time.Now())
}

// remove tests the plan's claim that the data directories are kept.
func (c *claimBed) remove() {
	file := filepath.Join(c.shared, "empty.hcl")
	head, _, _ := strings.Cut(c.serviceSpec("wan", "", ""), "service ")
	must(c.T, os.WriteFile(file, []byte(head), 0o644))
	plan := strings.Join(strings.Fields(c.hanodeOK("apply", file, "--remove", "db", "--plan")), " ")
	c.Log(plan)
	if !strings.Contains(plan, dbData+" is kept on every node") {
		c.Errorf("the plan does not say what is kept: %s", plan)
	}
	c.w.stop()
	if said := plan + c.hanodeOK("apply", file, "--remove", "db", "--yes"); strings.Contains(said, "volume") {
		c.Errorf("the service has no volumes: %s", said)
	}
	for _, node := range c.nodes {
		c.until("the database has stopped on "+node, func() bool { return c.on(node, "pgrep -c -u postgres || true") == "0" })
		query := "rm -f " + dbData + "/standby.signal; echo 'select count(*) from acks' | (" + asPostgres(c.bin+"/postgres --single -D "+dbData+" postgres") + ")"
		rows := 0
		if m := regexp.MustCompile(`count = "(\d+)"`).FindStringSubmatch(c.on(node, query)); m != nil {
			rows, _ = strconv.Atoi(m[1])
		}
		if rows < len(c.w.acks) {
			c.Errorf("%s has %d rows after %d acknowledged commits", node, rows, len(c.w.acks))
		}
	}
}
