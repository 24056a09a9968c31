package spec

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"

	"github.com/hanode/hanode/cluster"
)

const (
	maxConsoleURL  = 512
	maxConsoleUser = 64
)

func consoleURLKey() Key {
	return Key{Name: "console_url", Type: String, Class: Live, Example: `"https://ops.example.org/hanode"`, syntax: consoleURLSyntax,
		Doc:   "Address at which browsers reach the web console. If it is set, each alert links to its incident.",
		Level: 5, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.ConsoleURL })}
}

// consoleURLSyntax accepts a URL to which a path can be appended, and removes its trailing slash.
func consoleURLSyntax(s string) (string, *wrong) {
	const remedy = `write the address of the console's first page, such as "https://ops.example.org/hanode"`
	if len(s) > maxConsoleURL {
		return "", &wrong{fmt.Sprintf("the URL is longer than %d bytes", maxConsoleURL), remedy}
	}
	if _, w := httpSyntax(s); w != nil {
		return "", &wrong{fmt.Sprintf("%q is not a complete http or https URL", short(s)), remedy}
	}
	if u, _ := url.Parse(s); u.User != nil || strings.ContainsAny(s, "?#<>\"'|\\`") { // httpSyntax has parsed it
		return "", &wrong{"the URL may contain only a scheme, a host, a port and a path", remedy}
	}
	return strings.TrimRight(s, "/"), nil
}

// approverSyntax accepts a local user, or the email address of a user of single sign-on as the console writes it.
func approverSyntax(s string) (string, *wrong) {
	if !cluster.IsEmailUser(s) {
		return userSyntax(s)
	}
	invalid := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-@", r)
	}
	if len(s) > maxConsoleUser || strings.ContainsFunc(s, invalid) {
		return "", &wrong{fmt.Sprintf("%q is not a valid user name", short(s)), "write the name as the web console shows it after the login"}
	}
	return s, nil
}

func approverLevel(user string) uint64 {
	if cluster.IsEmailUser(user) {
		return 5
	}
	return 0
}
