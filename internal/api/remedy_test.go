package api

import (
	"strings"
	"testing"
)

func TestARefusalListsTheLeastHarmfulRemedyFirst(t *testing.T) {
	e := Refusal("refused", "", "wait").
		Offer("if a is lost,", OpMemberRemove.Command(MemberRequest{Name: "a"})).
		Offer("otherwise", OpSiteSwitchover.Command(SiteMoveRequest{Service: "db", AcceptLoss: true})).
		Offer("or", OpSiteSwitchover.Command(SiteMoveRequest{Service: "db"}))
	if e.Do != "wait. Or run hanode site switchover db. Otherwise run hanode site switchover db --accept-loss. If a is lost, run hanode member remove a" {
		t.Error(e.Do)
	}
	e.Withdraw(func(c Command) bool { return c.Harm() >= HarmLoses })
	if e.Do != "wait. Or run hanode site switchover db" || len(e.Remedies) != 1 || e.Remedies[0].CanLoseData {
		t.Errorf("%s: %+v", e.Do, e.Remedies)
	}
}

func TestAnUnknownRemedyCountsAsTheMostHarmful(t *testing.T) {
	for _, line := range []string{"", "hanode resume", "hanode shred db", "hanode resume db --to b", "hanode force db --to", "hanode force db --accept-loss=false"} {
		r := &Remedy{Command: strings.Fields(line)}
		if _, err := r.Operation(); err == nil || r.Harm() != HarmPermanent {
			t.Errorf("%q was accepted", line)
		}
	}
}
