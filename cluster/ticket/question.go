package ticket

import "time"

// Want is what a Question asks for, beside the other party's latest Word.
type Want uint8

const (
	News         Want = iota // nothing else
	Ack                      // the holder wants its word acknowledged
	Vote                     // the arbiter's vote, because the holder's time has run out
	DeclaredVote             // the arbiter's vote, because a person has declared the other site off
)

// Question is what a node says to the other site or to the arbiter.
type Question struct {
	Service string `json:"service"`
	Want    Want   `json:"want,omitempty"`
	Word    Word   `json:"word"`
	Holds   bool   `json:"holds,omitempty"`
	// Waits says that the site holds the ticket, and the speaking run is not confirmed.
	Waits bool `json:"waits,omitempty"`

	// The other site does not read these.
	Next uint64        `json:"next"` // the term that the asking site would take
	Rev  uint64        `json:"rev"`
	Echo uint64        `json:"echo,omitempty"`
	Time time.Duration `json:"time,omitempty"` // how long an acknowledgement is relied on
}

// Answer answers a Question.
type Answer struct {
	Yes  bool `json:"yes,omitempty"` // acknowledged, or voted
	Word Word `json:"word"`

	// From a site.
	Phase Phase `json:"phase,omitempty"`
	Waits bool  `json:"waits,omitempty"` // as in Question
	// Unable is why the answering node would not take over automatically. It is empty if the node
	// would, and if it runs a version that does not say.
	Unable string `json:"unable,omitempty"`
	// CannotUseVote is set while the answering node does not reach the arbiter, or cannot write to its log. Unlike Unable, it does not change the mode.
	CannotUseVote bool `json:"cannot_use_vote,omitempty"`
	// Members identifies the service's group, as the answering node's log has it.
	Members Membership `json:"members,omitempty"`
	// Run is the answering run. Only the first answer of a message has it.
	Run RunID `json:"run,omitempty"`

	// From the arbiter.
	Nonce  uint64        `json:"nonce,omitempty"`
	Silent time.Duration `json:"silent,omitempty"` // since it acknowledged the holder; -1: unknown
	Due    bool          `json:"due,omitempty"`    // it would give the asking site its Vote
	Voted  bool          `json:"voted,omitempty"`  // the asking site has a vote that it has not used
	Wait   time.Duration `json:"wait,omitempty"`   // a DeclaredVote may be given after so long
}

// Holds says whether the answering site holds the ticket.
func (a Answer) Holds() bool { return Record{Phase: a.Phase}.Holds() }

// Question is what this site says of the ticket.
func (r Record) Question(want Want) Question {
	return Question{Want: want, Word: r.Word(), Holds: r.Holds(), Next: r.NextTerm(), Rev: r.Rev, Echo: r.Echo}
}

// Answer is what the node self answers to q. If the command is not Nothing, the caller commits it,
// and sets Yes if the log accepts it. The node's own copy of the log may be old (T4).
func (r Record) Answer(q Question, self Run) (Answer, Command) {
	a := Answer{Word: r.Word(), Phase: r.Phase, Waits: r.waits(self)}
	c := Command{Op: Acknowledge, Word: q.Word}
	if q.Want == Ack && q.Holds && !r.Holds() && (r.Phase == None || r.changedBy(c, Run{})) {
		return a, c
	}
	return a, Command{}
}

func (r Record) waits(run Run) bool { return r.Holds() && !r.Sure.Has(run.Node) }
