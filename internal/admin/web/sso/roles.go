package sso

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/hanode/hanode/internal/api"
)

// Rule gives a role to the users whose claim has a value, or is a list that contains it.
type Rule struct{ Role, Claim, Value string }

// ParseRule reads ROLE:CLAIM=VALUE.
func ParseRule(text string) (Rule, error) {
	role, rest, _ := strings.Cut(text, ":")
	claim, value, _ := strings.Cut(rest, "=")
	role, claim, value = strings.TrimSpace(role), strings.TrimSpace(claim), strings.TrimSpace(value)
	switch {
	case claim == "" || value == "":
		return Rule{}, fmt.Errorf("%.80q does not have the form ROLE:CLAIM=VALUE, such as operate:groups=oncall", text)
	case !slices.Contains(api.RemoteRoles, role):
		return Rule{}, fmt.Errorf("%.40q is not a role: use one of %s", role, strings.Join(api.RemoteRoles, ", "))
	}
	return Rule{role, claim, value}, nil
}

// claims is what the provider says about a user.
type claims map[string]any

// find returns a claim. If no claim has that exact name, dots select the fields of nested objects.
func (c claims) find(name string) any {
	if v, ok := c[name]; ok {
		return v
	}
	outer, inner, _ := strings.Cut(name, ".")
	if nested, ok := c[outer].(map[string]any); ok {
		return claims(nested).find(inner)
	}
	return nil
}

// lacks reports whether a claim is missing. Some providers put the email address in the ID token, but not whether it is verified.
func (c claims) lacks(name string) bool {
	return c.find(name) == nil || name == "email" && c["email_verified"] == nil
}

// complete adds the missing claims from a second source. The claim email_verified counts only for the address that it came with.
func (c claims) complete(more claims) {
	email, ok := c["email"].(string)
	if !ok {
		delete(c, "email_verified")
	}
	for name, value := range more {
		if c[name] == nil && (name != "email_verified" || !ok || more.has("email", email)) {
			c[name] = value
		}
	}
}

// has reports whether a claim is the value, or lists it. Some providers send booleans as strings.
func (c claims) has(name, value string) bool {
	switch v := c.find(name).(type) {
	case string:
		return v == value
	case bool:
		return fmt.Sprint(v) == value
	case []any:
		return slices.Contains(v, any(value))
	}
	return false
}

// role returns the highest role that a rule gives, or "". Users can often enter any email address, so it must be a verified one.
func (c claims) role(rules []Rule) string {
	best := ""
	for _, r := range rules {
		matches := c.has(r.Claim, r.Value) && (r.Claim != "email" || c.has("email_verified", "true"))
		if matches && slices.Index(api.RemoteRoles, r.Role) > slices.Index(api.RemoteRoles, best) {
			best = r.Role
		}
	}
	return best
}

// user returns the name under which the cluster logs the user's actions. A character that the API does not allow is written as _ and its code.
func (c claims) user(claim string) (string, error) {
	value, _ := c.find(claim).(string)
	var name strings.Builder
	for _, r := range value {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("._-@", r) {
			name.WriteRune(r)
		} else {
			fmt.Fprintf(&name, "_%02x", r)
		}
	}
	const remedy = "choose another claim with --oidc-user-claim"
	switch {
	case value == "":
		return "", api.Denied(fmt.Sprintf("the provider did not send the claim %s, which holds the user name", claim), "request it with --oidc-scope, or "+remedy)
	case claim == "email" && c.has("email_verified", "false"):
		return "", api.Denied("the provider has not verified your email address", "verify it at the provider, or "+remedy)
	case name.Len() > api.MaxUser:
		return "", api.Denied(fmt.Sprintf("the claim %s is longer than %d bytes", claim, api.MaxUser), remedy)
	}
	return name.String(), nil
}
