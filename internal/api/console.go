package api

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"unicode"
)

// ConsoleGroup is the group of consoles: programs that ask for people, and say for whom. Whoever is not in it, nor root, may only name itself.
const ConsoleGroup = "hanode-web"

// By these a console says for whom it asks, and what that person may do. An older daemon passes over them, and its log then names the console.
const (
	headerUser = "Hanode-User"
	headerRole = "Hanode-Role"
)

// MaxUser is how long the name of a console's user can be.
const MaxUser = 64

// As is the same client, which asks for a person of a console: what is ordered stands in the log as by "user (web)". role is one of RemoteRoles; whatever it
// says, nobody may more than the console itself.
func (c *Client) As(user, role string) *Client {
	named := *c
	named.user, named.role = user, role
	return &named
}

// speaking is the peer as the person for whom the request says that it asks.
func (p peer) speaking(h http.Header) peer {
	user, asked := h.Get(headerUser), h.Get(headerRole)
	if user == "" || p.member != "" || p.denied != nil { // a member names the person in the order
		return p
	}
	i := slices.Index(RemoteRoles, asked)
	switch {
	case !sayable(user):
		p.denied = &Error{Code: CodeUsage, What: "request refused", Why: fmt.Sprintf("invalid user name %.80q: use at most %d letters, digits and the characters . _ - @", user, MaxUser)}
	case i < 0:
		p.denied = &Error{Code: CodeUsage, What: "request refused", Why: fmt.Sprintf("invalid role %.40q: expected one of %s", asked, strings.Join(RemoteRoles, ", "))}
	case !p.console && user != p.name:
		p.denied = Denied(fmt.Sprintf("%s cannot act on behalf of %s without being in the group %s", p.who, user, ConsoleGroup), "run as root: usermod -aG "+ConsoleGroup+" "+p.name)
	default:
		p.who, p.role, p.named = user+" (web)", min(p.role, role(i)), true
	}
	return p
}

func sayable(user string) bool {
	return len(user) <= MaxUser && !strings.ContainsFunc(user, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-@", r)
	})
}

// SocketUser says who is at the other end of a Unix socket, and which of RemoteRoles that user has on this machine: the kernel knows, see unixPeer.
func SocketUser(c net.Conn, group string) (name, role string, err error) {
	p := unixPeer(c, group)
	if p.denied != nil {
		return p.name, "", p.denied
	}
	return p.name, RemoteRoles[p.role], nil
}
