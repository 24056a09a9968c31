package api

import "encoding/json"

// ValidateRequest asks one member about a spec that is to be put in force.
type ValidateRequest struct {
	Compiled []byte       `json:"compiled" doc:"The compiled spec."`
	Services List[string] `json:"services" doc:"Services that are new or changed."`
}

// Validation is one member's answer.
type Validation struct {
	Node     string            `json:"node"`
	Problems List[Obstacle]    `json:"problems"`
	Users    map[string]string `json:"users"` // what must be the same everywhere: name: "uid:gid"
	Files    map[string]string `json:"files"` // path: digest
	Warnings List[Obstacle]    `json:"warnings,omitempty"`
	Stored   json.RawMessage   `json:"stored,omitempty"` // what the node already has of the added volumes; only for other nodes
}

// Obstacle is one thing in the way.
type Obstacle struct {
	Service string `json:"service"` // "" for the cluster
	Where   string `json:"where"`
	What    string `json:"what"`
	Remedy  string `json:"remedy"`
	InUse   bool   `json:"in_use,omitempty"` // another host answers for the virtual IP
}

// AddressInUse reports whether the obstacle is a virtual IP that another host answers for.
func (o Obstacle) AddressInUse() bool { return o.InUse || legacyAddressInUse(o.What) }
