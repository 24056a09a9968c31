package api

// MergeChoices say how a merge settles collisions.
type MergeChoices struct {
	Policy    string            `json:"policy"`    // newer, ours, theirs, both; "": they stay open
	Files     map[string]string `json:"files"`     // ours, theirs or both, by path in the volume
	Databases bool              `json:"databases"` // their files are merged like all others

	ListAll bool `json:"list_all,omitempty"` // the answer lists every change
}

// Merged is what a merge did with a set, or would do.
type Merged struct {
	Changes List[MergedChange] `json:"changes"` // those that stay open first, then other collisions
	More    int                `json:"more"`    // changes beyond those
	Open    int                `json:"open"`    // of all changes
	Beside  List[string]       `json:"beside"`  // paths of their versions that were put beside ours

	Warnings List[string] `json:"warnings"`
}

// MergedChange is what the other side did to one file, or to files that shared a name.
type MergedChange struct {
	Paths      List[string] `json:"paths"`
	Did        string       `json:"did"` // made, changed, replaced, renamed, removed
	Operations int          `json:"operations"`
	Collision  string       `json:"collision"` // why it does not come back by itself
	Database   bool         `json:"database"`
	Verdict    string       `json:"verdict"` // merge, same, ours, theirs, both, open
	Ours       FileVersion  `json:"ours"`
	Theirs     FileVersion  `json:"theirs"`
}

// FileVersion is how one side has left a file.
type FileVersion struct {
	Gone      bool  `json:"gone"`
	SizeBytes int64 `json:"size_bytes"`
	Changed   Time  `json:"changed"`

	SizeUnknown bool `json:"size_unknown,omitempty"` // the set has only the operations on the file
}

// SetPiece is a piece of a part of a set, on its way to the node that merges it.
type SetPiece struct {
	Data []byte `json:"data"`
	At   int64  `json:"at"`
	Size int64  `json:"size"` // of the part
}
