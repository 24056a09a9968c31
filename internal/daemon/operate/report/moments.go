package report

import (
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// momentKinds are the words by which the steps of a decision begin or end. The log keeps the words alone, also those of older members.
var momentKinds = []struct{ prefix, suffix, kind string }{
	{"last beat of ", " heard", api.MomentHeard},
	{"", " is silent", api.MomentMissed},
	{"everything shut", "", api.MomentShut},
	{"promise not to renew the lease of ", "", api.MomentPromise},
	{"promises suffice", "", api.MomentQuorum},
	{"grant of epoch ", " committed", api.MomentGrant},
	{"volumes writable", "", api.MomentData},
	{"region ", "", api.MomentData},
	{"", ", announced", api.MomentAddress},
	{"processes told", "", api.MomentTold},
	{"", " connections told", api.MomentTold},
	{"processes run", "", api.MomentReady},
	{"check", " ok", api.MomentReady},
}

// momentKind is what a step is, for those who draw it.
func momentKind(what string) string {
	for _, k := range momentKinds {
		if strings.HasPrefix(what, k.prefix) && strings.HasSuffix(what, k.suffix) {
			return k.kind
		}
	}
	return ""
}
