package api

// ArbiterStatus is the arbiter as one node of each site finds it now.
type ArbiterStatus struct {
	Sites List[ArbiterView] `json:"sites"` // this one first
}

// ArbiterView is the arbiter of one site.
type ArbiterView struct {
	Site    string `json:"site"`
	ID      string `json:"id"` // "": it has none, or did not say
	Name    string `json:"name"`
	Address string `json:"address"`
	Problem string `json:"problem"` // "": it answers
}

// WitnessArbiter is one pair of sites for which a witness is the arbiter.
type WitnessArbiter struct {
	Name    string       `json:"name"`
	ID      string       `json:"id"`
	State   string       `json:"state"` // up, invited, expired, stopped, failed
	Sites   List[string] `json:"sites"`
	HeardMs Millis       `json:"heard_ms"` // -1: nobody has asked since it started
	Note    string       `json:"note"`
}
