package api

import (
	"fmt"
	"net/http"
	"os/user"
	"slices"
)

// Groups of the machine that narrow or widen what a member of the operators' group may do; see docs/operations.md.
const (
	ReadGroup  = "hanode-read"  // may only look
	AdminGroup = "hanode-admin" // may give the orders that can lose data, take members away or give secrets out
)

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
var RemoteRoles = []string{"read", "operate", "admin"}

// atPresent is the peer with the role that it has at this moment.
func (p peer) atPresent() peer {
	if p.now == nil {
		return p
	}
	i := slices.Index(RemoteRoles, p.now())
	if i < 0 {
		p.denied = Denied(p.who+" may not operate this cluster any more", "hanode operator create, on a node")
		return p
	}
	p.role = role(i)
	return p
}

// dangerous are the requests that can lose data, take a member away, or give a secret out.
var dangerous = []string{pathForce, pathArbiterJoin, pathArbiterRemove, pathReplace, pathRemove, pathLeave, pathToken, pathBackup, pathKeyRotate, pathUpgradeFinish, pathRecover, pathCertRenew, pathOperatorCreate, pathOperatorRemove, pathSiteInvite, pathSiteJoin, pathSiteRemove, pathSiteFailover, pathSiteClaim}

// needs is the role that a request needs.
func needs(r *http.Request) role {
	switch {
	case slices.Contains(dangerous, r.URL.Path):
		return mayAll
	case r.Method == http.MethodGet, r.URL.Path == pathEvents, r.URL.Path == pathWait:
		return mayRead
	}
	return mayOperate
}

// forbidden is the answer to an operator whose role is too small; nil: it is not.
func forbidden(p peer, r *http.Request) *Error {
	need := needs(r)
	if p.member != "" || p.role >= need {
		return nil
	}
	if p.named {
		return Denied(fmt.Sprintf("%s has the role %s, and this needs %s", p.who, RemoteRoles[p.role], RemoteRoles[need]), "ask somebody who has it")
	}
	if p.now != nil {
		return Denied(fmt.Sprintf("%s has the role %s, and this needs %s", p.who, RemoteRoles[p.role], RemoteRoles[need]), "ask somebody on a node, or for another pass: hanode operator create --role "+RemoteRoles[need]+" NAME")
	}
	if need == mayAll {
		return Denied(fmt.Sprintf("%s may not give this order: it is for root and the group %s", p.who, AdminGroup), "ask one of them; or, as root: usermod -aG "+AdminGroup+" USER")
	}
	return Denied(fmt.Sprintf("%s may only look: the group %s is for that", p.who, ReadGroup), "ask an operator; or, as root, take the user out of that group")
}

// strictly refuses an order that needs an administrator where the spec says apply_needs_admin. Who applies a spec runs programs of their choice as root on every node.
func (s *Server) strictly(p peer, dangerous bool) error {
	if !dangerous || p.member != "" || p.role >= mayAll || s.cfg.Strict == nil || !s.cfg.Strict() {
		return nil
	}
	do := "ask root or the group " + AdminGroup + " on a node"
	if p.now != nil {
		do = "ask somebody with a pass of the role admin"
	}
	return Denied(p.who+" may not give this order: the cluster's spec has apply_needs_admin", do)
}
