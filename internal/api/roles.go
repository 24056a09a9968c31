package api

import (
	"fmt"
	"os/user"
	"slices"
)

// Groups of the machine that narrow or widen what a member of the operators' group may do; see docs/guides/access-control.md.
const (
	ReadGroup  = "hanode-read"  // may only look
	AdminGroup = "hanode-admin" // may give the orders that can lose data, take members away or give secrets out
)

// Role is the role that an operation requires. The router refuses an operation that has none.
type Role string

const (
	RoleRead    Role = "read"
	RoleOperate Role = "operate"
	RoleAdmin   Role = "admin"  // operations that can lose data, remove members or reveal secrets
	RoleMember  Role = "member" // only other members of the cluster
)

// Allows reports whether a user with one of RemoteRoles meets the requirement.
func (r Role) Allows(has string) bool {
	need := slices.Index(RemoteRoles, string(r))
	return need >= 0 && slices.Index(RemoteRoles, has) >= need
}

// Missing explains why a user does not meet the requirement.
func (r Role) Missing(user, has string) string {
	return fmt.Sprintf("this operation requires the role %s, but %s has the role %s", r, user, has)
}

// role is what somebody on the Unix socket may do; each includes those before it.
type role int

const (
	mayRead role = iota
	mayOperate
	mayAll
)

// roleOf says what an operator may do. Whoever has no group that says otherwise operates; the dangerous orders are for root and AdminGroup, or, on a
// machine that has no such group, for every operator.
func roleOf(uid uint32, in func(group string) bool) role {
	switch {
	case uid == 0:
		return mayAll
	case in(ReadGroup):
		return mayRead
	case in(AdminGroup):
		return mayAll
	}
	if _, err := user.LookupGroup(AdminGroup); err != nil {
		return mayAll
	}
	return mayOperate
}

// RemoteRoles are what a remote operator can be; each includes those before it.
var RemoteRoles = []string{string(RoleRead), string(RoleOperate), string(RoleAdmin)}

// atPresent is the peer with the role that it has at this moment.
func (p peer) atPresent() peer {
	if p.now == nil {
		return p
	}
	i := slices.Index(RemoteRoles, p.now())
	if i < 0 {
		p.denied = Denied("the credential of "+p.who+" is no longer valid", "create a new credential on a node with hanode operator create")
		return p
	}
	p.role = role(i)
	return p
}

// forbidden returns the error for a caller that may not run an operation, or nil.
func forbidden(p peer, op *Operation) *Error {
	need := role(slices.Index(RemoteRoles, string(op.Role)))
	switch {
	case need < 0 && op.Role != RoleMember:
		return Denied("the operation "+op.Name+" has no role assigned", "report this as a bug")
	case p.member != "": // the node that forwards a request has checked the role
		return nil
	case op.Role == RoleMember:
		return Denied("only cluster members may use "+op.Path(), "")
	case p.role >= need:
		return nil
	case p.named:
		return Denied(op.Role.Missing(p.who, RemoteRoles[p.role]), "ask a user who has that role")
	case p.now != nil:
		return Denied(op.Role.Missing(p.who, RemoteRoles[p.role]), "run the command on a node, or create a new credential there: hanode operator create --role "+string(op.Role)+" NAME")
	case need == mayAll:
		return Denied(fmt.Sprintf("this operation requires root or the group %s, and %s is not in that group", AdminGroup, p.who), "ask an administrator, or run as root: usermod -aG "+AdminGroup+" USER")
	}
	return Denied(fmt.Sprintf("%s is in the group %s and has read-only access", p.who, ReadGroup), "ask an operator, or have root remove the user from that group")
}

// strictly refuses an order that needs an administrator where the spec says apply_needs_admin. Who applies a spec runs programs of their choice as root on every node.
func (s *Server) strictly(p peer, dangerous bool) error {
	if !dangerous || p.member != "" || p.role >= mayAll || s.cfg.Strict == nil || !s.cfg.Strict() {
		return nil
	}
	do := "run the command on a node, as root or as a member of the group " + AdminGroup
	if p.now != nil {
		do = "use a credential with the role admin"
	}
	return Denied("the spec sets apply_needs_admin, and "+p.who+" is not an administrator", do)
}
