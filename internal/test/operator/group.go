package operator

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// In some scenarios the service is in a group with a front end, which has no volume and starts after it.
// The operator keeps naming the service, so every site command has to move the front end too.
const (
	frontEnd     = "web"
	frontCommand = "operator-front"
	frontFile    = "front"

	groupSplit    = "group-split"    // members of the group ran at both sites at the same time
	groupStranded = "group-stranded" // the front end does not run at the site of the service

	claimGroupWhole = "claim: the group was never split, and runs at one site"
)

// hasGroup leaves the low seeds as they are, because TestFixedSeeds depends on their course.
func hasGroup(seed uint64) bool { return seed > 100 && seed%3 == 0 }

// frontBlock is the front end, with the same nodes and sites as the service.
func (s *scenario) frontBlock(sp spec) string {
	if !hasGroup(s.Seed) {
		return ""
	}
	return fmt.Sprintf("service %q {\n  nodes = %s\n  group = \"shop\"\n  after = [%q]\n%s  process \"front\" {\n    start = %s\n    ready = \"started\"\n  }\n}\n",
		frontEnd, quoted(sp.nodes), service, s.siteKeys(sp), quoted([]string{s.Self, frontCommand, s.Dir}))
}

// wholeGroup makes "service start" apply to the front end too, which a restore stops as well.
func (s *scenario) wholeGroup(args ...string) []string {
	if hasGroup(s.Seed) {
		return append(args, "--group")
	}
	return args
}

// UnmarshalJSON keeps only the replicas of the service with data.
func (st *siteStatus) UnmarshalJSON(b []byte) error {
	type plain siteStatus
	err := json.Unmarshal(b, (*plain)(st))
	st.Copies = slices.DeleteFunc(st.Copies, func(c siteCopy) bool { return c.Service == frontEnd })
	return err
}

// runFront is the front end. It reports where it runs until it is stopped.
func runFront(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, frontFile), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	for tick := time.Tick(writeEvery); err == nil; <-tick {
		_, err = fmt.Fprintln(f, os.Getenv("HANODE_NODE"), time.Now().UnixNano())
	}
	return err
}

// sign is a moment at which a member of the group ran on a node.
type sign struct {
	member, node string
	at           time.Time
}

func (s *scenario) frontSigns() (signs []sign) {
	text, _ := os.ReadFile(filepath.Join(s.Dir, frontFile)) // absent until the front end has started
	for line := range strings.Lines(string(text)) {
		var node string
		var at int64
		if _, err := fmt.Sscan(line, &node, &at); err == nil && strings.HasSuffix(line, "\n") {
			signs = append(signs, sign{frontEnd, node, time.Unix(0, at)})
		}
	}
	return signs
}

// findSplit describes a sign at one site between two signs at the other, less than a second apart. It returns "" if there is none.
func findSplit(signs []sign, siteOf func(node string) string) string {
	slices.SortStableFunc(signs, func(a, b sign) int { return a.at.Compare(b.at) })
	last := map[string]int{}
	for i, now := range signs {
		if k, seen := last[siteOf(now.node)]; seen && k < i-1 && now.at.Sub(signs[k].at) < time.Second {
			other := signs[k+1]
			return fmt.Sprintf("%s ran on %s at %s, while %s ran on %s", other.member, other.node, clock(other.at), now.member, now.node)
		}
		last[siteOf(now.node)] = i
	}
	return ""
}

// checkGroup is called after a repair, when the service is up.
func (s *scenario) checkGroup() {
	if !hasGroup(s.Seed) {
		return
	}
	since := time.Now()
	if !s.within(patience, time.Second, func() bool {
		return slices.ContainsFunc(s.frontSigns(), func(x sign) bool { return x.at.After(since) && s.machine(x.node).site == s.holder() })
	}) {
		s.violated(groupStranded, "%s runs at %s, but %s does not", service, s.holder().name, frontEnd)
	}
	signs := s.frontSigns()
	for _, r := range s.judge.runs {
		for _, a := range r.acks {
			signs = append(signs, sign{service, r.node, a.Began})
		}
	}
	if split := findSplit(signs, s.judge.siteOf); split != "" {
		s.violated(groupSplit, "%s", split)
	}
	s.count(claimGroupWhole)
}
