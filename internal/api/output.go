package api

// OpOutput reads what the processes of a service have printed. Such output often contains personal data or secrets, so the role read is not enough.
var OpOutput = Define[OutputQuery, *Output](Operation{Name: "service logs", Route: "POST /v1/service/output", Role: RoleOperate,
	Summary: "Returns the latest output of a service's processes from all its nodes at this site, oldest first. Works without quorum."})

// The default and the maximum of OutputQuery.Lines.
const (
	DefaultOutputLines = 100
	MaxOutputLines     = 2000
)

// OutputQuery selects lines of output.
type OutputQuery struct {
	Service string           `json:"service" doc:"Service name."`
	Node    string           `json:"node" doc:"Return only the output from this node."`
	Process string           `json:"process" doc:"Return only the output of this process."`
	Lines   int              `json:"lines" doc:"Maximum number of lines from each node. Defaults to 100, and is at most 2000."`
	After   map[string]int64 `json:"after,omitempty" doc:"The 'cursor' of an earlier response. Only newer lines are returned."`
}

// Output is the answer to an OutputQuery.
type Output struct {
	Service string              `json:"service"`
	Nodes   List[string]        `json:"nodes"`   // all that were asked
	Lines   List[OutputLine]    `json:"lines"`   // ordered by the clocks of their nodes
	Missing List[MissingOutput] `json:"missing"` // output that is not in Lines, or not all of it
	Cursor  map[string]int64    `json:"cursor"`  // for OutputQuery.After
}

// OutputLine is one line of standard output or standard error.
type OutputLine struct {
	At      Time   `json:"at"`
	Node    string `json:"node"`
	Process string `json:"process"`
	Text    string `json:"text"` // as the process wrote it, so it may contain control characters
}

// MissingOutput says why output of a node could not be returned.
type MissingOutput struct {
	Node string `json:"node"`
	Why  string `json:"why"` // a sentence that names the node
}
