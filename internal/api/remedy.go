package api

import "strings"

// Remedy is the command that starts a service that is down.
type Remedy struct {
	Command     List[string] `json:"command"`       // the argument list, beginning with "hanode"; a script adds --yes
	Node        string       `json:"node"`          // where to run it
	Site        string       `json:"site"`          // the site of that node; "" for a service with one site
	Text        string       `json:"text"`          // what the command does, and what it can lose
	CanLoseData bool         `json:"can_lose_data"` // acknowledged writes may be missing afterwards
	VerifyOff   List[string] `json:"verify_off"`    // members, sites or "arbiter" that must be powered off before the command is run
}

// Line is the command as it is typed in a shell. No argument needs quoting.
func (r *Remedy) Line() string { return strings.Join(r.Command, " ") }

// Where is the node on which to run the command, with its site.
func (r *Remedy) Where() string {
	if r.Site == "" {
		return r.Node
	}
	return r.Node + " (" + r.Site + ")"
}

// Sentence is the whole remedy in one line.
func (r *Remedy) Sentence() string { return r.Text + " Run on " + r.Where() + ": " + r.Line() }
