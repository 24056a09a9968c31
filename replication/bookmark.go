package replication

// BookmarkOf returns the record of a named restore point. It is a Mark, which every version can read and which changes no file.
func BookmarkOf(name string, unixNano int64) *Op {
	return &Op{Kind: Mark, Volume: 1, Name: name, Time: unixNano}
}
