// Package report says how things are: status, explanations, events and the state of copies. It also waits
// until they are as an order wants them. It changes nothing.
package report

import "github.com/hanode/hanode/internal/daemon/operate/desk"

// Reporter joins what the log says, what this node sees, and what the other nodes answer.
type Reporter struct {
	*desk.Desk

	surveys surveyCache
}
