package membership

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/pki"
)

// Invitation is what a token is made for.
type Invitation struct {
	Role    cluster.Role
	Site    string // of a guest
	Name    string // "": any that is free
	Replace string // the member whose place the newcomer takes
	TTL     time.Duration
	Who     string
	Reason  string
}

// Sentence says it for the log.
func (i *Invitation) Sentence() string {
	text := "a join token for a " + pki.RoleWord(i.Role) + " was created by " + i.Who
	if i.Site != "" {
		text = "a node of site " + i.Site + " was invited as a remote node by " + i.Who
	}
	if i.Replace != "" {
		text += " to replace " + i.Replace
	}
	return text
}

// FewClocks says that most clocks are not known yet. A member tells its time as soon as it is heard: this passes within seconds of a start.
type FewClocks struct{ Told, Members int }

func (e FewClocks) Error() string {
	if e.Members == 0 {
		return "this node does not have the member list yet; see hanode status"
	}
	return fmt.Sprintf("only %d of %d members have reported their time, and a majority must agree; start the other members and see hanode status", e.Told, e.Members)
}

// KeysEvery is how often the ring is compared with the log.
const KeysEvery = 2 * time.Second

// KeysFollow is how long to wait between two steps of a change of keys: every member that follows the log has then taken the first one.
const KeysFollow = 2*KeysEvery + time.Second
