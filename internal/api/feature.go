package api

import "strings"

// States of a Feature.
const (
	FeatureOK      = "ok"
	FeatureLimited = "limited" // works with a weaker guarantee or at a higher cost
	FeatureMissing = "missing"
	FeatureUnknown = "unknown" // could not be tested
)

// Feature is something that hanode needs of a machine's kernel or systemd.
type Feature struct {
	Name     string `json:"name"`
	State    string `json:"state"`
	Found    string `json:"found"`
	Effect   string `json:"effect,omitempty"`
	Do       string `json:"do,omitempty"`
	Required bool   `json:"required,omitempty"` // it is missing, and no node can run without it
}

// Text is what was found and what follows from it.
func (f Feature) Text() string { return strings.TrimSpace(f.Found + ". " + f.Effect) }
