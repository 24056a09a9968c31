package sso

import (
	"encoding/json"
	"strings"
	"testing"
)

func parse(t *testing.T, text string) (c claims) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTheHighestMatchingRoleApplies(t *testing.T) {
	var rules []Rule
	for _, text := range []string{"admin:email=ann@example.org", "read: groups = staff", "operate:groups=cn=oncall,dc=example", "operate:realm_access.roles=ha", "admin:https://example.org/roles=ha"} {
		rule, err := ParseRule(text)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, rule)
	}
	for text, want := range map[string]string{
		`{}`: "",
		`{"groups":["staffing","Staff",["staff"],{"staff":1},null]}`: "",
		`{"groups":"staff"}`:                                  "read",
		`{"groups":["cn=oncall,dc=example","staff"]}`:         "operate",
		`{"realm_access":{"roles":["ha"]}}`:                   "operate",
		`{"https://example.org/roles":["ha"]}`:                "admin",
		`{"email":"ann@example.org"}`:                         "",
		`{"email":"ann@example.org","email_verified":false}`:  "",
		`{"email":"ann@example.org","email_verified":true}`:   "admin",
		`{"email":"ann@example.org","email_verified":"true"}`: "admin",
	} {
		if got := parse(t, text).role(rules); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestAUserNameIsOneThatTheAPIAccepts(t *testing.T) {
	for text, want := range map[string]string{
		`{"email":"zoë@example.org"}`:                        "zoë@example.org",
		`{"email":"o'neil+ha@example.org"}`:                  "o_27neil_2bha@example.org",
		`{"email":"root (web)\n"}`:                           "root_20_28web_29_0a",
		`{"email":"ann@example.org","email_verified":false}`: "",
		`{"email":7}`: "",
		`{"email":"` + strings.Repeat("x", 65) + `"}`: "",
	} {
		if got, err := parse(t, text).user("email"); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}

func TestAnAddressIsVerifiedOnlyByItsOwnSource(t *testing.T) {
	const ann = `"email":"ann@example.org"`
	for _, c := range []struct {
		token, userInfo string
		verified        bool
	}{
		{ann, ann + `,"email_verified":true`, true},
		{``, ann + `,"email_verified":true`, true},
		{ann, `"email":"bob@example.org","email_verified":true`, false},
		{`"email_verified":true`, ann + `,"email_verified":false`, false},
		{`"email_verified":true`, ann, false},
	} {
		said := parse(t, "{"+c.token+"}")
		if !said.lacks("email") {
			t.Errorf("%+v: UserInfo is not requested", c)
		}
		said.complete(parse(t, "{"+c.userInfo+"}"))
		if got := said.role([]Rule{{"admin", "email", "ann@example.org"}}); (got == "admin") != c.verified {
			t.Errorf("%+v: the role is %q", c, got)
		}
	}
}
